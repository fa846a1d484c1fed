"""The Python API: a cluster as a context manager, with handles for its nodes.

    from conclave import Cluster

    with Cluster.up(3, ephemeral=True) as c:
        c.leader.kill()
        c.wait_leader(timeout=2)
        with c["n2"].paused():
            c.expect_no_leader()

All methods block. Durations are seconds, or text such as "50ms". Roles are resolved at the moment
of the call: `c.leader` is the current leader. Every wait has a timeout. Its `WaitTimeout` carries
the status and the last log lines, and a failed test prints them. `tools.api.async_cluster` is the
same API for asyncio; load and drills are in `tools.drill`.
"""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.launch import launch
from conclave.cluster.client.stored import usual_size
from conclave.cluster.entry.operations import Operations, flush_changes_into
from conclave.cluster.entry.rights import try_backups
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.methods.data import (
    CheckSnapshot,
    ListSnapshots,
    ReadKeys,
    RestoreKeys,
    RestoreSnapshot,
    SaveSnapshot,
    VerifySnapshots,
    key_params,
)
from conclave.cluster.methods.method import parse_params
from conclave.cluster.model.backup import (
    LATEST,
    Period,
    RestoredSnapshot,
    SavedSnapshot,
    SnapshotList,
    SnapshotRow,
    SnapshotStatus,
    Verification,
)
from conclave.cluster.model.diagnosis import DiagnosisDocument
from conclave.cluster.model.document import (
    Alarm,
    Event,
    FaultDocument,
    HealthDocument,
    LeaderDocument,
    PartitionShape,
    ProfileName,
    Reign,
    StatusDocument,
    TlsDocument,
    WrongAnswer,
)
from conclave.cluster.model.errors import BadRequest, NoSuchNode, NotRunning, WaitTimeout
from conclave.cluster.model.external import known_endpoints
from conclave.cluster.model.link_selector import is_link
from conclave.cluster.model.location import is_object_url
from conclave.cluster.model.moment import pinned, with_zone
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.model.recovery import Recovery
from conclave.cluster.model.repair import AutoRepairDocument, RepairDocument
from conclave.cluster.model.restored_keys import RestoredKeys
from conclave.cluster.settings.age_keys import identity_file
from conclave.cluster.settings.backups import absolute_location
from conclave.cluster.settings.engine_defaults import default_config
from conclave.cluster.settings.variables import program_variables
from conclave.tools.api.boundary import hints_on, names_cluster
from conclave.tools.api.diagnostics import with_diagnostics
from conclave.tools.api.events import EventStream
from conclave.tools.api.handle import (
    TIMEOUT_S,
    Duration,
    Fault,
    NodeHandle,
    Nodes,
    await_event,
    fault_of,
    maybe_milliseconds,
    milliseconds,
    seconds,
)
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.kube.control_plane.part import FAKE_NODES, FAKE_NODES_PATTERN
from conclave.tools.own_program import conclave_command

if TYPE_CHECKING:
    from conclave.tools.api.kube import KubeControlPlane
    from conclave.tools.api.kv import KeyValues

LOG_LINES = 100
NUMBERS = count(1)
T = TypeVar("T")


