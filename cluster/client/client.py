"""The blocking client of a supervisor's management socket, with a method for each command.

It uses only the standard library, without asyncio, because each command of the command line loads
it. The code that starts, signals and deletes clusters is imported where it is needed.

    for progress in launch(ClusterConfig(nodes=3)):       # until a write was committed
        print(progress["phase"], progress["ms"])
    client = ClusterClient("default")
    client.kill(["leader"])                                # {"resolved": ["n2"], "done": ["n2"], …}
    client.wait("ready", timeout_ms=2_000)

A *selector* is a text that names nodes, such as `n2`, `leader` or `minority`. A *service* is a
program of the user that runs beside the nodes.

Every method may raise `NotRunning` (immediately, not after a timeout), `WaitTimeout`, or the error
that the supervisor answered. All are `ClusterError`s with an `exit_code`. `cluster.client.patience`
has the limits for a supervisor that does not respond.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, Self, cast

from conclave.cluster.client.patience import (
    IDLE_MS,
    LATE_S,
    SILENCE_S,
    Countdown,
    Patience,
    Unresponsive,
)
from conclave.cluster.client.unix_http import HttpAnswer, checked, connect, request, request_json
from conclave.cluster.directories.known_clusters import (
    KnownCluster,
    describe,
    expect_down,
    guards_writes,
    known_clusters,
    usual_socket,
)
from conclave.cluster.model.errors import (
    BadRequest,
    Conflict,
    Held,
    Outdated,
    Unreachable,
    WaitTimeout,
)
from conclave.cluster.model.request_id import current_request_id

if TYPE_CHECKING:
    from conclave.cluster.client.supervisor_process import SupervisorProcess
    from conclave.cluster.model.backup import (
        SavedSnapshot,
        SnapshotList,
        SnapshotStatus,
        Verification,
    )
    from conclave.cluster.model.diagnosis import DiagnosisDocument
    from conclave.cluster.model.document import (
        Affected,
        Alarm,
        AnswersDocument,
        ConditionMet,
        DiskFailure,
        Event,
        FailpointAction,
        FaultsChanged,
        FaultsDocument,
        HealthDocument,
        HistoryDocument,
        LeaderDocument,
        NodeDocument,
        PartitionShape,
        ProbeAnswer,
        ProfileName,
        PromisesDocument,
        Sample,
        StatusDocument,
    )
    from conclave.cluster.model.point import TrapFault
    from conclave.cluster.model.reconfigured import Reconfigured
    from conclave.cluster.model.recovery import Recovery
    from conclave.cluster.model.repair import AutoRepairDocument, RepairDocument
    from conclave.cluster.model.service_settings.settings import ServiceSettings

__all__ = ["ClusterClient", "KnownCluster", "known_clusters"]

ROLLING_MS = 600_000
"""Time limit of a rolling command, which takes as long as the nodes need."""
ROLLING_PAUSES = 100
"""A rolling command also gets the time for this many of the pauses that it asks for."""
DEADLINE_MAX_MS = 2**31 - 1
KILLING_TIMEOUTS = frozenset({"stop", "restart", "down"})
"""Commands that do not give up at their timeout, but go on with SIGKILL."""
RESTORES = frozenset({"kv.restore", "snapshot.restore"})
"""Like rolling commands, they stop after the present step if the caller is interrupted."""
GRACE_MS = 5_000
"""Added to a command's own timeout, so that the supervisor's answer arrives."""
PROXY_MS = 35_000
"""Time limit for commands that may have to wait for the start of the proxy."""
PROMISES_MS = 120_000
"""Time limit for the last test writes to a service, and for several attempts to list them."""
SERVICE_MS = 30_000
"""Extra time for a new service, whose program is started, and ended if it does not become ready."""
DIAGNOSIS_MS = 30_000
"""Time limit of a diagnosis, beyond the time for which it probes."""
OPERATION_MS = 3_600_000
"""Time limit of a recovery, which reads and writes all stores."""
RESTORE_MS = 300_000
"""Time limit of a restore. Services that keep a copy of the keys start again after it, and
Kubernetes takes long on a busy machine."""
OWN_LIMITS_MS = {
    **IDLE_MS,
    "restore": RESTORE_MS,
    "plan": OPERATION_MS,
    **dict.fromkeys(("recover", "install", "reconfigure", "kv.get", "kv.restore"), OPERATION_MS),
    **dict.fromkeys(("snapshot.save", "snapshot.status", "snapshot.restore"), OPERATION_MS),
    **dict.fromkeys(("snapshot.list", "snapshot.verify", "repair", "repair.pause"), OPERATION_MS),
}
"""For commands without `timeout_ms`. Each limits the time without progress."""


class ClusterClient:
    """A client for the supervisor of one cluster. Each call is one connection, so instances are
    cheap."""

    def __init__(
        self, name: str = "default", *, socket: Path | None = None, timeout_ms: int | None = None
    ) -> None:
        self.name = name
        self._given_socket = socket
        self.timeout_ms = 30_000 if timeout_ms is None else timeout_ms
        self.given_timeout_ms = timeout_ms
        """None = `timeout_ms` counts the time without progress."""
        self._until: float | None = None
        self.call_login: tuple[str, str] | None = None
        """The etcd user that is sent with each call. The supervisor does not keep it."""

    def within(self, timeout_s: float) -> Self:
        """A client for the requests of one wait. They share its timeout, which alone limits their
        wait for a supervisor that does not respond."""
        import copy  # few commands wait

        limited = copy.copy(self)
        limited._until = time.monotonic() + timeout_s
        return limited

    def status(self) -> StatusDocument:
        """The status of the whole cluster, never cached."""
        return cast("StatusDocument", self._get("/v1/status"))

    def health(
        self, *, heartbeat_max_ms: float | None = None, strict: bool = False
    ) -> HealthDocument:
        """Whether all is well, with the reasons if not. Heartbeats that take longer than
        `heartbeat_max_ms`, or go unanswered, degrade the result. With `strict`, so do warnings."""
        health = self.call("health", heartbeat_max_ms=heartbeat_max_ms, strict=strict)
        return cast("HealthDocument", health)

    def leader(self) -> LeaderDocument:
        """The leader, after a majority has confirmed it.

        Raises:
            Degraded: there is none.
        """
        return cast("LeaderDocument", self.call("leader"))

    def node(self, name: str) -> NodeDocument:
        """The status of one node.

        Raises:
            NoSuchNode: no node has this name.
        """
        return cast("NodeDocument", self._get(f"/v1/nodes/{name}"))

    def history(self) -> HistoryDocument:
        """The leaders, when each led, and why each leadership ended."""
        return cast("HistoryDocument", self._get("/v1/history"))

    def diagnose(
        self, *, for_ms: int | None = None, since_ms: int | None = None
    ) -> DiagnosisDocument:
        """Why the cluster is unwell. It probes the members `for_ms`, by default for 10 s. With
        `since_ms`, it explains the incidents of that past period instead."""
        probing_ms = for_ms if isinstance(for_ms, int) else 10_000
        deadline_ms = min(probing_ms + DIAGNOSIS_MS, DEADLINE_MAX_MS)
        found = self.call("diagnose", deadline_ms=deadline_ms, for_ms=for_ms, since_ms=since_ms)
        return cast("DiagnosisDocument", found)

    def repair(
        self, *, dry_run: bool = False, steps: Sequence[str] | None = None
    ) -> RepairDocument:
        """Perform the steps that the hints name, or only those with some IDs."""
        ids = None if steps is None else list(steps)
        return cast("RepairDocument", self.call("repair", dry_run=dry_run, steps=ids))

    def pause_repairs(self, *, for_ms: int | None = None) -> AutoRepairDocument:
        """Pause `--auto-repair`, and wait for the end of its present step."""
        return cast("AutoRepairDocument", self.call("repair.pause", for_ms=for_ms))

    def resume_repairs(self) -> AutoRepairDocument:
        """End that pause, and retry the steps that were given up."""
        return cast("AutoRepairDocument", self.call("repair.resume"))

    def token(self) -> str:
        """The token by which the nodes recognise their supervisor; it permits every request.

        "" = the nodes use none. Each `up` generates a new one.
        """
        return str(self.call("token")["token"])

    def login(self) -> tuple[str, str] | None:
        """The etcd user and password for the load of a drill; None = the token is enough."""
        return self.credentials()[1]

    def credentials(self) -> tuple[str, tuple[str, str] | None]:
        """The results of `token` and `login`, with one call."""
        found = self.call("token")
        login = found.get("login")
        return str(found["token"]), (str(login[0]), str(login[1])) if login else None

    def trend(self, *, since_ms: int = 0) -> list[Sample]:
        """One sample per second of the last 15 minutes, or those after `since_ms`."""
        target = f"/v1/trend?since_ms={since_ms}"
        answer = checked(self._open_get(target))
        return [json.loads(line) for line in answer.body().splitlines()]

    def events(
        self, *, since: int = 0, follow: bool = False, status_ms: int = 0
    ) -> Iterator[Event]:
        """Events with `seq` > since, oldest first.

        With `follow`, the first value is a snapshot ({"type": "snapshot", "seq", "status"}), and
        the iterator continues until the supervisor ends. `status_ms` repeats the snapshot at that
        interval.
        """
        target = f"/v1/events?since={since}&follow={int(follow)}"
        if status_ms:
            target += f"&status_ms={status_ms}"
        answer = checked(self._open_get(target, follow=follow))
        yield from map(json.loads, answer.lines())

    def metrics(self) -> str:
        """Prometheus text about the supervisor and all nodes."""
        return checked(self._open_get("/metrics")).body().decode()

    def start(self, selectors: Sequence[str], *, wait: bool = True) -> Affected:
        """Start nodes; by default, return when they serve clients."""
        return self._on_nodes("start", selectors, wait=wait)

    def stop(self, selectors: Sequence[str], *, timeout_ms: int = 10_000) -> Affected:
        """Stop nodes; a leader hands over first. After the timeout they are killed."""
        return self._on_nodes("stop", selectors, timeout_ms=timeout_ms)

    def restart(
        self,
        selectors: Sequence[str],
        *,
        timeout_ms: int = 10_000,
        rolling: bool = False,
        force: bool = False,
    ) -> Affected:
        """Stop and start nodes.

        Args:
            rolling: one node at a time, each after the previous has caught up.
            force: go on with a rolling restart that loses the quorum.
        """
        return self._on_nodes(
            "restart", selectors, timeout_ms=timeout_ms, rolling=rolling, force=force
        )

    def kill(
        self,
        selectors: Sequence[str],
        *,
        signal: str = "SIGKILL",
        restart_after_ms: int | None = None,
        power_loss: bool = False,
        lose_disk: bool = False,
        rolling: bool = False,
        gap_ms: int = 0,
        force: bool = False,
    ) -> Affected:
        """Send a signal without warning. SIGKILL returns when the processes have ended.

        Args:
            power_loss: writes that were not synced are removed from the disks.
            lose_disk: also set the nodes' data aside, so that they cannot start again.
            rolling: one node at a time. Each is started again and has caught up before the next.
            gap_ms: pause between two nodes.
            force: go on with a rolling kill that loses the quorum.
        """
        return self._on_nodes(
            "kill",
            selectors,
            signal=signal,
            restart_after_ms=restart_after_ms,
            power_loss=power_loss,
            lose_disk=lose_disk,
            rolling=rolling,
            gap_ms=gap_ms,
            force=force,
        )

    def pause(self, selectors: Sequence[str], *, for_ms: int | None = None) -> Affected:
        """Suspend processes (SIGSTOP); with `for_ms` the supervisor resumes them."""
        return self._on_nodes("pause", selectors, for_ms=for_ms)

    def resume(self, selectors: Sequence[str]) -> Affected:
        """Resume paused processes (SIGCONT)."""
        return self._on_nodes("resume", selectors)

    def reconfigure(self, settings: Mapping[str, Any]) -> Reconfigured:
        """Restart the nodes one at a time with other values for some fields of `cluster.json`."""
        return cast("Reconfigured", self.call("reconfigure", settings=settings))

    def defrag(
        self,
        selectors: Sequence[str],
        *,
        timeout_ms: int | None = None,
        if_free: float | None = None,
    ) -> Affected:
        """Rewrite the databases of nodes without their unused space, one after the other."""
        return self._on_nodes("defrag", selectors, timeout_ms=timeout_ms, if_free=if_free)

    def promote(self, selectors: Sequence[str], *, timeout_ms: int | None = None) -> Affected:
        """Turn learners into voters, as soon as they have caught up."""
        return self._on_nodes("promote", selectors, timeout_ms=timeout_ms)

    def remove(self, selectors: Sequence[str], *, timeout_ms: int | None = None) -> Affected:
        """Remove nodes from the cluster for good, one after the other."""
        return self._on_nodes("remove", selectors, timeout_ms=timeout_ms)

    def replace(self, selectors: Sequence[str], *, timeout_ms: int | None = None) -> Affected:
        """Replace each node by an empty one with a new member ID."""
        return self._on_nodes("replace", selectors, timeout_ms=timeout_ms)

    def save(self, name: str) -> dict[str, Any]:
        """Save the state of all members under a name. An earlier one of this name is replaced."""
        return self.call("save", name=name)

    def restore(
        self, name: str, *, keep_revisions: bool = False, disable_auth: bool = False
    ) -> dict[str, Any]:
        """Restart all members with a saved state; returns when the cluster is ready."""
        return self.call(
            "restore", name=name, keep_revisions=keep_revisions, disable_auth=disable_auth
        )

    def save_snapshot(self, path: str, *, compress: bool = False, **state: Any) -> SavedSnapshot:
        """Save a snapshot at an absolute path. `state` has the other parameters of the method."""
        saved = self.call("snapshot.save", path=path, compress=compress, **state)
        return cast("SavedSnapshot", saved)

    def snapshots(self, directory: str | None = None) -> SnapshotList:
        """List the scheduled backups, by default those in the cluster's own directory."""
        return cast("SnapshotList", self.call("snapshot.list", directory=directory))

    def snapshot_status(self, path: str, **state: Any) -> SnapshotStatus:
        """Check the snapshot at an absolute path. `state` is as for `save_snapshot`."""
        return cast("SnapshotStatus", self.call("snapshot.status", path=path, **state))

    def verify_snapshots(self, directory: str | None, identity: str | None) -> Verification:
        """Verify the scheduled backups, by default those in the cluster's own directory."""
        found = self.call("snapshot.verify", directory=directory, identity=identity)
        return cast("Verification", found)

    def recover(self, *, dry_run: bool = False) -> Recovery:
        """Bring back a cluster that has lost its majority for good, or only plan that."""
        return cast("Recovery", self.call("recover", dry_run=dry_run))

    def partition(
        self,
        groups: Sequence[Sequence[str]] = (),
        *,
        shape: PartitionShape | None = None,
        one_way: bool = False,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Cut all links between groups of nodes. Nodes in no group form one more group."""
        cut = {"groups": [list(group) for group in groups], "shape": shape, "one_way": one_way}
        return self._faults("partition", for_ms=for_ms, **cut)

    def link(
        self,
        ways: Sequence[str],
        *,
        profile: ProfileName | None = None,
        for_ms: int | None = None,
        **impairment: float | bool | str | None,
    ) -> FaultsChanged:
        """Impair links such as `n1:n2`.

        Args:
            impairment: fields of `transport.mesh.fault.Impairment`; they replace those of the
                profile. Or `answer`.
        """
        return self._faults("link", ways=list(ways), profile=profile, for_ms=for_ms, **impairment)

    def slow(
        self,
        selectors: Sequence[str],
        *,
        cpu: float | None = None,
        fsync_ms: float | None = None,
        disk: DiskFailure | None = None,
        clock_ms: float | None = None,
        clock_rate: float | None = None,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Limit the processor time of nodes, slow or fail their disks, or shift their clocks."""
        given = {"cpu": cpu, "fsync_ms": fsync_ms, "disk": disk}
        clock = {"clock_ms": clock_ms, "clock_rate": clock_rate}
        return self._faults("slow", nodes=list(selectors), for_ms=for_ms, **given, **clock)

    def failpoint(
        self,
        selectors: Sequence[str],
        point: str,
        action: FailpointAction,
        *,
        sleep_ms: float | None = None,
        count: int | None = None,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Make nodes fail or wait at a named place of their code."""
        given = {"point": point, "action": action, "sleep_ms": sleep_ms, "count": count}
        return self._faults("failpoint", nodes=list(selectors), for_ms=for_ms, **given)

    def heal(
        self,
        *,
        faults: Sequence[int] = (),
        ways: Sequence[str] = (),
        nodes: Sequence[str] = (),
    ) -> FaultsChanged:
        """End faults by ID, link or node. Without arguments, end all and resume paused nodes."""
        return self._faults("heal", faults=list(faults), ways=list(ways), nodes=list(nodes))

    def faults(self) -> FaultsDocument:
        """The faults that are active."""
        return cast("FaultsDocument", self._get("/v1/faults"))

    def add(self, *, learner: bool = False, timeout_ms: int | None = None) -> dict[str, Any]:
        """Add a node; returns {"node", "id", "role", …} when it has caught up."""
        return self.call("add", learner=learner, timeout_ms=timeout_ms)

    def authenticate(self, user: str, password: str) -> dict[str, Any]:
        """Set the user with which the supervisor manages the members of a real etcd. On a
        connected cluster, it applies only to the calls of this client."""
        answer = self.call("authenticate", user=user, password=password)
        self.call_login = (user, password) if answer.get("per_call") else None
        return answer

    def transfer(self, to: str | None = None, *, timeout_ms: int = 5_000) -> dict[str, Any]:
        """Transfer leadership; returns {"from", "to", "term", "ms"} when the new leader leads."""
        return self.call("transfer", to=to, timeout_ms=timeout_ms)

    def wait(
        self,
        condition: str,
        *,
        timeout_ms: int = 30_000,
        for_ms: int = 0,
        heartbeat_max_ms: float | None = None,
    ) -> ConditionMet:
        """Wait until a condition holds (for `for_ms` without interruption).

        Conditions: healthy, ready, leader, no-leader, converged, down, `node n2=paused`, `term>7`,
        `event TYPE` (a future event). `healthy` takes `heartbeat_max_ms`, as `health` does.

        Raises:
            WaitTimeout: data has `condition` and the status at that moment.
        """
        met = self.call(
            "wait",
            condition=condition,
            timeout_ms=timeout_ms,
            for_ms=for_ms,
            heartbeat_max_ms=heartbeat_max_ms,
        )
        return cast("ConditionMet", met)

    def resolve(self, selector: str) -> list[str]:
        """The nodes that match a selector now."""
        return cast("list[str]", self.call("resolve", selector=selector)["resolved"])

    def logs(self, selectors: Sequence[str] = ("all",)) -> dict[str, str]:
        """The path of each node's log file."""
        return cast("dict[str, str]", self.call("logs", nodes=list(selectors))["paths"])

    def ping(self) -> dict[str, Any]:
        """{"pid", "uptime_ms", "started_monotonic_ms"} of the supervisor."""
        return self.call("ping")

    def down(
        self, *, wipe: bool = False, allow_data_loss: bool = False, timeout_ms: int = 10_000
    ) -> dict[str, Any]:
        """Stop all nodes and the supervisor; returns when its process has ended.

        A paused supervisor is resumed first. One that still does not respond is ended by signals.

        Raises:
            WaitTimeout: the supervisor still runs after the timeout and some grace.
            Conflict: scheduled backups lack writes that the wipe would delete, and
                `allow_data_loss` is not set.
        """
        from conclave.cluster.client.supervisor_process import end_by_signal, resume_supervisor
        from conclave.cluster.directories.removal import remove

        until = time.monotonic() + (timeout_ms + GRACE_MS) / 1e3
        params = {"wipe": wipe} | ({"allow_data_loss": True} if allow_data_loss else {})
        try:
            try:
                return self._down_by_command(params, timeout_ms)
            except Unresponsive as error:
                if not error.data["paused"]:
                    raise
            resume_supervisor(self._socket_from_data_directory())
            return self._down_by_command(params, timeout_ms)
        except Unreachable:
            self._refuse_unchecked_wipe(params)
            try:  # its sockets were deleted, or it is on its way down already
                expect_down(self.name)
            except Held:
                end_by_signal(describe(self.name), (timeout_ms + GRACE_MS) / 1e3)
        except Unresponsive as error:
            known = describe(self.name)
            if known.pid is None or known.pid != error.data["pid"]:
                raise
            self._refuse_unchecked_wipe(params)
            end_by_signal(known, until - time.monotonic(), kill=True)
        if wipe:
            remove(self.name)
        return {}

    def _refuse_unchecked_wipe(self, params: Mapping[str, bool]) -> None:
        if params == {"wipe": True} and guards_writes(describe(self.name)):
            raise Conflict(
                f"cluster {self.name!r} was not deleted, because its supervisor cannot confirm "
                "that the backups have all writes",
                hint=f"conclave down -c {self.name}, then conclave down --wipe -c {self.name}",
            )

    def _down_by_command(self, params: Mapping[str, Any], timeout_ms: int) -> dict[str, Any]:
        silence_s = min(SILENCE_S, timeout_ms / 1e3 + LATE_S)
        pid = int(self._post("ping", {}, self.timeout_ms, Patience(silence_s))["pid"])
        with self.supervisor_process() as supervisor_process:
            until = time.monotonic() + (timeout_ms + GRACE_MS) / 1e3
            answer = self.call("down", **params, timeout_ms=timeout_ms)
            # The supervisor answers before it deletes the data, which may be many gigabytes.
            if supervisor_process.wait(until):
                return answer
        if supervisor_process.pid:
            raise WaitTimeout(
                f"supervisor {supervisor_process.pid} is still running",
                hint=f"kill -9 {supervisor_process.pid}",
            )
        raise WaitTimeout(
            "the supervisor is still running in another container",
            hint=f"run kill -9 {pid} in that container",
        )

    def compact(self, revision: int | None = None, *, timeout_ms: int | None = None) -> int:
        """Compact the history of all keys, by default up to the newest revision; returns it."""
        return int(self.call("compact", revision=revision, timeout_ms=timeout_ms)["revision"])

    def alarms(self) -> list[Alarm]:
        """The active alarms."""
        return cast("list[Alarm]", self.call("alarm.list")["alarms"])

    def disarm(self, *, force: bool = False) -> list[Alarm]:
        """Disarm all alarms; returns them.

        Raises:
            Conflict: without `force`, a database is still full, or may be corrupt.
        """
        return cast("list[Alarm]", self.call("alarm.disarm", force=force)["alarms"])

    def add_service(self, settings: ServiceSettings, *, start: bool = True) -> dict[str, Any]:
        """Start a service; returns its name, port and pid when it is ready. Without `start`, it is
        only declared."""
        # Imported here: a command without services does not need them.
        import msgspec

        from conclave.cluster.settings.variables import caller_variables

        deadline_ms = int(settings.ready_timeout_ms) + SERVICE_MS
        return self.call(
            "service.add",
            deadline_ms=deadline_ms,
            settings=msgspec.to_builtins(settings),
            environment=caller_variables(),
            start=start,
        )

    def traces(self, services: Sequence[str] = ()) -> dict[str, Any]:
        """Write the traces of services, by default of all; returns `paths` and `untraced`."""
        return self.call("traces", deadline_ms=PROXY_MS, services=list(services))

    def trace_service(self, name: str, *, trace: bool = True) -> list[str]:
        """Trace a service from its next start on, or stop that; returns the changed replicas."""
        changed = self.call("service.trace", deadline_ms=PROXY_MS, name=name, trace=trace)
        return list(changed["changed"])

    def open_trace(self, name: str, *, containers: bool = False) -> dict[str, Any]:
        """Trace a program that conclave does not start; returns its `variables`, and a `path`."""
        return self.call("trace.open", deadline_ms=PROXY_MS, name=name, containers=containers)

    def close_trace(self, name: str) -> dict[str, Any]:
        """Close the ports of `open_trace`."""
        return self.call("trace.close", deadline_ms=PROXY_MS, name=name)

    def set_trap(
        self,
        service: str,
        verb: str,
        fault: TrapFault,
        *,
        key: str = "",
        occurrence: int = 1,
        reject_ms: float = 0.0,
        content: str = "",
        unlike: Sequence[str] | None = None,
        changes: bool = False,
        version: int = 0,
        writes: Sequence[tuple[str, str, str]] = (),
    ) -> dict[str, Any]:
        """Hold one request or watch event of a traced service. The event `trap.held` tells when."""
        point = {"service": service, "verb": verb, "key": key, "occurrence": occurrence}
        return self.call(
            "trap.set",
            deadline_ms=PROXY_MS,
            fault=fault,
            reject_ms=reject_ms,
            content=content,
            unlike=None if unlike is None else list(unlike),
            changes=changes,
            version=version,
            writes=list(writes) or None,
            **point,
        )

    def release_trap(self) -> dict[str, Any]:
        """Let the held call go on, with the effect of its fault."""
        return self.call("trap.release", deadline_ms=PROXY_MS)

    def deliver_trap(self) -> dict[str, Any]:
        """Send the request that `late` has kept. `delivered` tells whether the server responded."""
        return self.call("trap.deliver", deadline_ms=PROXY_MS)

    def service_answers(self, name: str, since_ms: float = 0.0) -> list[ProbeAnswer]:
        """The results of a service's probes. `since_ms` is a time like an event's `t_ms`."""
        found = self.call("service.answers", name=name, since_ms=since_ms)
        return cast("AnswersDocument", found)["answers"]

    def record_service(self, name: str, for_ms: int, hold_fresh_ms: int = 0) -> dict[str, Any]:
        """Run and record the checks `writes` and `fresh` of a service for a time; 0 = stop now."""
        periods = {"for_ms": for_ms, "hold_fresh_ms": hold_fresh_ms}
        return self.call("service.record", deadline_ms=PROMISES_MS, name=name, **periods)

    def service_promises(
        self, name: str, since_ms: float = 0.0, *, final: bool = False
    ) -> PromisesDocument:
        """The results of the checks `leads`, `writes` and `fresh` of a service.

        `final` ends the recording, and checks which of the recorded writes the service still has.
        """
        found = self.call(
            "service.promises", deadline_ms=PROMISES_MS, name=name, since_ms=since_ms, final=final
        )
        return cast("PromisesDocument", found)

    def remove_service(self, name: str) -> dict[str, Any]:
        """End a service and forget it."""
        return self.call("service.rm", name=name)

    @property
    def runtime(self) -> Path:
        """The supervisor's runtime directory."""
        return self._socket.parent

    def supervisor_process(self) -> SupervisorProcess:
        """The process of the running supervisor, to wait for its end.

        Raises:
            NotRunning: no supervisor answers.
        """
        from conclave.cluster.client.supervisor_process import SupervisorProcess

        return SupervisorProcess(
            *connect(self._socket, Countdown(self._patience()), self._socket_from_data_directory)
        )

    def call(self, method: str, *, deadline_ms: int = 0, **params: Any) -> dict[str, Any]:
        """Call any management command. Parameters that are None keep the supervisor's defaults.

        Args:
            deadline_ms: time limit of the call, if longer than the command's own.
        """
        given = {name: value for name, value in params.items() if value is not None}
        extends = not deadline_ms and self.given_timeout_ms is None and self._until is None
        deadline_ms = max(deadline_ms, _own_limit_ms(method, given), self.timeout_ms)
        patience = self._patience(deadline_ms + GRACE_MS)
        if isinstance(timeout_ms := given.get("timeout_ms"), int) and self._until is None:
            if method == "wait":
                patience = Patience.of_wait(timeout_ms / 1e3)
            elif method not in KILLING_TIMEOUTS:
                silence_s = min(patience.silence_s, timeout_ms / 1e3 + LATE_S)
                patience = Patience(patience.total_s, silence_s)
        patience.extends = extends and (timeout_ms is None or method in KILLING_TIMEOUTS)
        return self._post(method, given, deadline_ms, patience)

    def _post(
        self, method: str, params: Mapping[str, Any], deadline_ms: int, patience: Patience
    ) -> dict[str, Any]:
        request = current_request_id() or 1
        body: dict[str, object] = {"id": request, "method": method, "params": params}
        body["deadline_ms"] = deadline_ms
        if self.call_login is not None:
            body["login"] = self.call_login
        content = json.dumps(body, default=_reject_json_value).encode()
        try:
            document = request_json(
                *(self._socket, "POST", "/v1/rpc", content),
                timeout_s=patience,
                otherwise=self._socket_from_data_directory,
                stoppable=method in RESTORES or _is_rolling(params),
            )
        except BadRequest as error:
            if missing := _missing(method, error):
                again = f"conclave down -c {self.name}, then conclave up -c {self.name}"
                raise Outdated(
                    f"the supervisor of {self.name!r} does not support {missing}",
                    hint=f"if conclave was upgraded: {again}",
                    data=error.data,
                ) from None
            raise
        return cast("dict[str, Any]", document["result"])

    def _on_nodes(self, method: str, selectors: Sequence[str], **params: Any) -> Affected:
        return cast("Affected", self.call(method, nodes=list(selectors), **params))

    def _faults(self, method: str, **params: Any) -> FaultsChanged:
        return cast("FaultsChanged", self.call(method, **params))

    def _get(self, target: str) -> Mapping[str, Any]:
        return request_json(
            self._socket,
            "GET",
            target,
            timeout_s=self._patience(),
            otherwise=self._socket_from_data_directory,
        )

    def _open_get(self, target: str, *, follow: bool = False) -> HttpAnswer:
        return request(
            self._socket,
            "GET",
            target,
            timeout_s=self._patience(),
            otherwise=self._socket_from_data_directory,
            follow=follow,
        )

    def _patience(self, total_ms: int | None = None) -> Patience:
        """The limits of a request. A client with a long timeout also accepts a longer silence."""
        if self._until is not None:
            return Patience.of_wait(max(0.0, self._until - time.monotonic()))
        silence_s = max(SILENCE_S, self.timeout_ms / 3e3)
        return Patience((total_ms or self.timeout_ms) / 1e3, silence_s)

    @property
    def _socket(self) -> Path:
        return self._given_socket or usual_socket(self.name)

    def _socket_from_data_directory(self) -> Path:
        """The socket that is found through the data directory. The usual one may have been deleted,
        or belong to a shell with another XDG_RUNTIME_DIR."""
        if self._given_socket:
            return self._given_socket
        known = describe(self.name)
        if known.state == "running" and not os.path.exists(known.socket):
            raise Unreachable(
                f"cluster {self.name!r} is running (supervisor {known.pid}), but its sockets are "
                "missing",
                hint=f"conclave down -c {self.name}; if it has just been started, try again",
                data={"directory": str(known.directory), "pid": known.pid},
            )
        return known.socket


def _missing(method: str, error: BadRequest) -> str:
    """The command or the parameter that a supervisor has refused as unknown; "" = neither.

    This is the only rule for a supervisor that was started before an upgrade. It performs each
    command with its own code, and gets all parameters, so it cannot apply an older default.
    """
    if method not in error.data.get("verbs", [method]):
        return f"the command {method!r}"
    name = error.message.partition("unknown field `")[2].partition("`")[0]
    return f"the parameter {name!r} of {method!r}" if name and "parameters" in error.data else ""


def _is_rolling(params: Mapping[str, Any]) -> bool:
    """Whether a command takes nodes down one at a time."""
    return bool(params.get("rolling") or params.get("gap_ms"))


def _own_limit_ms(method: str, params: Mapping[str, Any]) -> int:
    """The time that a command may need, by its parameters."""
    if not _is_rolling(params):
        return int(params.get("timeout_ms", OWN_LIMITS_MS.get(method, 0))) + GRACE_MS
    pauses = (params.get(name) for name in ("gap_ms", "restart_after_ms"))
    pause_ms = sum(each for each in pauses if isinstance(each, int))
    return min(ROLLING_MS + ROLLING_PAUSES * pause_ms, DEADLINE_MAX_MS)


def _reject_json_value(value: object) -> NoReturn:
    raise BadRequest(f"{value!r} must be a string or a number", hint="for a node, use its name")
