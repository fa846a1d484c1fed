"""The steps that change settings. No step knows whether a value works: `up` decides that."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from shlex import quote

from tests.sequences.operations.cluster import Cluster
from tests.sequences.operations.neighbours import is_running
from tests.sequences.operations.shell import WORK
from tests.sequences.operations.steps.commands import Operation, operate

OPTION, VARIABLE = "option", "variable"
FILES = ("conclave.toml", ".config/conclave/config.toml")
VALID = (
    ("max-txn-ops", 256),
    ("snapshot-count", 5000),
    ("heartbeat-interval", 80),
    ("quota-backend-bytes", 1 << 30),
)
TYPOS = (
    ("max-txn-opz", 256),
    ("snapshot-count", "5ooo"),
    ("heartbeat-interval", 5000),
    ("leader", "n99"),
    ("listen", "127.0.0.300"),
    ("cert-file", "missing.pem"),
)
FATAL = (
    ("etcd", "/bin/false"),
    ("auth-token", f"jwt,sign-method=RS256,priv-key={WORK}/venv/pyvenv.cfg"),
)
"""Only a node that starts notices that these are wrong."""


def change_setting(
    cluster: Cluster, source: str, setting: tuple[str, object], is_stopped: bool
) -> None:
    """Run `up` with a setting, and again without it."""
    name, value = setting
    if is_stopped:
        cluster.perform("conclave down")
    with given(cluster, source, name, value) as label:
        option = f" --{name} {value}" * (source == OPTION)
        if tries_up(cluster, option, label):
            cluster.new_settings = {name: value}
        else:
            cluster.has_fault = True
    if is_running("default"):
        cluster.perform("conclave down")
    cluster.require("conclave up -q")


def resize_with_given_size(cluster: Cluster, source: str, operation: Operation) -> None:
    """Change the members while a variable or a file has their former number."""
    with given(cluster, source, "nodes", len(cluster.seen.member_ids)) as label:
        operate(cluster, operation)
        cluster.perform("conclave down")
        has_started = tries_up(cluster, "", label)
    if not has_started:
        cluster.require("conclave up -q")


def tries_up(cluster: Cluster, option: str, label: str) -> bool:
    """Returns whether `up` has succeeded. Its error must contain the label."""
    result = cluster.run(f"conclave up -q{option}")
    if result.code and label not in result.output:
        cluster.shell.report(f"up fails because of a setting, and does not name {label}")
    return result.code == 0


@contextmanager
def given(cluster: Cluster, source: str, name: str, value: object) -> Iterator[str]:
    """Put a setting into a variable or a file, and yield the name of that; "" for an option."""
    shell = cluster.shell
    if source == OPTION:
        yield ""
    elif source == VARIABLE:
        variable = f"CONCLAVE_UP_{name.upper().replace('-', '_')}"
        shell.export(variable, str(value))
        yield variable
        shell.unset(variable)
    else:
        line = quote(f"{name} = {json.dumps(value)}")
        shell.require(f"mkdir -p .config/conclave && printf '[up]\\n%s\\n' {line} > {source}")
        yield source.rpartition("/")[2]
        shell.require(f"rm {source}")