@names_cluster(lambda self: self.client.name)
class Cluster(Nodes):
    """A running cluster. Exiting its `with` block stops the cluster if this object started it."""

    def __init__(self, name: str | None = None) -> None:
        """Connect to a running cluster. The default is $CONCLAVE_CLUSTER, which `conclave run` sets
        for its program.

        Raises:
            NotRunning: the cluster is not running.
        """
        super().__init__(_client_of(name))
        with hints_on(self.client.name):
            self.client.ping()
        self._owned = False

    @classmethod
    def up(
        cls,
        nodes: int | None = None,
        *,
        name: str | None = None,
        ready_timeout: Duration | None = None,
        **settings: Any,
    ) -> Self:
        """Start a cluster, or connect to it if it is running. Returns once a write has committed.

        An ephemeral cluster stops no later than this process, even if the process is killed.
        Its writes survive a crash of all nodes, but not a power failure (`unsafe_no_fsync`).

        Args:
            nodes: by default as many as the cluster has, and 3 for a new one.
            name: by default `default`; an ephemeral cluster gets a unique name.
            ready_timeout: for the whole start; by default 30 s without progress.
            settings: other fields of `ClusterConfig`, such as `ephemeral=True`, or
                `tls=ClusterTls(own=True)` for generated certificates.

        Raises:
            StartFailed, WaitTimeout, Held, PortHeld: as `launch`.
            NotExact: the backups in `seed_path` do not have that state exactly.
        """
        if name is None:
            own = f"python-{os.getpid()}-{next(NUMBERS)}"
            name = own if settings.get("ephemeral") else "default"
        with hints_on(name):
            has_started = _start(name, nodes, ready_timeout, settings)
        cluster = cls(name)
        cluster._owned = has_started
        return cluster

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._owned:
            self.down()

    def down(self, *, wipe: bool = False, allow_data_loss: bool = False) -> None:
        """Stop the cluster. Succeeds if it is already down.

        Raises:
            Conflict: scheduled backups lack writes that `wipe` would delete, and
                `allow_data_loss` is not set.
        """
        with suppress(NotRunning):
            self.client.down(wipe=wipe, allow_data_loss=allow_data_loss)

    # Nodes.

    def __getitem__(self, selector: str) -> NodeHandle:
        """The node that currently matches a name or role.

        Raises:
            NoSuchNode: no node matches, or more than one.
        """
        found = self.select(selector)
        if len(found) != 1:
            raise NoSuchNode(
                f"{selector!r} matches {len(found)} nodes", data={"selector": selector}
            )
        return found[0]

    def __iter__(self) -> Iterator[NodeHandle]:
        return (NodeHandle(self.client, node["name"]) for node in self.status()["nodes"])

    def select(self, selector: str) -> list[NodeHandle]:
        """The nodes that currently match a selector."""
        return [NodeHandle(self.client, name) for name in self.client.resolve(selector)["resolved"]]

    @property
    def leader(self) -> NodeHandle:
        """The current leader.

        Raises:
            NoSuchNode: there is no leader.
        """
        return self["leader"]

    @property
    def followers(self) -> list[NodeHandle]:
        """The running voters other than the leader."""
        return self.select("followers")

    def service(
        self,
        name: str,
        run: str | Sequence[str] = (),
        *,
        container: str = "",
        ready: str | None = None,
        probe: str | Mapping[str, str] | None = None,
        every: Duration = 0.1,
        timeout: Duration = 1.0,
        ready_timeout: Duration = 10.0,
        port: int = 0,
        directory: str | os.PathLike[str] = ".",
        env: Mapping[str, str] | None = None,
        depends_on: Sequence[str] = (),
        trace: bool = False,
        **keys: Any,
    ) -> ServiceHandle:
        """Start a program alongside the nodes, or attach a container. Returns once it is ready.

        Args:
            run: a shell command, or a list of arguments. `{port}` expands to the service's port,
                here and in checks.
            container: instead of a command, a running container, such as `shop-1` or
                `podman:shop-1`. `close` leaves it running.
            ready, probe: `http://…`, `tcp://HOST:PORT` or a command. The probe is repeated to
                measure outages. Several are named: `{"read": "http://…", "write": "http://…"}`.
            every, timeout: of the probe.
            env: variables in addition to those of this process and the cluster.
            depends_on: services that are started before it, and stopped after it.
            trace: record its requests, for `ServiceHandle.trace` and `conclave trace`.
            keys: the other keys of a service in drill files: `replicas`, `group`, `ports`,
                `deployment`, `files`, `unmounted`, `restart`, `leads`, `writes`, `fresh` and
                `budget`. A check may be a string.

        Raises:
            BadRequest, StartFailed, WaitTimeout: with the reason and the end of the log.
        """
        # Imported here: most programs start no services.
        from conclave.tools.settings.service_declaration import declare

        keys |= {"run": run, "container": container, "port": port, "env": dict(env or {})}
        keys |= {"directory": os.fspath(directory), "depends_on": depends_on, "trace": trace}
        keys |= {"ready": ready, "ready_timeout": ready_timeout}
        keys |= {"probe": probe, "every": every, "probe_timeout": timeout}
        settings = declare(name, keys, lambda duration: 1e3 * seconds(duration))
        handle = ServiceHandle(self.client, name, since_ms=time.time() * 1e3)
        self.client.add_service(settings)
        return handle

    def kube(
        self,
        *,
        fake_nodes: int = 3,
        node_timeout: Duration | None = None,
        bin_folder: str | None = None,
        flags: Sequence[str] = (),
        trace: bool = False,
    ) -> KubeControlPlane[Self]:
        """Start a Kubernetes control plane on the cluster. Returns once its API server is ready.

        Args:
            fake_nodes: number of nodes that simulate running pods.
            node_timeout: pods of a lost node are replaced after this time.
            bin_folder: directory of kube-apiserver; the default is that of `conclave kube up`.
            flags: for kube-apiserver.
            trace: record the requests of kube-apiserver, for `conclave trace apiserver`.

        Raises:
            StartFailed: with the reason, such as a missing program.
        """
        from conclave.tools.api.kube import KubeControlPlane, start_parts  # few programs need them

        parts = start_parts(
            self.client,
            fake_nodes=fake_nodes,
            node_timeout_ms=maybe_milliseconds(node_timeout),
            bin_folder=bin_folder,
            flags=flags,
            trace=trace,
        )
        return KubeControlPlane(self, parts, fake_nodes)

    # Endpoints, status and logs.

    @property
    def endpoints(self) -> list[str]:
        """The client endpoint of each node: host:port, or https://host:port with TLS."""
        return known_endpoints(self.status())

    @property
    def tls(self) -> TlsDocument | None:
        """The certificate files for clients, or None if TLS is disabled."""
        return self.status()["tls"]

    def env(self) -> dict[str, str]:
        """Environment variables for etcd's tools and for programs that use this cluster."""
        return program_variables(self.status())

    def status(self) -> StatusDocument:
        """The status document."""
        return self.client.status()

    def health(
        self, *, heartbeat_max: Duration | None = None, strict: bool = False
    ) -> HealthDocument:
        """The cluster's health: `state` is healthy, degraded or unavailable, with `reasons`.
        It is degraded if heartbeats take longer than `heartbeat_max`, or go unanswered.
        With `strict`, it is also degraded if it has `warnings`."""
        return self.client.health(heartbeat_max_ms=_limit_ms(heartbeat_max), strict=strict)

    def diagnose(
        self,
        *,
        for_: Duration | None = None,
        since: Duration | None = None,
        report: str | os.PathLike[str] | None = None,
    ) -> DiagnosisDocument:
        """Why the cluster is slow or unwell, as `conclave diagnose`. `causes` has the most likely
        one first, and is empty if none is found. `verdict` is then `clear`, or `incomplete` if a
        part of the cluster was not seen. `headline` names those `gaps`.

        It observes the members `for_` 1 s to 5 min, by default 10 s. With `since`, it instead
        explains the `incidents` of that past time. `report` is the path of an HTML page to write.

        Raises:
            BadRequest: a duration is out of range, both are given, or `report` cannot be written.
            Conflict: `report` exists, and is not an earlier report.
        """
        from conclave.tools.diagnosis.file import check_report, write_report  # few programs need it

        if report is not None:
            check_report(Path(report))
        document = self.client.diagnose(
            for_ms=maybe_milliseconds(for_), since_ms=maybe_milliseconds(since)
        )
        if report is not None:
            write_report(Path(report), document)
        return document

    def events(self, since: int = 0) -> list[Event]:
        """The events with a sequence number greater than `since`."""
        return list(self.client.events(since=since))

    def follow_events(
        self, since: int | None = None, *, timeout: Duration | None = TIMEOUT_S
    ) -> EventStream:
        """Iterate over the events from this call on, or over those after the `seq` in `since`,
        until the supervisor exits.

        Args:
            since: 0 = begin with the oldest event that `events` returns.
            timeout: for each event; None = no limit. The iteration can go on after a `WaitTimeout`.

        Raises:
            Conflict: the supervisor does not have the events after `since`. It keeps the last
                10,000 of its own run.
        """
        return EventStream(self.client, since, None if timeout is None else seconds(timeout))

    def leadership(self) -> LeaderDocument:
        """The leader's name, term, endpoint and time of election, after a majority has confirmed
        it.

        Raises:
            Degraded: there is no leader.
        """
        return self.client.leader()

    def history(self) -> list[Reign]:
        """The leadership history, oldest first: each leader, its time span, and why it ended."""
        return self.client.history()["reigns"]

    def metrics(self) -> str:
        """Metrics of the supervisor and all nodes, in Prometheus text format."""
        return self.client.metrics()

    def logs(self, nodes: str = "all", *, lines: int = LOG_LINES) -> dict[str, list[str]]:
        """The last lines of each node's log."""
        paths = self.client.logs([nodes])["paths"]
        return {name: last_lines(Path(path), lines) for name, path in paths.items()}

    # Faults, besides those of `Nodes`.

    def partition(
        self,
        groups: str | Sequence[str | Sequence[str]] = (),
        *,
        shape: PartitionShape | None = None,
        one_way: bool = False,
        for_: Duration | None = None,
    ) -> Fault:
        """Cut all links between groups of nodes.

        Args:
            groups: selectors, such as [["n1"], ["n2", "n3"]], also services and "client". Nodes in
                no group form one more, so that "minority" alone is enough.
            shape: instead of groups. In a ring, each node reaches a majority, and no two nodes the
                same one. With a bridge, two halves reach one node, but not each other.
            one_way: only messages from the first group are lost.
        """
        changed = self.client.partition(
            [[group] if isinstance(group, str) else group for group in _as_list(groups)],
            shape=shape,
            one_way=one_way,
            for_ms=maybe_milliseconds(for_),
        )
        return fault_of(self.client, changed)

    def link(
        self,
        ways: str | Sequence[str],
        *,
        profile: ProfileName | None = None,
        blocked: bool = False,
        delay: Duration = 0.0,
        jitter: Duration = 0.0,
        loss: float = 0.0,
        duplicate: float = 0.0,
        reorder: float = 0.0,
        corrupt: float = 0.0,
        rate_bytes: int = 0,
        count: int = 0,
        answer: WrongAnswer | None = None,
        for_: Duration | None = None,
    ) -> Fault:
        """Inject faults into links: `n1:n2` (one direction), `n1-n2` (both), `leader-followers`,
        `all`, or the links of a service (`lockd-n2`) or of all clients (`client-n2`).

        Clients lose no data. It arrives late, because TCP sends it again.

        Args:
            profile: a typical network, such as "wan". Other arguments replace its values.
            loss, duplicate, reorder, corrupt: fractions of the messages, 0.05 for one in twenty.
            rate_bytes: limit per second; 0 = no limit.
            count: messages after which the fault has no more effect; 0 = no limit.
            answer: the error with which a client's writes fail. With "lost", they still commit.
        """
        changed = self.client.link(
            _as_list(ways),
            answer=answer,
            for_ms=maybe_milliseconds(for_),
            profile=profile,
            blocked=blocked,
            delay_ms=1e3 * seconds(delay),
            jitter_ms=1e3 * seconds(jitter),
            loss=loss,
            duplicate=duplicate,
            reorder=reorder,
            corrupt=corrupt,
            rate_bytes=rate_bytes,
            count=count,
        )
        return fault_of(self.client, changed)

    def heal(self, *faults: Fault | str) -> Self:
        """Remove the given faults, or those of a link or node. Without arguments, remove all faults
        and resume paused nodes."""
        if not faults:
            self.client.heal()
        for fault in faults:
            if isinstance(fault, Fault):
                fault.heal()
            elif is_link(fault):
                self.client.heal(ways=[fault])
            else:
                self.client.heal(nodes=[fault])
        return self

    def faults(self) -> list[FaultDocument]:
        """The active faults."""
        return self.client.faults()["faults"]

    # The cluster as a whole.

    def rolling_restart(self, *, force: bool = False) -> Self:
        """Restart the nodes one at a time, waiting for each to catch up.

        Raises:
            Degraded: the cluster would lose quorum, and `force` is not set.
        """
        return self.restart("all", rolling=True, force=force)

    def add(self, *, learner: bool = False, timeout: Duration | None = None) -> NodeHandle:
        """Add a node as a voter, or as a learner with `learner`. Returns once it has caught up."""
        added = self.client.add(learner=learner, timeout_ms=maybe_milliseconds(timeout))
        return NodeHandle(self.client, added["node"])

    def log_in_supervisor(self, user: str, password: str) -> Self:
        """Set the etcd user for membership changes, `transfer` and maintenance, until the cluster
        stops. Only the engine `etcd` with authentication needs one. On a connected cluster, it
        applies only to the calls of this object."""
        self.client.authenticate(user, password)
        return self

    def transfer(self, to: str | None = None, *, timeout: Duration = 5.0) -> Self:
        """Transfer leadership, by default to the most up-to-date follower."""
        self.client.transfer(to, timeout_ms=milliseconds(timeout))
        return self

    def save(self, name: str) -> Self:
        """Save the cluster's state under a name, for `restore`."""
        self.client.save(name)
        return self

    def restore(
        self, name: str, *, keep_revisions: bool = False, disable_auth: bool = False
    ) -> Self:
        """Restore a saved state: keys, leases and users. Later writes are rolled back.

        The revision jumps ahead and the history counts as compacted, so watchers list again.

        Args:
            keep_revisions: keep the history. The revisions after the save are then used again.
            disable_auth: accept that this turns off the authentication of a lasting cluster.
        """
        self.client.restore(name, keep_revisions=keep_revisions, disable_auth=disable_auth)
        return self

    def save_snapshot(
        self,
        path: str | os.PathLike[str],
        *,
        compress: bool = False,
        source: str | os.PathLike[str] | None = None,
        at: str | None = None,
        revision: int | None = None,
        history: str | None = None,
        identity: str | os.PathLike[str] | None = None,
    ) -> SavedSnapshot:
        """Save a backup in etcd's format, as `conclave snapshot save`.

        Returns its `revision`, `keys`, `sha256` and `warnings`. A previous file that it does not
        supersede is kept under another name. With `compress`, the file has gzip's format.
        `path` may be a URL such as `s3://BUCKET/NAME`, for which this process has the credentials.

        With `source`, `at`, `revision` or `history`, it has a state from the scheduled backups,
        which they name as for `restore_snapshot`.

        Raises:
            Degraded: there is no quorum. The file is written, and `data` has the result.
        """
        given = {
            "path": _location(path),
            "compress": compress,
            "source": _backup(source) if source else None,
            **_state(at, revision, history, identity),
        }
        params = parse_params("snapshot.save", given, SaveSnapshot)
        return Operations(self.client).save_snapshot(params)

    def snapshots(self, directory: str | os.PathLike[str] | None = None) -> list[SnapshotRow]:
        """The scheduled backups, as `conclave snapshot ls`. The newest is last."""
        return self._listed(directory)["snapshots"]

    def backup_periods(self, directory: str | os.PathLike[str] | None = None) -> list[Period]:
        """The periods of which each revision can be restored, as `conclave snapshot ls`."""
        return self._listed(directory)["periods"]

    def _listed(self, directory: str | os.PathLike[str] | None) -> SnapshotList:
        params = parse_params("snapshot.list", {"directory": _directory(directory)}, ListSnapshots)
        return Operations(self.client).list_snapshots(params)

    def verify_snapshots(
        self,
        directory: str | os.PathLike[str] | None = None,
        *,
        identity: str | os.PathLike[str] | None = None,
    ) -> Verification:
        """Prove that the scheduled backups can be restored, as `conclave snapshot verify`.

        Raises:
            PartlyDone: a file is damaged or missing. `data` has the result, with its `problems`.
        """
        given = {"directory": _directory(directory), "identity": _identity(identity)}
        params = parse_params("snapshot.verify", given, VerifySnapshots)
        return Operations(self.client).verify_snapshots(params)

    def snapshot_status(
        self,
        path: str | os.PathLike[str],
        *,
        at: str | None = None,
        revision: int | None = None,
        history: str | None = None,
        identity: str | os.PathLike[str] | None = None,
    ) -> SnapshotStatus:
        """Check a backup, as `conclave snapshot status`. Returns its `revision` and `keys`.

        The arguments are as for `restore_snapshot`.

        Raises:
            BadRequest: it is damaged, or not a snapshot.
        """
        given = {"path": _backup(path), **_state(at, revision, history, identity)}
        params = parse_params("snapshot.status", given, CheckSnapshot)
        return Operations(self.client).check_snapshot(params)

    def restore_snapshot(
        self,
        path: str | os.PathLike[str],
        *,
        at: str | None = None,
        revision: int | None = None,
        history: str | None = None,
        identity: str | os.PathLike[str] | None = None,
        bump_revision: bool | int = True,
        keep_revisions: bool = False,
        skip_hash_check: bool = False,
        disable_auth: bool = False,
        dry_run: bool = False,
    ) -> RestoredSnapshot:
        """Replace all data with a backup, as `conclave snapshot restore --yes`.

        Returns the `warnings`, and in `set_aside` the directory with the old data. To get that data
        back, restore this directory. `path` is a snapshot, or a directory or an S3 URL with
        scheduled backups. `"latest"` is the cluster's own, unless a file has that name.

        Args:
            at: the state at this time, such as `"10m"` for ten minutes ago, instead of the newest.
            revision: the state at this revision.
            history: the ID of one history in the backups, as `backup_periods` has it.
            identity: the file or the pipe with the private key, for encrypted backups.
            bump_revision: the revision jumps ahead by at least this number, so that watchers list
                again. `True` passes every revision that clients may have seen.
            keep_revisions: keep the snapshot's revisions and history instead.
            skip_hash_check: accept a file without a checksum.
            disable_auth: accept a backup that turns authentication off.
            dry_run: only check the backup, and return the warnings.

        Raises:
            NotExact: that state is not known exactly. Call again with the `revision` and the
                `history` of one of `data["candidates"]`.
        """
        given = {
            "path": _backup(path),
            **_state(at, revision, history, identity),
            "bump_revision": bump_revision,
            "keep_revisions": keep_revisions,
            "skip_hash_check": skip_hash_check,
            "disable_auth": disable_auth,
            "dry_run": dry_run,
        }
        params = parse_params("snapshot.restore", given, RestoreSnapshot)
        with Operations(self.client, conclave_command()) as operations:
            return operations.restore_snapshot(params)

    def past_keys(
        self,
        key: str | bytes,
        *,
        prefix: bool = False,
        revision: int | None = None,
        at: str | None = None,
        snapshot: str | os.PathLike[str] | None = None,
        history: str | None = None,
        identity: str | os.PathLike[str] | None = None,
    ) -> dict[bytes, bytes]:
        """Keys and their values as they were, as `conclave kv get --at` and `--from`.

        The arguments are as for `restore_keys`. With `snapshot`, the cluster need not run.
        """
        given = {**key_params(key), "prefix": prefix, **_state(at, revision, history, identity)}
        given["snapshot"] = None if snapshot is None else _backup(snapshot)
        with Operations(self.client) as operations:
            return operations.past_values(parse_params("kv.get", given, ReadKeys))

    def restore_keys(
        self,
        key: str | bytes = "",
        *,
        prefix: bool = False,
        namespace: str | None = None,
        kinds: str | Sequence[str] = (),
        etcd_prefix: str | None = None,
        revision: int | None = None,
        at: str | None = None,
        snapshot: str | os.PathLike[str] | None = None,
        history: str | None = None,
        identity: str | os.PathLike[str] | None = None,
        until: int | None = None,
        delete_extras: bool = False,
        skip_hash_check: bool = False,
        dry_run: bool = False,
    ) -> RestoredKeys:
        """Write keys again as they were, as `conclave kv restore --yes`. Other keys stay.

        Args:
            namespace: a Kubernetes namespace with its objects, by default as they were before its
                deletion began. `key` is then the name of an object.
            kinds: only the objects of these kinds, such as `"Secret"`. Without `namespace`, a
                deleted CustomResourceDefinition returns with its objects and what they own.
            etcd_prefix: the API server's `--etcd-prefix`, if that is not `/registry`.
            revision: as they were at this revision, of the cluster or of `snapshot`.
            at: as they were at this time, such as `"10m"` for ten minutes ago.
            snapshot: as they are in a source of `restore_snapshot`. Without it, the scheduled
                backups are read if the history is compacted.
            history: the ID of one history in `snapshot`, which is then `"latest"` by default.
            identity: the file or the pipe with the private key, for encrypted backups.
            until: keep the keys that have changed after this revision.
            delete_extras: delete the keys that were created since.
            skip_hash_check: accept a `snapshot` without a checksum.
            dry_run: only return what would change.

        Raises:
            NotExact: as for `restore_snapshot`. A candidate's `source` is the `snapshot` to give.
            PartlyDone: some keys were not written. `data` has the fields of the result.
        """
        given = {
            **key_params(key),
            "prefix": prefix,
            "namespace": namespace,
            "kinds": [kinds] if isinstance(kinds, str) else kinds,
            "etcd_prefix": etcd_prefix,
            **_state(at, revision, history, identity),
            "snapshot": None if snapshot is None else _backup(snapshot),
            "until": until,
            "delete_extras": delete_extras,
            "skip_hash_check": skip_hash_check,
            "dry_run": dry_run,
        }
        with Operations(self.client) as operations:
            return operations.restore_keys(parse_params("kv.restore", given, RestoreKeys))

    def reconfigure(self, /, **settings: Any) -> Reconfigured:
        """Restart the nodes one at a time with other settings, as `conclave up --rolling`.

        Args:
            settings: fields of `ClusterConfig`, such as `quota_backend_bytes=8 << 30`.
                `backup_to` may be relative, and a path may be a `Path`.
        """
        for name, value in settings.items():
            if name == "backup_to" and isinstance(value, str | os.PathLike) and value:
                settings[name] = _location(value)
            elif isinstance(value, os.PathLike):
                settings[name] = _absolute(value)
        return self.client.reconfigure(settings)

    def recover(self, *, dry_run: bool = False) -> Recovery:
        """Bring back a cluster that has lost its majority for good, as `conclave recover --yes`.

        Returns the `plan` and the `result`. For a stopped cluster, see also `conclave.recover`.
        """
        return Operations(self.client, conclave_command()).recover(dry_run=dry_run)

    def repair(self, *, dry_run: bool = False) -> RepairDocument:
        """Start, replace or clean up what is broken, as `conclave repair --yes`.

        Returns the steps that were `performed`, the `steps` that remain, and the `health`.
        """
        return self.client.repair(dry_run=dry_run)

    def pause_repairs(self, *, for_: Duration | None = None) -> AutoRepairDocument:
        """Pause `auto_repair` for a time, or until `resume_repairs`."""
        return self.client.repair_pause(for_ms=None if for_ is None else milliseconds(for_))

    def resume_repairs(self) -> AutoRepairDocument:
        """End that pause, and retry the steps that were given up."""
        return self.client.repair_resume()

    def reset(self) -> Self:
        """Remove all faults, start all nodes and delete all keys. Only the history remains."""
        self.heal().start().wait_leader()
        if any(each["name"] == FAKE_NODES for each in self.status()["services"]):
            with suppress(NoSuchNode):  # a service of the user has this name
                self.start(FAKE_NODES_PATTERN)
        return self.clear().wait_converged()

    # Waiting.

    def wait(
        self,
        condition: str,
        timeout: Duration = TIMEOUT_S,
        *,
        for_: Duration = 0.0,
        heartbeat_max: Duration | None = None,
    ) -> Self:
        """Wait until a condition, such as `healthy` or `term>7`, has held for `for_`. `healthy`
        takes `heartbeat_max`, as `health` does."""
        with with_diagnostics(self.client):
            timeout_ms, for_ms = milliseconds(timeout), milliseconds(for_)
            self.client.wait(
                condition,
                timeout_ms=timeout_ms,
                for_ms=for_ms,
                heartbeat_max_ms=_limit_ms(heartbeat_max),
            )
        return self

    def wait_for(
        self, true: Callable[[StatusDocument], bool], timeout: Duration = TIMEOUT_S
    ) -> StatusDocument:
        """Wait until a predicate on the status is true. It is checked after each event, and every
        25 ms."""
        return self._wait_until("predicate", true, timeout)

    def _wait_until(
        self, what: str, true: Callable[[StatusDocument], bool], timeout: Duration
    ) -> StatusDocument:
        deadline = time.monotonic() + seconds(timeout)
        client = self.client.within(seconds(timeout))
        with with_diagnostics(self.client):
            while not true(status := client.status()):
                if time.monotonic() > deadline:
                    raise WaitTimeout(
                        f"{what}: timed out after {milliseconds(timeout)} ms",
                        data={"condition": what, "status": status},
                    )
                await_event(client)
        return status

    def wait_leader(
        self, timeout: Duration = TIMEOUT_S, *, other_than: NodeHandle | str | None = None
    ) -> NodeHandle:
        """Wait until a leader has committed a write.

        Args:
            other_than: the previous leader. A leader that is cut off considers itself leader for a
                while.
        """
        old = other_than.name if isinstance(other_than, NodeHandle) else other_than
        status = self._wait_until(
            f"a leader other than {old}" if old else "a leader",
            lambda status: status["state"] == "READY" and status["leader"] not in (None, old),
            timeout,
        )
        return NodeHandle(self.client, str(status["leader"]))

    def expect_no_leader(self, for_: Duration = 1.0, timeout: Duration = TIMEOUT_S) -> Self:
        """Wait until there has been no leader for `for_`."""
        return self.wait("no-leader", timeout, for_=for_)

    def cross_check_leader(self, timeout: Duration = TIMEOUT_S) -> NodeHandle:
        """Wait until all running nodes agree on the most recently elected leader."""
        status = self._wait_until(
            "the same leader on every node",
            lambda status: _named_leaders(status) == {status["leader"]} != {None},
            timeout,
        )
        return NodeHandle(self.client, str(status["leader"]))

    def wait_converged(self, timeout: Duration = TIMEOUT_S) -> Self:
        """Wait until every running node has applied all entries committed so far."""
        return self.wait("converged", timeout)

    def wait_applied(self, index: int, timeout: Duration = TIMEOUT_S) -> Self:
        """Wait until every running node has applied the log entry at `index`."""
        self._wait_until(
            f"index {index} on every node",
            lambda status: all(
                (node["applied"] or 0) >= index
                for node in status["nodes"]
                if node["state"] == "running"
            ),
            timeout,
        )
        return self

    # The keys.

    @property
    def kv(self) -> KeyValues:
        """The key-value client, to read, write and watch keys."""
        from conclave.tools.api.kv import KeyValues  # loads the messages of etcd's API

        return KeyValues(self.client)

    def check_consistent(self, timeout: Duration = TIMEOUT_S) -> int:
        """Compare the keys of all running voters at one revision, and return that revision.

        Raises:
            Inconsistent: they differ; data: `revision` and `hashes` (node → checksum).
            WaitTimeout: the voters had no common revision in time.
        """
        from conclave.cluster.client.contents import compare  # loads the messages of etcd's API

        with with_diagnostics(self.client):
            client = self.client.within(seconds(timeout))
            return compare(client.status(), seconds(timeout), client.token()["token"])

    def compact(self, revision: int | None = None, *, timeout: Duration | None = None) -> int:
        """Compact the history up to a revision, by default the latest, and return that revision.
        Watches from an older revision are then rejected."""
        return self.client.compact(revision, timeout_ms=maybe_milliseconds(timeout))["revision"]

    def alarms(self) -> list[Alarm]:
        """The active alarms, each with the `member` that raised it."""
        return self.client.alarm_list()["alarms"]

    def disarm(self, *, force: bool = False) -> Self:
        """Disarm the alarms. Without `force`, a full or corrupt database raises `Conflict`."""
        self.client.alarm_disarm(force=force)
        return self

    def clear(self) -> Self:
        """Delete all keys, leases and alarms. Users and roles are kept, and the revision is not
        reset."""
        from conclave.cluster.client.contents import clear

        clear(self.status(), self.client.token()["token"])
        return self


