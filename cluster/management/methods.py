"""The table of all management commands: name → needed capability, parameters, answer, purpose.

`Commands` checks requests with it, and the reference page and the tests of the clients read it. A
command needs a row here, a handler (`Commands.register`), a method of `ClusterClient`, and a module
of `tools.cli.commands`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import NamedTuple

from conclave.cluster.management import params
from conclave.cluster.model import backup, diagnosis, document, recovery, repair
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED, Capabilities
from conclave.cluster.model.external import PROCEDURES, not_permitted
from conclave.cluster.model.machine_plan import MachinePlan
from conclave.cluster.model.params import Params
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.model.restored_keys import PastKeys, RestoredKeys, RevisionAt
from conclave.cluster.operations import params as data


class Method(NamedTuple):
    """A command. Programs call it with POST /v1/rpc."""

    is_permitted: Callable[[Capabilities], bool]
    """Whether a cluster has the capability that the command needs."""
    params: type[Params]
    answer: type | str
    """A TypedDict of `cluster.model`, or the answer's keys, separated by spaces."""
    purpose: str = ""
    """"" = the docstring of its parameters."""


def always(_: Capabilities) -> bool:
    return True


def runs_members(capabilities: Capabilities) -> bool:
    return capabilities.runs_members


def injects_faults(capabilities: Capabilities) -> bool:
    return capabilities.injects_faults


def maintains(capabilities: Capabilities) -> bool:
    return capabilities.maintains


def repairs(capabilities: Capabilities) -> bool:
    return capabilities.repairs


def plans_repairs(capabilities: Capabilities) -> bool:
    return capabilities.repairs and capabilities.plans_changes


def needs_no_consent(capabilities: Capabilities) -> bool:
    return not capabilities.needs_consent


