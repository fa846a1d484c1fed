"""The client's thin methods. `make reference` writes this file from `cluster.methods`.

The client cannot read the declarations when it runs, because their import would slow each command.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, cast

if TYPE_CHECKING:
    from conclave.cluster.methods.cluster import DashboardAddress, Pong, Token
    from conclave.cluster.methods.data import (
        Alarms,
        Compacted,
        Flushed,
        NamedState,
        Renewed,
        RestoredState,
    )
    from conclave.cluster.methods.members import AddedNode, Authenticated
    from conclave.cluster.methods.nodes import LogPaths, Resolved, Transferred
    from conclave.cluster.methods.services import (
        Delivered,
        Named,
        OpenedTrace,
        Released,
        TracedReplicas,
        TracePaths,
        TrappedReplicas,
    )
    from conclave.cluster.model.backup import (
        RestoredSnapshot,
        SavedSnapshot,
        SnapshotList,
        SnapshotStatus,
        Verification,
    )
    from conclave.cluster.model.diagnosis import DiagnosisDocument
    from conclave.cluster.model.document import (
        Affected,
        AnswersDocument,
        ConditionMet,
        DiskFailure,
        FailpointAction,
        FaultsChanged,
        FaultsDocument,
        HealthDocument,
        HistoryDocument,
        LeaderDocument,
        PartitionShape,
        ProfileName,
        PromisesDocument,
        WrongAnswer,
    )
    from conclave.cluster.model.machine_plan import MachinePlan
    from conclave.cluster.model.point import TrapFault
    from conclave.cluster.model.reconfigured import Reconfigured
    from conclave.cluster.model.recovery import Recovery, Replaced
    from conclave.cluster.model.repair import AutoRepairDocument, RepairDocument
    from conclave.cluster.model.restored_keys import PastKeys, RestoredKeys, RevisionAt

LIMITS_MS = {
    "diagnose": 330000,
    "repair": 3600000,
    "repair.pause": 3600000,
    "reconfigure": 3600000,
    "recover": 3600000,
    "install": 3600000,
    "snapshot.save": 3600000,
    "snapshot.status": 3600000,
    "snapshot.list": 3600000,
    "snapshot.verify": 3600000,
    "snapshot.credentials": 120000,
    "snapshot.restore": 3600000,
    "kv.get": 3600000,
    "kv.restore": 3600000,
    "compact": 120000,
    "restore": 300000,
    "defrag": 120000,
    "add": 30000,
    "promote": 30000,
    "remove": 30000,
    "replace": 30000,
    "plan": 3600000,
    "service.record": 120000,
    "service.promises": 120000,
    "service.trace": 35000,
    "traces": 35000,
    "trace.open": 35000,
    "trace.close": 35000,
    "trap.set": 35000,
    "trap.release": 35000,
    "trap.deliver": 35000,
}
"""Method → the time without progress after which it fails, if it has no `timeout_ms`."""


class DeclaredMethods(ABC):
    """One method for each declaration, with `_` for the dot in its name."""

    @abstractmethod
    def call(self, method: str, *, deadline_ms: int = 0, **params: Any) -> dict[str, Any]:
        """Call a method of the management socket."""

    def health(self, heartbeat_max_ms: float | None = None, strict: bool = False) -> HealthDocument:
        """Same as `GET /health`."""
        return cast(
            "HealthDocument", self.call("health", heartbeat_max_ms=heartbeat_max_ms, strict=strict)
        )

    def leader(self) -> LeaderDocument:
        """Same as `GET /v1/leader`."""
        return cast("LeaderDocument", self.call("leader"))

    def history(self) -> HistoryDocument:
        """Same as `GET /v1/history`."""
        return cast("HistoryDocument", self.call("history"))

    def diagnose(self, for_ms: int | None = None, since_ms: int | None = None) -> DiagnosisDocument:
        """Say why the cluster is slow or unwell, or why it was."""
        return cast("DiagnosisDocument", self.call("diagnose", for_ms=for_ms, since_ms=since_ms))

    def repair(self, dry_run: bool = False, steps: Sequence[str] | None = None) -> RepairDocument:
        """Perform the steps that the hints name, one at a time, as `conclave repair --yes` does."""
        return cast("RepairDocument", self.call("repair", dry_run=dry_run, steps=steps))

    def repair_pause(self, for_ms: int | None = None) -> AutoRepairDocument:
        """Pause `--auto-repair`, also across restarts."""
        return cast("AutoRepairDocument", self.call("repair.pause", for_ms=for_ms))

    def repair_resume(self) -> AutoRepairDocument:
        """End the pause of `--auto-repair`, and retry the steps that it has given up."""
        return cast("AutoRepairDocument", self.call("repair.resume"))

    def ping(self) -> Pong:
        """Check that the supervisor responds."""
        return cast("Pong", self.call("ping"))

    def wait(
        self,
        condition: str,
        timeout_ms: int = 30000,
        for_ms: int = 0,
        heartbeat_max_ms: float | None = None,
    ) -> ConditionMet:
        """Wait until a condition holds."""
        return cast(
            "ConditionMet",
            self.call(
                "wait",
                condition=condition,
                timeout_ms=timeout_ms,
                for_ms=for_ms,
                heartbeat_max_ms=heartbeat_max_ms,
            ),
        )

    def dashboard(
        self, port: int | None = None, close: bool = False, directory: str = "", drills: str = ""
    ) -> DashboardAddress:
        """Open or close the dashboard."""
        return cast(
            "DashboardAddress",
            self.call("dashboard", port=port, close=close, directory=directory, drills=drills),
        )

    def token(self) -> Token:
        """Return the token that authenticates the supervisor to the nodes."""
        return cast("Token", self.call("token"))

    def reconfigure(self, settings: Mapping[str, Any]) -> Reconfigured:
        """Restart the nodes one at a time with other settings, as `conclave up --rolling` does."""
        return cast("Reconfigured", self.call("reconfigure", settings=settings))

    def recover(self, dry_run: bool = False) -> Recovery:
        """Bring back a cluster that has lost its majority for good, as `conclave recover --yes`
        does."""
        return cast("Recovery", self.call("recover", dry_run=dry_run))

    def install(self) -> Replaced:
        """Complete an unfinished recovery or restore, and return the result of the latest one."""
        return cast("Replaced", self.call("install"))

    def snapshot_save(
        self,
        path: str,
        at: str | None = None,
        revision: int | None = None,
        history: str | None = None,
        identity: str | None = None,
        compress: bool = False,
        source: str | None = None,
    ) -> SavedSnapshot:
        """Save a snapshot of the most current node, as `conclave snapshot save` does."""
        return cast(
            "SavedSnapshot",
            self.call(
                "snapshot.save",
                path=path,
                at=at,
                revision=revision,
                history=history,
                identity=identity,
                compress=compress,
                source=source,
            ),
        )

    def snapshot_status(
        self,
        path: str,
        at: str | None = None,
        revision: int | None = None,
        history: str | None = None,
        identity: str | None = None,
    ) -> SnapshotStatus:
        """Check the checksum and all pages of a snapshot, as `conclave snapshot status` does."""
        return cast(
            "SnapshotStatus",
            self.call(
                "snapshot.status",
                path=path,
                at=at,
                revision=revision,
                history=history,
                identity=identity,
            ),
        )

    def snapshot_list(self, directory: str | None = None) -> SnapshotList:
        """List the scheduled backups, as `conclave snapshot ls` does."""
        return cast("SnapshotList", self.call("snapshot.list", directory=directory))

    def snapshot_verify(
        self, directory: str | None = None, identity: str | None = None
    ) -> Verification:
        """Verify the scheduled backups, as `conclave snapshot verify` does."""
        return cast(
            "Verification", self.call("snapshot.verify", directory=directory, identity=identity)
        )

    def snapshot_flush(self, times: bool = False) -> Flushed:
        """Save the recorded changes now, instead of within `--backup-lag`."""
        return cast("Flushed", self.call("snapshot.flush", times=times))

    def snapshot_credentials(self, location: str, variables: Mapping[str, str]) -> Renewed:
        """Give the scheduled backups new variables for their object store, as `conclave up`
        does."""
        return cast(
            "Renewed", self.call("snapshot.credentials", location=location, variables=variables)
        )

    def snapshot_restore(
        self,
        path: str,
        at: str | None = None,
        revision: int | None = None,
        history: str | None = None,
        identity: str | None = None,
        bump_revision: bool | int = True,
        keep_revisions: bool = False,
        skip_hash_check: bool = False,
        disable_auth: bool = False,
        dry_run: bool = False,
        sha256: str | None = None,
        copy: str | None = None,
    ) -> RestoredSnapshot:
        """Replace the data of all nodes, as `conclave snapshot restore --yes` does."""
        return cast(
            "RestoredSnapshot",
            self.call(
                "snapshot.restore",
                path=path,
                at=at,
                revision=revision,
                history=history,
                identity=identity,
                bump_revision=bump_revision,
                keep_revisions=keep_revisions,
                skip_hash_check=skip_hash_check,
                disable_auth=disable_auth,
                dry_run=dry_run,
                sha256=sha256,
                copy=copy,
            ),
        )

    def kv_get(
        self,
        revision: int | None = None,
        at: str | None = None,
        snapshot: str | None = None,
        history: str | None = None,
        identity: str | None = None,
        skip_hash_check: bool = False,
        key: str | None = None,
        key_base64: str | None = None,
        prefix: bool = False,
        limit: int = 1000,
    ) -> PastKeys:
        """Read keys as they were, as `conclave kv get --at` and `--from` do."""
        return cast(
            "PastKeys",
            self.call(
                "kv.get",
                revision=revision,
                at=at,
                snapshot=snapshot,
                history=history,
                identity=identity,
                skip_hash_check=skip_hash_check,
                key=key,
                key_base64=key_base64,
                prefix=prefix,
                limit=limit,
            ),
        )

    def kv_restore(
        self,
        revision: int | None = None,
        at: str | None = None,
        snapshot: str | None = None,
        history: str | None = None,
        identity: str | None = None,
        skip_hash_check: bool = False,
        key: str | None = None,
        key_base64: str | None = None,
        prefix: bool = False,
        namespace: str | None = None,
        kinds: Sequence[str] = (),
        etcd_prefix: str | None = None,
        until: int | None = None,
        delete_extras: bool = False,
        dry_run: bool = False,
        planned_at: int | None = None,
        list_to: str | None = None,
        copy: str | None = None,
        tmpdir: str | None = None,
        request_timeout_ms: int | None = None,
        cacert: str | None = None,
        cert: str | None = None,
        cert_key: str | None = None,
    ) -> RestoredKeys:
        """Write keys again as they were, as `conclave kv restore --yes` does."""
        return cast(
            "RestoredKeys",
            self.call(
                "kv.restore",
                revision=revision,
                at=at,
                snapshot=snapshot,
                history=history,
                identity=identity,
                skip_hash_check=skip_hash_check,
                key=key,
                key_base64=key_base64,
                prefix=prefix,
                namespace=namespace,
                kinds=kinds,
                etcd_prefix=etcd_prefix,
                until=until,
                delete_extras=delete_extras,
                dry_run=dry_run,
                planned_at=planned_at,
                list_to=list_to,
                copy=copy,
                tmpdir=tmpdir,
                request_timeout_ms=request_timeout_ms,
                cacert=cacert,
                cert=cert,
                cert_key=cert_key,
            ),
        )

    def kv_revision(self, at: str) -> RevisionAt:
        """Look up the cluster's revision at a time, as `conclave kv restore --at` does."""
        return cast("RevisionAt", self.call("kv.revision", at=at))

    def compact(self, revision: int | None = None, timeout_ms: int | None = None) -> Compacted:
        """Discard the history of all keys before a revision."""
        return cast("Compacted", self.call("compact", revision=revision, timeout_ms=timeout_ms))

    def alarm_disarm(self, force: bool = False) -> Alarms:
        """Disarm the alarms, and return them."""
        return cast("Alarms", self.call("alarm.disarm", force=force))

    def save(self, name: str) -> NamedState:
        """Save the state of all members."""
        return cast("NamedState", self.call("save", name=name))

    def restore(
        self, name: str, keep_revisions: bool = False, disable_auth: bool = False
    ) -> RestoredState:
        """Restart all members from a saved state."""
        return cast(
            "RestoredState",
            self.call(
                "restore", name=name, keep_revisions=keep_revisions, disable_auth=disable_auth
            ),
        )

    def alarm_list(self) -> Alarms:
        """Return the active alarms, with their members."""
        return cast("Alarms", self.call("alarm.list"))

    def resolve(self, selector: str) -> Resolved:
        """Return the nodes that match a selector now."""
        return cast("Resolved", self.call("resolve", selector=selector))

    def logs(self, nodes: Sequence[str]) -> LogPaths:
        """Return the paths of the log files."""
        return cast("LogPaths", self.call("logs", nodes=nodes))

    def start(self, nodes: Sequence[str], wait: bool = True) -> Affected:
        """Start nodes."""
        return cast("Affected", self.call("start", nodes=nodes, wait=wait))

    def stop(self, nodes: Sequence[str], timeout_ms: int = 10000) -> Affected:
        """Stop nodes."""
        return cast("Affected", self.call("stop", nodes=nodes, timeout_ms=timeout_ms))

    def restart(
        self,
        nodes: Sequence[str],
        timeout_ms: int = 10000,
        rolling: bool = False,
        force: bool = False,
    ) -> Affected:
        """Stop nodes and start them again."""
        return cast(
            "Affected",
            self.call("restart", nodes=nodes, timeout_ms=timeout_ms, rolling=rolling, force=force),
        )

    def kill(
        self,
        nodes: Sequence[str],
        signal: str = "SIGKILL",
        power_loss: bool = False,
        restart_after_ms: int | None = None,
        rolling: bool = False,
        gap_ms: int = 0,
        force: bool = False,
        lose_disk: bool = False,
    ) -> Affected:
        """Kill nodes without warning, or send them another signal."""
        return cast(
            "Affected",
            self.call(
                "kill",
                nodes=nodes,
                signal=signal,
                power_loss=power_loss,
                restart_after_ms=restart_after_ms,
                rolling=rolling,
                gap_ms=gap_ms,
                force=force,
                lose_disk=lose_disk,
            ),
        )

    def pause(self, nodes: Sequence[str], for_ms: int | None = None) -> Affected:
        """Pause node processes (SIGSTOP)."""
        return cast("Affected", self.call("pause", nodes=nodes, for_ms=for_ms))

    def resume(self, nodes: Sequence[str]) -> Affected:
        """Resume paused nodes (SIGCONT)."""
        return cast("Affected", self.call("resume", nodes=nodes))

    def transfer(self, to: str | None = None, timeout_ms: int = 5000) -> Transferred:
        """Transfer leadership to another node."""
        return cast("Transferred", self.call("transfer", to=to, timeout_ms=timeout_ms))

    def defrag(
        self, nodes: Sequence[str], timeout_ms: int | None = None, if_free: float | None = None
    ) -> Affected:
        """Defragment the nodes' databases, one node at a time and the leader last, until one
        fails."""
        return cast(
            "Affected", self.call("defrag", nodes=nodes, timeout_ms=timeout_ms, if_free=if_free)
        )

    def add(self, learner: bool = False, timeout_ms: int | None = None) -> AddedNode:
        """Add a node to the cluster."""
        return cast("AddedNode", self.call("add", learner=learner, timeout_ms=timeout_ms))

    def promote(self, nodes: Sequence[str], timeout_ms: int | None = None) -> Affected:
        """Promote learners to voting members once they have caught up."""
        return cast("Affected", self.call("promote", nodes=nodes, timeout_ms=timeout_ms))

    def remove(self, nodes: Sequence[str], timeout_ms: int | None = None) -> Affected:
        """Remove nodes from the cluster permanently."""
        return cast("Affected", self.call("remove", nodes=nodes, timeout_ms=timeout_ms))

    def replace(self, nodes: Sequence[str], timeout_ms: int | None = None) -> Affected:
        """Replace each node with an empty one with a new member ID."""
        return cast("Affected", self.call("replace", nodes=nodes, timeout_ms=timeout_ms))

    def plan(
        self, command: Literal["start", "replace", "recover", "restore"], nodes: Sequence[str] = ()
    ) -> MachinePlan:
        """List the commands that an operation would run on the machines of a connected cluster."""
        return cast("MachinePlan", self.call("plan", command=command, nodes=nodes))

    def authenticate(self, user: str, password: str) -> Authenticated:
        """Set the etcd user for membership changes, `transfer` and maintenance."""
        return cast("Authenticated", self.call("authenticate", user=user, password=password))

    def faults(self) -> FaultsDocument:
        """Same as `GET /v1/faults`."""
        return cast("FaultsDocument", self.call("faults"))

    def partition(
        self,
        groups: Sequence[Sequence[str]] = (),
        shape: PartitionShape | None = None,
        one_way: bool = False,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Cut the links between groups of nodes."""
        return cast(
            "FaultsChanged",
            self.call("partition", groups=groups, shape=shape, one_way=one_way, for_ms=for_ms),
        )

    def link(
        self,
        ways: Sequence[str],
        profile: ProfileName | None = None,
        delay_ms: float = 0.0,
        jitter_ms: float = 0.0,
        loss: float = 0.0,
        duplicate: float = 0.0,
        reorder: float = 0.0,
        corrupt: float = 0.0,
        rate_bytes: int = 0,
        count: int = 0,
        blocked: bool = False,
        answer: WrongAnswer | None = None,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Make links slow, lossy or blocked."""
        return cast(
            "FaultsChanged",
            self.call(
                "link",
                ways=ways,
                profile=profile,
                delay_ms=delay_ms,
                jitter_ms=jitter_ms,
                loss=loss,
                duplicate=duplicate,
                reorder=reorder,
                corrupt=corrupt,
                rate_bytes=rate_bytes,
                count=count,
                blocked=blocked,
                answer=answer,
                for_ms=for_ms,
            ),
        )

    def slow(
        self,
        nodes: Sequence[str],
        cpu: float | None = None,
        fsync_ms: float = 0.0,
        disk: DiskFailure | None = None,
        clock_ms: float = 0.0,
        clock_rate: float = 1.0,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Limit nodes' CPU, slow down or fail their disks, or skew their clocks."""
        return cast(
            "FaultsChanged",
            self.call(
                "slow",
                nodes=nodes,
                cpu=cpu,
                fsync_ms=fsync_ms,
                disk=disk,
                clock_ms=clock_ms,
                clock_rate=clock_rate,
                for_ms=for_ms,
            ),
        )

    def failpoint(
        self,
        point: str,
        nodes: Sequence[str],
        action: FailpointAction,
        sleep_ms: float = 0.0,
        count: int = 0,
        for_ms: int | None = None,
    ) -> FaultsChanged:
        """Trigger a failure at a named place in the code."""
        return cast(
            "FaultsChanged",
            self.call(
                "failpoint",
                point=point,
                nodes=nodes,
                action=action,
                sleep_ms=sleep_ms,
                count=count,
                for_ms=for_ms,
            ),
        )

    def heal(
        self, faults: Sequence[int] = (), ways: Sequence[str] = (), nodes: Sequence[str] = ()
    ) -> FaultsChanged:
        """Remove faults."""
        return cast("FaultsChanged", self.call("heal", faults=faults, ways=ways, nodes=nodes))

    def service_rm(self, name: str) -> Named:
        """Stop a service and remove it from the cluster."""
        return cast("Named", self.call("service.rm", name=name))

    def service_answers(self, name: str, since_ms: float = 0.0) -> AnswersDocument:
        """Return the results of a service's probes."""
        return cast("AnswersDocument", self.call("service.answers", name=name, since_ms=since_ms))

    def service_record(self, name: str, for_ms: int, hold_fresh_ms: int = 0) -> Named:
        """Run and record a service's `writes` and `fresh` checks for a given time."""
        return cast(
            "Named",
            self.call("service.record", name=name, for_ms=for_ms, hold_fresh_ms=hold_fresh_ms),
        )

    def service_promises(
        self, name: str, since_ms: float = 0.0, final: bool = False
    ) -> PromisesDocument:
        """Return the results of a service's `leads`, `writes` and `fresh` checks."""
        return cast(
            "PromisesDocument",
            self.call("service.promises", name=name, since_ms=since_ms, final=final),
        )

    def service_trace(self, name: str, trace: bool = True) -> TracedReplicas:
        """Trace a service's programs from their next start on, or stop that."""
        return cast("TracedReplicas", self.call("service.trace", name=name, trace=trace))

    def traces(self, services: Sequence[str] = ()) -> TracePaths:
        """Flush the services' traces and return their paths."""
        return cast("TracePaths", self.call("traces", services=services))

    def trace_open(self, name: str, containers: bool = False) -> OpenedTrace:
        """Trace a program that conclave does not start."""
        return cast("OpenedTrace", self.call("trace.open", name=name, containers=containers))

    def trace_close(self, name: str) -> Named:
        """Close the ports of `trace.open`."""
        return cast("Named", self.call("trace.close", name=name))

    def trap_set(
        self,
        service: str,
        verb: str,
        fault: TrapFault,
        key: str = "",
        occurrence: int = 1,
        reject_ms: float = 0.0,
        content: str = "",
        unlike: Sequence[str] | None = None,
        changes: bool = False,
        version: int = 0,
        writes: Sequence[tuple[str, str, str]] = (),
    ) -> TrappedReplicas:
        """Hold one request or watch event of a traced service until `trap.release`, for a minute at
        most."""
        return cast(
            "TrappedReplicas",
            self.call(
                "trap.set",
                service=service,
                verb=verb,
                fault=fault,
                key=key,
                occurrence=occurrence,
                reject_ms=reject_ms,
                content=content,
                unlike=unlike,
                changes=changes,
                version=version,
                writes=writes,
            ),
        )

    def trap_release(self) -> Released:
        """Release the call that the trap is holding."""
        return cast("Released", self.call("trap.release"))

    def trap_deliver(self) -> Delivered:
        """Send the request that a released `late` trap has kept."""
        return cast("Delivered", self.call("trap.deliver"))