def _start(
    name: str, nodes: int | None, ready_timeout: Duration | None, settings: dict[str, Any]
) -> bool:
    """Launch a cluster as `Cluster.up`; False = it was running already."""
    if settings.get("ephemeral"):
        settings.setdefault("unsafe_no_fsync", True)
    if isinstance(settings.get("seed_at"), str):
        settings["seed_at"] = pinned(settings["seed_at"])
    if isinstance(key := settings.get("seed_identity"), str | os.PathLike) and key:
        settings["seed_identity"] = _identity(key)
    engine, leader_loss = settings.get("engine", "conclave"), settings.get("leader_loss")
    usual = default_config(name, engine, leader_loss)
    if nodes is None:
        ephemeral = bool(settings.get("ephemeral"))
        nodes = usual_size(name, settings.get("directory", ""), ephemeral=ephemeral)
    config = replace(usual, nodes=nodes, **settings)
    for text in try_backups(config):
        warnings.warn(text, RuntimeWarning, stacklevel=3)
    if source := config.seed_path:
        flush_changes_into(_location(source), times=config.seed_at is not None)
    owner = os.getpid() if config.ephemeral else None
    timeout_s = None if ready_timeout is None else seconds(ready_timeout)
    steps = launch(config, timeout_s=timeout_s, owner=owner, conclave=conclave_command())
    *_, last = steps
    for text in last.get("warnings", ()):
        warnings.warn(text, RuntimeWarning, stacklevel=3)
    return last["phase"] == "ready"


