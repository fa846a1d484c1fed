"""A complete member without consensus, for tests of the client port.

Everything that clients see is the product's own: machine, watch hub, proposals, reads, lease clock,
client port. Only Raft is missing. A proposal is committed in the next turn of the event loop.
Attributes inject faults: without a `leader`, nothing is committed or confirmed; a `learner` has no
vote; `hold` stops the turns.

`ServedMember` runs it on an event loop in its own thread, so that tests can use blocking clients
(grpcio, http.client, etcdctl).
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
import time
from collections.abc import Callable, Sequence
from typing import Self, TypeVar

import uvloop
from msgspec.structs import replace

from conclave.node.api.handshake import ServerCertificates
from conclave.node.api.member import OnFresh, OnOutcome, OnRenewed, OnTimeToLive, Sink
from conclave.node.api.server import ClientPort, ListeningSocket
from conclave.node.auth.passwords import COST_MIN, Passwords
from conclave.node.auth.tokens import SimpleTokens, TokenAuthenticator, Tokens
from conclave.node.config import ETCD_VERSION, Limits
from conclave.node.lease.expiry import LeaseExpiry
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind, unpack
from conclave.node.machine.errors import BadLeaderTransferee, NoLeader
from conclave.node.machine.export import Origin
from conclave.node.machine.machine import Machine
from conclave.node.metrics.status import (
    Alarm,
    Durations,
    Identity,
    MemberRecord,
    MemberStatus,
    PeerFigures,
    PeerProgress,
    Role,
)
from conclave.node.proto import rpc
from conclave.node.release import SNAPSHOT_VERSION
from conclave.node.requests.proposals import Proposals, WaitingCall
from conclave.node.requests.reads import Reads
from conclave.node.storage.backup import Backup
from conclave.node.storage.spool import Spool
from conclave.node.watch import WatchHub
from conclave.transport.tcp_socket import bind_shared
from conclave.transport.tls import ServerFiles
from tests.support.memory.view import MemoryView

T = TypeVar("T")

TICK_SECONDS = 0.02
TOKEN_SECONDS = 300.0
OWN_TOKEN = "the-supervisors"


class ApiMember:
    """One member that is its own majority."""

    def __init__(
        self,
        limits: Limits | None = None,
        *,
        timeout_seconds: float = 5.0,
        tokens: Tokens | None = None,
        passwords: Passwords | None = None,
    ) -> None:
        """Begin with an empty store; requests time out after `timeout_seconds`."""
        self.identity = Identity(0xC1, 0xA1, "n1", ETCD_VERSION)
        self.limits = limits or Limits()
        self.leader = self.identity.member_id
        self.is_learner = False
        self.voters = {self.identity.member_id}
        self.learners: set[int] = set()
        self.hold = False
        self.open_spool: Callable[[], Spool] = Spool
        self.backups: list[Backup] = []
        self.alarms: tuple[Alarm, ...] = ()
        self.peers: tuple[PeerFigures, ...] = ()
        self.leaderless_since = 0.0
        self.index = 0
        self.port: ClientPort | None = None
        self.paused: set[int] = set()
        """Watch streams whose clients do not read."""
        self._view = MemoryView()
        self.machine = Machine(self._view, member_id=self.identity.member_id)
        interval_ms = self.limits.watch_progress_notify_interval_ms
        self._hub = WatchHub(
            self.machine,
            self.header,
            progress_notify_ticks=round(interval_ms / 1000 / TICK_SECONDS) or 1,
            fragment_bytes_max=self.limits.message_bytes_max,
        )
        self.tokens = TokenAuthenticator(tokens or SimpleTokens(TOKEN_SECONDS, self.now), OWN_TOKEN)
        self.passwords = passwords or Passwords(COST_MIN)
        self._sinks: dict[int, Sink] = {}
        self._expiry = LeaseExpiry(0.0)
        self._expiry.promote((), 0.0)
        self._proposals = Proposals(
            self.identity.member_id,
            1,
            pending_max=self.limits.pending_proposals_max,
            pending_bytes_max=self.limits.pending_bytes_max,
            request_bytes_max=self.limits.max_request_bytes,
            timeout_seconds=timeout_seconds,
        )
        self._reads = Reads(1, self.limits.pending_reads_max, timeout_seconds)
        self._turn_due = False
        self._jumped = 0.0

    # The Member port.

    @property
    def corrupt(self) -> bool:
        return self.machine.corrupt

    @property
    def scans_wait(self) -> bool:
        return False

    @property
    def has_leader(self) -> bool:
        return bool(self.leader)

    def leaderless_seconds(self) -> float:
        return 0.0 if self.leader else self.now() - self.leaderless_since

    def election_timeout_seconds(self) -> float:
        """Short, so that what waits for elections does not wait long."""
        return 0.05

    def status(self) -> MemberStatus:
        leads = self.leader == self.identity.member_id
        return MemberStatus(
            role=Role.LEADER if leads else Role.FOLLOWER,
            term=2,
            leader=self.leader,
            commit=self.index,
            applied=self.index,
            last_index=self.index,
            is_learner=self.is_learner,
            revision=self.machine.revision,
            compact_revision=self.machine.compact_revision,
            db_size=4096,
            db_size_in_use=2048,
            alarms=self.alarms or tuple(self.machine.alarms()),
            vote=self.identity.member_id,
            progress=(
                PeerProgress(self.identity.member_id, self.index, self.index + 1, "replicate"),
            ),
            proposals_pending=self._proposals.pending,
            reads_failed=self._reads.failed,
            sync_times=Durations((0.001, 0.01), (3, 1, 0), 0.007),
            tally=replace(self.machine.tally),
            auth_revision=self.machine.auth.revision,
            leases_renewed=self._expiry.renewed,
            leases_expired=self._expiry.expired,
            peers=self.peers,
            watch_streams=self._hub.streams,
            watchers=self._hub.watchers,
            watchers_behind=self._hub.watchers_unsynced,
            events_sent=self._hub.events_sent,
        )

    def members(self) -> Sequence[MemberRecord]:
        url = "http://127.0.0.1:2379"
        own = MemberRecord(self.identity.member_id, "n1", ("ipc://n1",), (url,))
        known = {record.id: record for record in (own, *self.machine.members())}
        return [
            replace(known[member], is_learner=member in self.learners)
            for member in sorted(self.voters | self.learners)
        ]

    def change_members(self, kind: RequestKind, member: rpc.Member, done: OnOutcome) -> None:
        """Apply at once, without consensus."""
        self.index += 1
        request = member.SerializeToString()
        applied = self.machine.change_members(self.index, kind, request, self.voters, self.learners)
        self._view.stage(applied.effects)
        if isinstance(applied.outcome, Answer):
            self.voters.discard(member.ID)
            self.learners.discard(member.ID)
            if kind != RequestKind.MEMBER_REMOVE:
                (self.learners if member.isLearner else self.voters).add(member.ID)
        done(applied.outcome)

    def now(self) -> float:
        """The event loop's clock, and how far it was made to jump."""
        return asyncio.get_running_loop().time() + self._jumped

    def beat(self) -> None:
        """No effect: there are no heartbeats."""

    def jump(self, seconds: float) -> None:
        self._jumped += seconds

    def header(self, revision: int) -> bytes:
        identity = self.identity
        header = rpc.ResponseHeader(
            cluster_id=identity.cluster_id,
            member_id=identity.member_id,
            revision=revision,
            raft_term=2,
        )
        return rpc.PutResponse(header=header).SerializeToString()

    def propose(
        self,
        kind: RequestKind,
        request: bytes,
        done: OnOutcome,
        caller: WaitingCall | None = None,
        cost: int | None = None,
    ) -> None:
        self._proposals.add(kind, request, done, self.now(), caller)
        self.wake()

    def read(self, done: OnFresh) -> None:
        self._reads.add(done, self.now())
        self.wake()

    def keep_alive(self, lease_id: int, done: OnRenewed) -> None:
        done((self._expiry.renew(lease_id, self.now()) or 0) if self.leader else NoLeader())

    def time_to_live(self, lease_id: int, done: OnTimeToLive) -> None:
        done(self._expiry.remaining(lease_id, self.now()) if self.leader else NoLeader())

    def transfer_leader(self, member_id: int, done: OnFresh) -> None:
        """Refused: there is no other member."""
        done(BadLeaderTransferee())

    def defragment(self, done: OnFresh) -> None:
        """No effect."""
        done(None)

    @property
    def applied(self) -> int:
        return self.index

    def open_backup(self, index: int) -> Backup:
        """Nothing is written meanwhile: tests do one thing at a time."""
        voters, learners = sorted(self.voters), sorted(self.learners)
        origin = Origin(self.index, 2, voters, learners, SNAPSHOT_VERSION)
        self.backups.append(Backup(self._view, origin, self.open_spool(), lambda: None))
        return self.backups[-1]

    def open_watch(self, sink: Sink) -> int:
        stream_id = self._hub.open_stream()
        self._sinks[stream_id] = sink
        return stream_id

    def watch_request(self, stream_id: int, request: rpc.WatchRequest) -> None:
        self._hub.handle(stream_id, request)
        self.wake()

    def reject_watch(self, stream_id: int, reason: str) -> None:
        self._hub.reject(stream_id, reason)
        self.wake()

    def pause_watch(self, stream_id: int) -> None:
        self.paused.add(stream_id)
        self._hub.pause(stream_id)

    def resume_watch(self, stream_id: int) -> None:
        self.paused.discard(stream_id)
        self._hub.resume(stream_id)
        self.wake()

    def close_watch(self, stream_id: int) -> None:
        self.paused.discard(stream_id)
        self._hub.close_stream(stream_id)
        del self._sinks[stream_id]

    # What the loop does.

    @property
    def open_watches(self) -> int:
        return len(self._sinks)

    def lose_leader(self) -> None:
        self.leader = 0
        self.leaderless_since = self.now()

    def wake(self) -> None:
        if not self._turn_due:
            self._turn_due = True
            asyncio.get_running_loop().call_soon(self._turn)

    def tick(self) -> None:
        now = self.now()
        self._proposals.expire(now)
        self._reads.expire(now)
        self._hub.tick()
        for lease_id in self._expiry.due(now, 100):
            request = rpc.LeaseRevokeRequest(ID=lease_id).SerializeToString()
            self.propose(RequestKind.LEASE_REVOKE, request, lambda _: None)
        self.wake()
        asyncio.get_running_loop().call_later(TICK_SECONDS, self.tick)

    def _turn(self) -> None:
        self._turn_due = False
        if not self.hold and self.leader:
            for proposal in self._proposals.take(1 << 30):
                self._apply(proposal.envelope)
            if self._reads.wants_round(self.now()):
                self._reads.confirmed(self._reads.start(self.now()), self.index)
                self._reads.release(self.index)
            self._view.stage(self.machine.compaction_slice(1000))
        if self._hub.catch_up(1000):
            self.wake()
        for stream_id, response in self._hub.take_output():
            if sink := self._sinks.get(stream_id):  # an earlier response may have closed it
                sink(response)
        if self.port is not None:
            self.port.flush()

    def _apply(self, data: bytes) -> None:
        envelope = unpack(data)
        self.index += 1
        applied = self.machine.apply(
            self.index, envelope.kind, envelope.request, envelope.credential
        )
        self.tokens.kind.note(applied.tokens)
        self._view.stage(applied.effects)
        self._expiry.note(applied.leases, self.now())
        if applied.events:
            self._hub.publish(applied.events)
        self._proposals.complete(envelope.origin, envelope.sequence, applied.outcome)


