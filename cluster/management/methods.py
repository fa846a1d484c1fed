"""The table of all management commands: name → permitted engines, parameters, answer, purpose.

`Commands` checks requests with it, and the reference page and the tests of the clients read it. A
command needs a row here, a handler (`Commands.register`), a method of `ClusterClient`, and a module
of `tools.cli.commands`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from conclave.cluster.management import params
from conclave.cluster.model import backup, diagnosis, document, recovery, repair
from conclave.cluster.model.external import PROCEDURES, Kind
from conclave.cluster.model.machine_plan import MachinePlan
from conclave.cluster.model.params import Params
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.model.restored_keys import PastKeys, RestoredKeys, RevisionAt
from conclave.cluster.operations import params as data


class Method(NamedTuple):
    """A command. Programs call it with POST /v1/rpc."""

    engines: Kind
    """The kinds of clusters that permit it."""
    params: type[Params]
    answer: type | str
    """A TypedDict of `cluster.model`, or the answer's keys, separated by spaces."""
    purpose: str = ""
    """"" = the docstring of its parameters."""


LOCAL = Kind.LOCAL
DRILLS = LOCAL | Kind.TARGET
MAINTENANCE = DRILLS | Kind.MAINTAINED
REPAIRS = LOCAL | Kind.MAINTAINED
ALL = MAINTENANCE | Kind.OBSERVED
AFFECTED, CHANGED = document.Affected, document.FaultsChanged
SECTIONS: Mapping[str, Mapping[str, Method]] = {
    "Cluster": {
        "status": Method(ALL, Params, document.StatusDocument, "Same as `GET /v1/status`."),
        "health": Method(ALL, params.Health, document.HealthDocument),
        "leader": Method(ALL, Params, document.LeaderDocument, "Same as `GET /v1/leader`."),
        "history": Method(ALL, Params, document.HistoryDocument, "Same as `GET /v1/history`."),
        "diagnose": Method(ALL, params.Diagnose, diagnosis.DiagnosisDocument),
        "repair": Method(ALL & ~Kind.TARGET, params.Repair, repair.RepairDocument),
        "repair.pause": Method(REPAIRS, params.PauseRepairs, repair.AutoRepairDocument),
        "repair.resume": Method(
            REPAIRS,
            Params,
            repair.AutoRepairDocument,
            "End the pause of `--auto-repair`, and retry the steps that it has given up.",
        ),
        "ping": Method(
            ALL,
            Params,
            "pid uptime_ms started_monotonic_ms",
            "Check that the supervisor responds. `started_monotonic_ms` plus an event's `t_ms` is "
            "a time of CLOCK_MONOTONIC.",
        ),
        "wait": Method(ALL, params.Wait, document.ConditionMet),
        "dashboard": Method(ALL, params.OpenDashboard, "url port closed"),
        "token": Method(
            ALL,
            Params,
            "token login",
            "Return the token that authenticates the supervisor to the nodes. It authorizes "
            "every etcd request. `login` contains a target's user and password, and is otherwise "
            "`null`.",
        ),
        "reconfigure": Method(LOCAL, params.Reconfigure, Reconfigured),
        "down": Method(ALL, params.Down, "stopped wiped"),
    },
    "Data": {
        "snapshot.save": Method(ALL, data.SaveSnapshot, backup.SavedSnapshot),
        "snapshot.status": Method(ALL, data.CheckSnapshot, backup.SnapshotStatus),
        "snapshot.list": Method(ALL, data.ListSnapshots, backup.SnapshotList),
        "snapshot.verify": Method(ALL, data.VerifySnapshots, backup.Verification),
        "snapshot.flush": Method(ALL, data.FlushChanges, "saved"),
        "snapshot.restore": Method(REPAIRS, data.RestoreSnapshot, backup.RestoredSnapshot),
        "kv.get": Method(ALL, data.ReadKeys, PastKeys),
        "kv.restore": Method(MAINTENANCE, data.RestoreKeys, RestoredKeys),
        "kv.revision": Method(ALL, data.FindRevision, RevisionAt),
        "save": Method(LOCAL, params.Save, "name ms"),
        "restore": Method(LOCAL, params.Restore, "name ms restarted"),
        "recover": Method(REPAIRS, data.Recover, recovery.Recovery),
        "install": Method(REPAIRS, data.Install, recovery.Replaced),
        "compact": Method(MAINTENANCE, data.Compact, "revision"),
        "alarm.list": Method(
            ALL, Params, "alarms", "Return the active alarms, with their members."
        ),
        "alarm.disarm": Method(MAINTENANCE, data.Disarm, "alarms"),
    },
    "Nodes": {
        "resolve": Method(ALL, params.Resolve, "selector resolved"),
        "logs": Method(ALL, params.OnNodes, "paths", "Return the paths of the log files."),
        "start": Method(MAINTENANCE, params.Start, AFFECTED),
        "stop": Method(DRILLS, params.Stop, AFFECTED),
        "restart": Method(MAINTENANCE, params.RestartNodes, AFFECTED),
        "kill": Method(DRILLS, params.Kill, AFFECTED),
        "pause": Method(DRILLS, params.Pause, AFFECTED),
        "resume": Method(DRILLS, params.Resume, AFFECTED),
        "transfer": Method(MAINTENANCE, params.Transfer, "from to term ms"),
        "defrag": Method(MAINTENANCE, params.Defrag, AFFECTED),
    },
    "Members": {
        "add": Method(LOCAL, params.Add, "node id role client ms"),
        "promote": Method(LOCAL, params.Promote, AFFECTED),
        "remove": Method(LOCAL, params.Remove, AFFECTED),
        "replace": Method(REPAIRS, params.Replace, AFFECTED),
        "plan": Method(Kind.MAINTAINED, params.Plan, MachinePlan),
        "authenticate": Method(ALL & ~Kind.TARGET, params.Authenticate, "user per_call"),
    },
    "Faults": {
        "faults": Method(ALL, Params, document.FaultsDocument, "Same as `GET /v1/faults`."),
        "partition": Method(DRILLS, params.Partition, CHANGED),
        "link": Method(LOCAL, params.Link, CHANGED),
        "slow": Method(LOCAL, params.Slow, CHANGED),
        "failpoint": Method(LOCAL, params.Failpoint, CHANGED),
        "heal": Method(DRILLS, params.Heal, CHANGED),
    },
    "Services": {
        "service.add": Method(DRILLS, params.AddService, "name port pid"),
        "service.rm": Method(DRILLS, params.RemoveService, "name"),
        "service.answers": Method(DRILLS, params.ServiceAnswers, document.AnswersDocument),
        "service.record": Method(DRILLS, params.RecordService, "name"),
        "service.promises": Method(DRILLS, params.ServicePromises, document.PromisesDocument),
        "service.trace": Method(DRILLS, params.TraceService, "changed"),
        "traces": Method(DRILLS, params.Traces, "paths untraced"),
        "trace.open": Method(DRILLS, params.OpenTrace, "name variables path"),
        "trace.close": Method(DRILLS, params.CloseTrace, "name"),
        "trap.set": Method(DRILLS, params.SetTrap, "replicas"),
        "trap.release": Method(
            DRILLS, Params, "released", "Release the call that the trap is holding."
        ),
        "trap.deliver": Method(
            DRILLS,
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


def refused_in(hint: str, kind: Kind) -> list[str]:
    """The methods of the commands in a hint that a kind of cluster refuses."""
    if kind is Kind.OBSERVED and "--allow-maintenance" in hint:
        kind = Kind.MAINTAINED
    names = (
        "reconfigure" if first == "up --rolling" else name
        for first, second in NAMED.findall(hint)
        for name in (first, f"{first}.{second}")
    )
    return [*dict.fromkeys(n for n in names if n in METHODS and kind not in METHODS[n].engines)]


def permitted_hint(hint: str, cluster: str, kind: Kind) -> str:
    """A hint that works on a kind of cluster. Most handlers are written for conclave's nodes."""
    if not (refused := refused_in(hint, kind)):
        return hint
    if kind is Kind.OBSERVED and not refused_in(hint, Kind.MAINTAINED):
        return f"conclave connect {cluster} --allow-maintenance, then {hint}"
    if refused[0] in PROCEDURES:
        return permitted_hint(PROCEDURES[refused[0]][1], cluster, kind)
    return "conclave diagnose"