def _backup(path: str | os.PathLike[str]) -> str:
    is_latest = path == LATEST and not os.path.lexists(path)
    return str(path) if is_latest else _location(path)


def _location(path: str | os.PathLike[str]) -> str:
    location = absolute_location(path)
    return location if is_object_url(location) else _absolute(path)


def _identity(path: str | os.PathLike[str] | None) -> str | None:
    return _absolute(identity_file(path)) if path else None


def _directory(path: str | os.PathLike[str] | None) -> str | None:
    return None if path is None else _location(path)


def _state(
    at: str | None,
    revision: int | None,
    history: str | None,
    identity: str | os.PathLike[str] | None,
) -> dict[str, Any]:
    """The parameters that were given. The supervisor may be in another time zone."""
    given = {
        "at": with_zone(at) if isinstance(at, str) else at,
        "revision": revision,
        "history": history,
        "identity": _identity(identity),
    }
    return {name: value for name, value in given.items() if value is not None}


def _absolute(path: str | os.PathLike[str]) -> str:
    """The supervisor has another working directory, and its socket takes only UTF-8."""
    text = os.fspath(path)
    text = text if os.path.isabs(text) else os.path.join(os.getcwd(), text)
    if text != text.encode(errors="replace").decode():
        raise BadRequest(f"the path {text!r} is not valid UTF-8", hint="use another path")
    return text


def _limit_ms(limit: Duration | None) -> float | None:
    """Not rounded, because a heartbeat usually takes less than a millisecond."""
    return None if limit is None else 1e3 * seconds(limit)


def recover(name: str | None = None, *, dry_run: bool = False) -> Recovery:
    """Bring back a running or stopped cluster that has lost its majority for good.

    Returns the `plan` and the `result`. The result is None if the cluster serves without a
    recovery, and with `dry_run`.

    Raises:
        Conflict: other commands bring the quorum back; the hint names them.
        Degraded: no node has readable data.
    """
    client = _client_of(name)
    with hints_on(client.name):
        return Operations(client, conclave_command()).recover(dry_run=dry_run)


def _client_of(name: str | None) -> ClusterClient:
    return ClusterClient(name or os.environ.get("CONCLAVE_CLUSTER") or "default")


def _as_list(given: str | Sequence[T]) -> list[str | T]:
    """One or several values, as a list."""
    return [given] if isinstance(given, str) else list(given)


def _named_leaders(status: StatusDocument) -> set[str | None]:
    return {node["leader"] for node in status["nodes"] if node["state"] == "running"}
