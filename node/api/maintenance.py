"""etcdserverpb.Maintenance: status, alarms, checksums, snapshots and leader transfer.

- **Status** is this member's own view and needs no quorum.
- **Alarm** requests go through the log, even to list alarms. Therefore `etcdctl endpoint health`
  fails without a quorum.
- **Snapshot** sends this member's state, with everything that it had applied at the time of the
  request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from conclave import progress
from conclave.node.api.call import Call, Stream, StreamCall
from conclave.node.api.errors import (
    LEADER_TRANSFER_TIMEOUT,
    NO_LEADER,
    SNAPSHOT_LOST,
    SNAPSHOT_STALLED,
    UNKNOWN_ACTION,
    UNKNOWN_ALARM,
    error_of,
)
from conclave.node.api.identity import authenticate_or_fail
from conclave.node.api.member import Member, Outcome
from conclave.node.api.steps import REST_SECONDS, run_in_steps
from conclave.node.machine.downgrade import parse_target
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.machine.errors import NoDowngrade, Refusal, Timeout
from conclave.node.metrics.status import ALARMS, MemberStatus
from conclave.node.proto import rpc
from conclave.node.release import SNAPSHOT_VERSION
from conclave.node.storage.backup import Backup

BLOB_BYTES = 32 << 10
BLOBS_PER_STEP = 8
PROGRESS_SECONDS = 0.05
CHECK_SECONDS = 0.1
STALL_SECONDS_MAX = 30.0
SPOOLED_STALL_SECONDS_MAX = 600.0
"""How long a client may read nothing of a snapshot: while the stream keeps old versions in the
database, and while it has only a temporary file."""


class Maintenance:
    """Status, Alarm, Defragment, Downgrade, Hash, HashKV, MoveLeader, Snapshot."""

    def __init__(self, member: Member) -> None:
        self._member = member

    def status(self, call: Call, message: bytes) -> None:
        """Answer the state of this member and the leader that it knows."""
        rpc.StatusRequest.FromString(message)
        status = self._member.status()
        target = self._member.machine.downgrade.target
        call.respond(
            rpc.StatusResponse(
                version=self._member.identity.version,
                dbSize=status.db_size,
                leader=status.leader,
                raftIndex=status.commit,
                raftTerm=status.term,
                raftAppliedIndex=status.applied,
                errors=_errors(status),
                dbSizeInUse=status.db_size_in_use,
                isLearner=status.is_learner,
                storageVersion=self._cluster_version(),
                dbSizeQuota=self._member.limits.quota_bytes,
                downgradeInfo=rpc.DowngradeInfo(enabled=bool(target), targetVersion=target),
            )
        )

    def alarm(self, call: Call, message: bytes) -> None:
        """List, raise or disarm alarms."""
        request = rpc.AlarmRequest.FromString(message)
        if request.action != rpc.AlarmRequest.GET:
            refusal = self._member.machine.auth.check_admin(call.credential)
            if refusal is not None:
                call.refuse(refusal)
                return
        if request.action == rpc.AlarmRequest.ACTIVATE and request.alarm not in (0, *ALARMS):
            call.fail(UNKNOWN_ALARM)  # etcd panics here
            return
        self._member.propose(RequestKind.ALARM, message, call.done, call)

    def defragment(self, call: Call, message: bytes) -> None:
        """Reclaim the disk space of deleted records on this member."""
        rpc.DefragmentRequest.FromString(message)

        def done(refusal: Refusal | None) -> None:
            if refusal is None:
                call.reply(b"")  # no header, as in etcd
            else:
                call.refuse(refusal)

        self._member.defragment(done)

    def downgrade(self, call: Call, message: bytes) -> None:
        """Validate, enable or cancel a downgrade. The answer contains the cluster's version before
        the change, because etcd changes it a few seconds later."""
        request = rpc.DowngradeRequest.FromString(message)
        match request.action:
            case rpc.DowngradeRequest.VALIDATE:
                self._validate_downgrade(
                    call, request.version, lambda _: _answer_version(call, self._cluster_version())
                )
            case rpc.DowngradeRequest.ENABLE:
                self._validate_downgrade(
                    call, request.version, lambda target: self._propose_downgrade(call, target)
                )
            case rpc.DowngradeRequest.CANCEL:
                self._propose_downgrade(call, "")
            case _:
                call.fail(UNKNOWN_ACTION)

    def _validate_downgrade(self, call: Call, text: str, callback: Callable[[str], None]) -> None:
        target = parse_target(text)
        if isinstance(target, Refusal):
            call.refuse(target)
            return

        def on_read_index(read_error: Refusal | None) -> None:
            version = self._cluster_version()
            refusal = read_error or self._member.machine.downgrade.check(target, version)
            if refusal is None:
                callback(target)
            else:
                call.refuse(refusal)

        self._member.read(on_read_index)

    def _propose_downgrade(self, call: Call, target: str) -> None:
        """Enable a downgrade through the log; "" cancels it. Cancelling without a downgrade
        succeeds, as in etcd since 3.6."""
        action = rpc.DowngradeRequest.ENABLE if target else rpc.DowngradeRequest.CANCEL
        request = rpc.DowngradeRequest(action=action, version=target)
        version = self._cluster_version()

        def done(outcome: Outcome) -> None:
            if isinstance(outcome, Refusal) and not isinstance(outcome, NoDowngrade):
                call.refuse(outcome)
            else:
                _answer_version(call, version)

        self._member.propose(RequestKind.DOWNGRADE, request.SerializeToString(), done, call)

    def _cluster_version(self) -> str:
        return self._member.machine.downgrade.cluster_version(self._member.identity.version)

    def move_leader(self, call: Call, message: bytes) -> None:
        """Transfer leadership to another member. Only the leader can. It answers when the transfer
        is complete."""
        request = rpc.MoveLeaderRequest.FromString(message)

        def done(refusal: Refusal | None) -> None:
            if refusal is None:
                call.reply(b"")  # etcd sends no header here
            elif isinstance(refusal, Timeout):
                call.fail(LEADER_TRANSFER_TIMEOUT)
            else:
                call.refuse(refusal)

        self._member.transfer_leader(request.targetID, done)

    def hash_kv(self, call: Call, message: bytes) -> None:
        """Answer a checksum of the keys at a revision. Members that answer with the same compact
        revision have the same; etcd computes another one.

        As in etcd, the header has the revision at the start, although writes go on meanwhile.
        """
        request = rpc.HashKVRequest.FromString(message)
        machine = self._member.machine
        current = machine.revision
        revision = request.revision or current
        begun = machine.compaction_hashes.at(request.revision) or machine.keyspace_hash(revision)
        if isinstance(begun, Refusal):
            call.refuse(begun)
            return

        def done() -> None:
            response = rpc.HashKVResponse(
                hash=begun.value, compact_revision=begun.compact_revision, hash_revision=revision
            )
            call.respond(response, current)

        self._run_in_steps(call, begun.step, done)

    def hash(self, call: Call, message: bytes) -> None:
        """Answer a checksum of all records of this member. Only its changes are meaningful."""
        rpc.HashRequest.FromString(message)
        begun = None if self._member.scans_wait else self._member.machine.state_hash()
        if begun is None:  # not possible while many records are being removed
            call.connection.later(
                REST_SECONDS, lambda: None if call.over else self.hash(call, message)
            )
            return

        current = self._member.machine.revision
        self._run_in_steps(
            call, begun.step, lambda: call.respond(rpc.HashResponse(hash=begun.crc), current)
        )

    def _run_in_steps(self, call: Call, step: Callable[[], bool], done: Callable[[], None]) -> None:
        run_in_steps(
            call.connection,
            self._member.now,
            lambda: not call.awaited,
            lambda _: step(),
            done,
            urgent=True,
        )


class SnapshotStream(Stream):
    """One snapshot: waits until the state is on disk, converts it, and sends it.

    The first bytes of the file are known last. Until then, a client that asks for progress gets
    responses without a blob. Other clients get none, because etcd sends none.
    """

    ends_with_leader = False
    """As in etcd. A backup is most valuable when the cluster has lost quorum."""

    def __init__(self, member: Member, call: StreamCall) -> None:
        self._member = member
        self._call = call
        self._index = -1
        self._backup: Backup | None = None
        self._blob = b""
        """The beginning of the next blob. As in etcd, only the file's last blob is short."""
        self._ready = False
        self._paused = False
        self._stalled_s = 0.0
        self._progress_at = member.now()

    def received(self, message: bytes) -> None:
        rpc.SnapshotRequest.FromString(message)
        if self._index >= 0:
            return
        self._index = self._member.applied
        if self._member.machine.auth.enabled:
            authenticate_or_fail(self._call, self._on_authenticated)
        else:
            self._open()

    def pause(self) -> None:
        """The client does not read: continue to convert, but send nothing."""
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        self._stalled_s = 0.0
        if self._ready:
            self._schedule(self._send)

    def closed(self) -> None:
        if self._backup is not None:
            self._backup.close()

    def _on_authenticated(self, credential: Credential | None) -> None:
        """Only root may read a snapshot: it contains all keys and the password hashes."""
        refusal = self._member.machine.auth.check_admin(credential)
        if refusal is None:
            self._open()
        else:
            self._call.refuse(refusal)

    def _schedule(self, step: Callable[[], None]) -> None:
        self._call.connection.schedule(lambda: None if self._call.over else step())

    def _later(self, seconds: float, step: Callable[[], None]) -> None:
        self._call.connection.later(seconds, lambda: None if self._call.over else step())

    def _open(self) -> None:
        backup = None if self._member.scans_wait else self._member.open_backup(self._index)
        if isinstance(backup, Refusal):
            self._call.fail(error_of(backup))
        elif backup is None:
            if self._member.scans_wait:  # a purge runs, and has its own time limit
                self._send_progress(0)
            self._later(REST_SECONDS, self._open)
        else:
            self._backup = backup
            self._check(backup)
            self._convert(backup)

    def _check(self, backup: Backup) -> None:
        """Limit the disk space of a client that does not read. The checks are counted instead of
        the time, so that a pause of this process is not taken for a stall."""
        backup.check_room()
        self._stalled_s += CHECK_SECONDS if self._paused else 0.0
        limit_s = STALL_SECONDS_MAX if backup.holds_state else SPOOLED_STALL_SECONDS_MAX
        if self._stalled_s > limit_s:
            self._call.fail(SNAPSHOT_STALLED)
        else:
            self._later(CHECK_SECONDS, lambda: self._check(backup))

    def _convert(self, backup: Backup) -> None:
        self._ready = False
        run_in_steps(
            self._call.connection,
            self._member.now,
            lambda: self._call.over,
            backup.work,
            self._on_converted,
            urgent=True,
            before_pause=lambda: self._send_progress(backup.converted_bytes),
        )

    def _send_progress(self, converted_bytes: int) -> None:
        now = self._member.now()
        is_due = now >= self._progress_at + PROGRESS_SECONDS and not self._paused
        if is_due and progress.GRPC_METADATA in self._call.metadata:
            self._respond(converted_bytes, b"")

    def _on_converted(self) -> None:
        self._ready = True
        self._schedule(self._send)

    def _send(self) -> None:
        backup = self._backup
        for _ in range(BLOBS_PER_STEP):
            if backup is None or not self._ready or self._paused or self._call.over:
                return  # the conversion or resume() continues
            if not backup.remaining:
                self._respond(0, backup.digest)
                self._call.finish()
                return
            piece = backup.read(BLOB_BYTES - len(self._blob))
            if backup.is_lost:
                self._call.fail(SNAPSHOT_LOST)
                return
            if not piece:
                self._convert(backup)
                return
            self._blob += piece
            if len(self._blob) == BLOB_BYTES or not backup.remaining:
                blob, self._blob = self._blob, b""
                self._respond(backup.remaining, blob)
        self._schedule(self._send)

    def _respond(self, remaining: int, blob: bytes) -> None:
        self._progress_at = self._member.now()
        response = rpc.SnapshotResponse(
            remaining_bytes=remaining, blob=blob, version=SNAPSHOT_VERSION
        )
        self._call.send(response.SerializeToString())


def _answer_version(call: Call, cluster_version: str) -> None:
    """Answer a Downgrade with major.minor."""
    call.respond(rpc.DowngradeResponse(version=cluster_version.rpartition(".")[0]))


def _errors(status: MemberStatus) -> Iterator[str]:
    if not status.leader:
        yield NO_LEADER.text
    for alarm in status.alarms:
        yield f"memberID:{alarm.member_id} alarm:{alarm.name}"
    if status.corrupt_reason:
        yield f"quarantined: {status.corrupt_reason}"
