"""What the command line can do, the management socket and Python can do.

Each command has a row: its method or route, and its name in Python. A `Why` says why it has none.
"""

from functools import reduce

import click
import pytest

import conclave
from conclave.cluster.methods.table import METHODS
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.api.kv import KeyValues
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.cli.program import conclave as program
from tests.generators.reference.management_socket import ROUTES


class Why(str):
    """The reason why a command has no method, or no name in Python."""


NO_SUPERVISOR = Why("it needs no running supervisor")
ETCD_API = Why("etcd's API on the client ports has it, also as JSON")
OF_THE_CALLER = Why("it runs the caller's programs and files, in the caller's process")
FOR_PEOPLE = Why("it only serves a person at a terminal")
FILES = Why("it reads or writes files, and acts on no cluster")
OWN_PROGRAM = Why("it is a program of its own, which scripts start with --json")
SAME = ("start", "stop", "restart", "kill", "pause", "resume", "transfer", "defrag", "add")
SAME += ("promote", "remove", "replace", "partition", "link", "slow", "failpoint", "heal", "faults")
SAME += ("down", "status", "health", "wait", "history", "logs", "recover", "compact", "diagnose")
COMMANDS = {
    **{name: (name, f"Cluster.{name}") for name in (*SAME, "repair")},
    "up": (NO_SUPERVISOR, "Cluster.up"),
    "connect": (NO_SUPERVISOR, Why("it is a step of the set-up; Cluster(NAME) then uses the name")),
    "run": (OF_THE_CALLER, "Cluster.up"),
    "ls": (NO_SUPERVISOR, Why("it concerns all clusters, and an object stands for one")),
    "rm": ("down", "Cluster.down"),
    "leader": ("leader", "Cluster.leadership"),
    "env": ("status", "Cluster.env"),
    "service add": ("service.add", "Cluster.service"),
    "service ls": ("status", "Cluster.status"),
    "service rm": ("service.rm", "ServiceHandle.close"),
    "kube up": ("service.add", "Cluster.kube"),
    "kube down": ("service.rm", "KubeControlPlane.down"),
    "kube env": ("status", "KubeControlPlane.env"),
    **dict.fromkeys(("kube kubectl", "kube exec"), (OF_THE_CALLER, "KubeControlPlane.env")),
    **dict.fromkeys(("kube probe", "kube pod", "kube scenario"), (OF_THE_CALLER, OWN_PROGRAM)),
    "drill run": (OF_THE_CALLER, "drill"),
    **dict.fromkeys(
        ("drill chaos", "drill service", "drill replay", "target check"),
        (OF_THE_CALLER, OWN_PROGRAM),
    ),
    **{
        f"drill {name}": (FILES, FILES)
        for name in ("ls", "show", "new", "validate", "schema", "report", "reports", "compare")
    },
    "explore": (OF_THE_CALLER, Why("tests call the `explore` of a pytest fixture")),
    "kv get": (ETCD_API, "KeyValues.get"),
    "kv put": (ETCD_API, "KeyValues.put"),
    "kv del": (ETCD_API, "KeyValues.delete"),
    "kv watch": (ETCD_API, "KeyValues.watch"),
    "kv restore": ("kv.restore", "Cluster.restore_keys"),
    "snapshot ls": ("snapshot.list", "Cluster.snapshots"),
    "snapshot save": ("snapshot.save", "Cluster.save_snapshot"),
    "snapshot status": ("snapshot.status", "Cluster.snapshot_status"),
    "snapshot verify": ("snapshot.verify", "Cluster.verify_snapshots"),
    "snapshot restore": ("snapshot.restore", "Cluster.restore_snapshot"),
    "alarm list": ("alarm.list", "Cluster.alarms"),
    "alarm disarm": ("alarm.disarm", "Cluster.disarm"),
    "mirror": (ETCD_API, OWN_PROGRAM),
    **dict.fromkeys(("bench", "check"), (ETCD_API, "DrillCluster.load")),
    "trace": ("traces", "ServiceHandle.trace"),
    "events": ("/v1/events", "Cluster.events"),
    "metrics": ("/metrics", "Cluster.metrics"),
    "dashboard": ("dashboard", FOR_PEOPLE),
    **dict.fromkeys(("top", "completion"), (FOR_PEOPLE, FOR_PEOPLE)),
    "doctor": (NO_SUPERVISOR, OWN_PROGRAM),
    "version": (NO_SUPERVISOR, Why("importlib.metadata has it")),
}
RETURNED = {each.__name__: each for each in (KeyValues, KubeControlPlane, ServiceHandle)}
ONLY_BLOCKING = {"kube", "leader", "followers"}


def commands_below(group, words=()):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands_below(command, (*words, name))
        elif not command.hidden:
            yield " ".join((*words, name))


def test_each_command_has_a_row():
    assert set(commands_below(program)) == COMMANDS.keys()


def test_each_row_names_a_method_or_a_route():
    named = {method for method, _ in COMMANDS.values() if not isinstance(method, Why)}

    assert named - METHODS.keys() - ROUTES.keys() == set()


@pytest.mark.parametrize(
    "name", sorted({name for _, name in COMMANDS.values() if not isinstance(name, Why)})
)
def test_row_names_a_function_of_the_python_api(name):
    first, *rest = name.split(".")

    assert callable(reduce(getattr, rest, RETURNED.get(first) or getattr(conclave, first)))


def test_both_python_classes_have_the_same_methods():
    public = {name for name in dir(conclave.Cluster) if not name.startswith("_")}

    assert public - set(dir(conclave.AsyncCluster)) == ONLY_BLOCKING
