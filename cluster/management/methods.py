"""The table of all management commands: name → parameters, answer, purpose.

`Commands` checks requests with it, and the reference page and the tests of the clients read it. A
command needs a row here, a handler (`Commands.register`), a method of `ClusterClient`, and a module
of `tools.cli.commands`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from conclave.cluster.management import params
from conclave.cluster.model import backup, diagnosis, document, recovery
from conclave.cluster.model.params import Params
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.model.restored_keys import RestoredKeys, RevisionAt
from conclave.cluster.operations import params as data


class Method(NamedTuple):
    """A command. Programs call it with POST /v1/rpc."""

    params: type[Params]
    answer: type | str
    """A TypedDict of `cluster.model`, or the answer's keys, separated by spaces."""
    purpose: str = ""
    """"" = the docstring of its parameters."""


AFFECTED, CHANGED = document.Affected, document.FaultsChanged
SECTIONS: Mapping[str, Mapping[str, Method]] = {
    "Cluster": {
        "status": Method(Params, document.StatusDocument, "Same as `GET /v1/status`."),
        "health": Method(params.Health, document.HealthDocument),
        "leader": Method(Params, document.LeaderDocument, "Same as `GET /v1/leader`."),
        "history": Method(Params, document.HistoryDocument, "Same as `GET /v1/history`."),
        "diagnose": Method(params.Diagnose, diagnosis.DiagnosisDocument),
        "ping": Method(
            Params,
            "pid uptime_ms started_monotonic_ms",
            "Check that the supervisor responds. `started_monotonic_ms` plus an event's `t_ms` is "
            "a time of CLOCK_MONOTONIC.",
        ),
        "wait": Method(params.Wait, document.ConditionMet),
        "dashboard": Method(params.OpenDashboard, "url port closed"),
        "token": Method(
            Params,
            "token login",
            "Return the token that authenticates the supervisor to the nodes. It authorizes "
            "every etcd request. `login` contains a target's user and password, and is otherwise "
            "`null`.",
        ),
        "reconfigure": Method(params.Reconfigure, Reconfigured),
        "down": Method(params.Down, "stopped wiped"),
    },
    "Data": {
        "snapshot.save": Method(data.SaveSnapshot, backup.SavedSnapshot),
        "snapshot.status": Method(data.CheckSnapshot, backup.SnapshotStatus),
        "snapshot.list": Method(data.ListSnapshots, backup.SnapshotList),
        "snapshot.restore": Method(data.RestoreSnapshot, backup.RestoredSnapshot),
        "kv.restore": Method(data.RestoreKeys, RestoredKeys),
        "kv.revision": Method(data.FindRevision, RevisionAt),
        "save": Method(params.Save, "name ms"),
        "restore": Method(params.Restore, "name ms restarted"),
        "recover": Method(data.Recover, recovery.Recovery),
        "install": Method(data.Install, recovery.Replaced),
        "compact": Method(data.Compact, "revision"),
        "alarm.list": Method(Params, "alarms", "Return the active alarms, with their members."),
        "alarm.disarm": Method(data.Disarm, "alarms"),
    },
    "Nodes": {
        "resolve": Method(params.Resolve, "selector resolved"),
        "logs": Method(params.OnNodes, "paths", "Return the paths of the log files."),
        "start": Method(params.Start, AFFECTED),
        "stop": Method(params.Stop, AFFECTED),
        "restart": Method(params.RestartNodes, AFFECTED),
        "kill": Method(params.Kill, AFFECTED),
        "pause": Method(params.Pause, AFFECTED),
        "resume": Method(params.Resume, AFFECTED),
        "transfer": Method(params.Transfer, "from to term ms"),
        "defrag": Method(params.Defrag, AFFECTED),
    },
    "Members": {
        "add": Method(params.Add, "node id role client ms"),
        "promote": Method(params.Promote, AFFECTED),
        "remove": Method(params.Remove, AFFECTED),
        "replace": Method(params.Replace, AFFECTED),
        "authenticate": Method(params.Authenticate, "user per_call"),
    },
    "Faults": {
        "faults": Method(Params, document.FaultsDocument, "Same as `GET /v1/faults`."),
        "partition": Method(params.Partition, CHANGED),
        "link": Method(params.Link, CHANGED),
        "slow": Method(params.Slow, CHANGED),
        "failpoint": Method(params.Failpoint, CHANGED),
        "heal": Method(params.Heal, CHANGED),
    },
    "Services": {
        "service.add": Method(params.AddService, "name port pid"),
        "service.rm": Method(params.RemoveService, "name"),
        "service.answers": Method(params.ServiceAnswers, document.AnswersDocument),
        "service.record": Method(params.RecordService, "name"),
        "service.promises": Method(params.ServicePromises, document.PromisesDocument),
        "traces": Method(params.Traces, "paths untraced"),
        "trace.open": Method(params.OpenTrace, "name variables path"),
        "trace.close": Method(params.CloseTrace, "name"),
        "trap.set": Method(params.SetTrap, "replicas"),
        "trap.release": Method(Params, "released", "Release the call that the trap is holding."),
        "trap.deliver": Method(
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