class ServedMember:
    """A member behind its client port, on an event loop in a thread of its own."""

    def __init__(
        self,
        member: ApiMember,
        port: int = 0,
        *,
        tls: ServerFiles | None = None,
        page_origins: Sequence[str] | None = None,
        sockets: Sequence[ListeningSocket] = (),
    ) -> None:
        """Serve `member` from `__enter__` to `__exit__`; `port` 0 = any."""
        self._page_origins = page_origins
        self.member = member
        self.port = port
        self.said: list[tuple[str, dict[str, object]]] = []
        """Log lines of the port."""
        self._tls = tls
        self._sockets = sockets
        self._loop = uvloop.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="served-member")
        self.errors: list[dict[str, object]] = []
        """Exceptions that reached the event loop. A test that expects one removes it."""

    @property
    def address(self) -> str:
        """host:port."""
        return f"127.0.0.1:{self.port}"

    @property
    def client_port(self) -> ClientPort:
        """The port object, to be touched inside `call` only."""
        assert self.member.port is not None
        return self.member.port

    def __enter__(self) -> Self:
        self._thread.start()
        self.port = asyncio.run_coroutine_threadsafe(self._start(), self._loop).result(10)
        return self

    def __exit__(self, *_: object) -> None:
        self.close(0.0)
        self.member.passwords.close()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()
        assert not self.errors, self.errors

    def call(self, function: Callable[[], T]) -> T:
        """Run a function in the loop's thread and give its result."""

        async def run() -> T:
            return function()

        return asyncio.run_coroutine_threadsafe(run(), self._loop).result(10)

    def wait(self, condition: Callable[[], bool]) -> None:
        """Return once a condition holds in the loop's thread, looked at after every tick.

        Raises:
            TimeoutError: it does not come to hold.
        """

        async def until() -> None:
            while not condition():
                await asyncio.sleep(TICK_SECONDS / 4)

        asyncio.run_coroutine_threadsafe(asyncio.wait_for(until(), 10), self._loop).result(15)

    @property
    def open_calls(self) -> int:
        return self.client_port.open_calls

    def close(self, grace: float) -> None:
        """Close the client port as a stopping node does."""
        self.begin_close(grace).result(grace + 10)

    def begin_close(self, grace: float) -> concurrent.futures.Future[None]:
        return asyncio.run_coroutine_threadsafe(self.client_port.close(grace), self._loop)

    async def _start(self) -> int:
        def log(event: str, **facts: object) -> None:
            self.said.append((event, facts))

        certificates = (
            ServerCertificates(self._tls, time.monotonic, log) if self._tls is not None else None
        )
        self.member.port = ClientPort(
            self.member, certificates=certificates, log=log, page_origins=self._page_origins
        )
        self.member.tick()
        secure = certificates is not None
        sockets = self._sockets or [ListeningSocket(bind_shared("127.0.0.1", self.port), secure)]
        return await self.member.port.start(sockets)

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        self._loop.set_exception_handler(lambda _, context: self.errors.append(context))
        self._loop.run_forever()