AFFECTED, CHANGED = document.Affected, document.FaultsChanged
SECTIONS: Mapping[str, Mapping[str, Method]] = {
    "Cluster": {
        "status": Method(always, Params, document.StatusDocument, "Same as `GET /v1/status`."),
        "health": Method(always, params.Health, document.HealthDocument),
        "leader": Method(always, Params, document.LeaderDocument, "Same as `GET /v1/leader`."),
        "history": Method(always, Params, document.HistoryDocument, "Same as `GET /v1/history`."),
        "diagnose": Method(always, params.Diagnose, diagnosis.DiagnosisDocument),
        "repair": Method(needs_no_consent, params.Repair, repair.RepairDocument),
        "repair.pause": Method(repairs, params.PauseRepairs, repair.AutoRepairDocument),
        "repair.resume": Method(
            repairs,
            Params,
            repair.AutoRepairDocument,
            "End the pause of `--auto-repair`, and retry the steps that it has given up.",
        ),
        "ping": Method(
            always,
            Params,
            "pid uptime_ms started_monotonic_ms",
            "Check that the supervisor responds. `started_monotonic_ms` plus an event's `t_ms` is "
            "a time of CLOCK_MONOTONIC.",
        ),
        "wait": Method(always, params.Wait, document.ConditionMet),
        "dashboard": Method(always, params.OpenDashboard, "url port closed"),
        "token": Method(
            always,
            Params,
            "token login",
            "Return the token that authenticates the supervisor to the nodes. It authorizes "
            "every etcd request. `login` contains a target's user and password, and is otherwise "
            "`null`.",
        ),
        "reconfigure": Method(runs_members, params.Reconfigure, Reconfigured),
        "down": Method(always, params.Down, "stopped wiped"),
    },
    "Data": {
        "snapshot.save": Method(always, data.SaveSnapshot, backup.SavedSnapshot),
        "snapshot.status": Method(always, data.CheckSnapshot, backup.SnapshotStatus),
        "snapshot.list": Method(always, data.ListSnapshots, backup.SnapshotList),
        "snapshot.verify": Method(always, data.VerifySnapshots, backup.Verification),
        "snapshot.flush": Method(always, data.FlushChanges, "saved"),
        "snapshot.restore": Method(repairs, data.RestoreSnapshot, backup.RestoredSnapshot),
        "kv.get": Method(always, data.ReadKeys, PastKeys),
        "kv.restore": Method(maintains, data.RestoreKeys, RestoredKeys),
        "kv.revision": Method(always, data.FindRevision, RevisionAt),
        "save": Method(runs_members, params.Save, "name ms"),
        "restore": Method(runs_members, params.Restore, "name ms restarted"),
        "recover": Method(repairs, data.Recover, recovery.Recovery),
        "install": Method(repairs, data.Install, recovery.Replaced),
        "compact": Method(maintains, data.Compact, "revision"),
        "alarm.list": Method(
            always, Params, "alarms", "Return the active alarms, with their members."
        ),
        "alarm.disarm": Method(maintains, data.Disarm, "alarms"),
    },
    "Nodes": {
        "resolve": Method(always, params.Resolve, "selector resolved"),
        "logs": Method(always, params.OnNodes, "paths", "Return the paths of the log files."),
        "start": Method(maintains, params.Start, AFFECTED),
        "stop": Method(injects_faults, params.Stop, AFFECTED),
        "restart": Method(maintains, params.RestartNodes, AFFECTED),
        "kill": Method(injects_faults, params.Kill, AFFECTED),
        "pause": Method(injects_faults, params.Pause, AFFECTED),
        "resume": Method(injects_faults, params.Resume, AFFECTED),
        "transfer": Method(maintains, params.Transfer, "from to term ms"),
        "defrag": Method(maintains, params.Defrag, AFFECTED),
    },
    "Members": {
        "add": Method(runs_members, params.Add, "node id role client ms"),
        "promote": Method(runs_members, params.Promote, AFFECTED),
        "remove": Method(runs_members, params.Remove, AFFECTED),
        "replace": Method(repairs, params.Replace, AFFECTED),
        "plan": Method(plans_repairs, params.Plan, MachinePlan),
        "authenticate": Method(needs_no_consent, params.Authenticate, "user per_call"),
    },
    "Faults": {
        "faults": Method(always, Params, document.FaultsDocument, "Same as `GET /v1/faults`."),
        "partition": Method(injects_faults, params.Partition, CHANGED),
        "link": Method(runs_members, params.Link, CHANGED),
        "slow": Method(runs_members, params.Slow, CHANGED),
        "failpoint": Method(runs_members, params.Failpoint, CHANGED),
        "heal": Method(injects_faults, params.Heal, CHANGED),
    },
    "Services": {
        "service.add": Method(injects_faults, params.AddService, "name port pid"),
        "service.rm": Method(injects_faults, params.RemoveService, "name"),
        "service.answers": Method(injects_faults, params.ServiceAnswers, document.AnswersDocument),
        "service.record": Method(injects_faults, params.RecordService, "name"),
        "service.promises": Method(
            injects_faults, params.ServicePromises, document.PromisesDocument
        ),
        "service.trace": Method(injects_faults, params.TraceService, "changed"),
        "traces": Method(injects_faults, params.Traces, "paths untraced"),
        "trace.open": Method(injects_faults, params.OpenTrace, "name variables path"),
        "trace.close": Method(injects_faults, params.CloseTrace, "name"),
        "trap.set": Method(injects_faults, params.SetTrap, "replicas"),
        "trap.release": Method(
            injects_faults, Params, "released", "Release the call that the trap is holding."
        ),
        "trap.deliver": Method(
            injects_faults,
            Params,
            "delivered",
            "Send the request that a released `late` trap has kept. `delivered` is true if the "
            "server responds within 10 s, even with an error.",
        ),
    },
}
METHODS: Mapping[str, Method] = {
    name: method for methods in SECTIONS.values() for name, method in methods.items()
}
NAMED = re.compile(r"\bconclave (up --rolling|[a-z]+)(?: ([a-z]+))?")
"""A command in a hint, and the word that may be its subcommand."""


def changes_cluster(method: str) -> bool:
    """Whether a command does more than observe."""
    return method in METHODS and not METHODS[method].is_permitted(OBSERVED)


def check_permitted(method: str, cluster: str, capabilities: Capabilities) -> None:
    """Raise `BadRequest` if a cluster lacks the capability that a command needs."""
    is_permitted = METHODS[method].is_permitted
    if not is_permitted(capabilities):
        raise not_permitted(method, cluster, capabilities, is_maintenance=is_permitted(MAINTAINED))


def refused_in(hint: str, capabilities: Capabilities) -> list[str]:
    """The methods of the commands in a hint that a cluster refuses."""
    if not capabilities.maintains and "--allow-maintenance" in hint:
        capabilities = MAINTAINED
    names = (
        "reconfigure" if first == "up --rolling" else name
        for first, second in NAMED.findall(hint)
        for name in (first, f"{first}.{second}")
    )
    methods = dict.fromkeys(name for name in names if name in METHODS)
    return [name for name in methods if not METHODS[name].is_permitted(capabilities)]


def permitted_hint(hint: str, cluster: str, capabilities: Capabilities) -> str:
    """A hint that works on a cluster. Most handlers are written for conclave's nodes."""
    if not (refused := refused_in(hint, capabilities)):
        return hint
    if not capabilities.maintains and not refused_in(hint, MAINTAINED):
        return f"conclave connect {cluster} --allow-maintenance, then {hint}"
    if refused[0] in PROCEDURES:
        return permitted_hint(PROCEDURES[refused[0]][1], cluster, capabilities)
    return "conclave diagnose"
