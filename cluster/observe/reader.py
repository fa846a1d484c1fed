"""Sends the requests that read one member. None of them changes anything, or adds a log entry.

    method          request                     needs
    status          Maintenance.Status          since etcd 3.6 a user, in its early releases root
    observe         the same, else two pages    nothing
    members         Cluster.MemberList          a voter; a user, if etcd checks for one
    read_members    the same, linearizable      a voter of etcd 3.5 or later, and a quorum
    read_key        KV.Range, linearizable      a voter, and a quorum
    learner_reads   /health                     a quorum, and an etcd without the v2 API
    metrics         /metrics                    nothing, but etcd may serve it only at another port
    range           KV.Range                    a voter, and the permission for the keys
    changes         Watch.Watch                 the same
    hash            Maintenance.HashKV          a voter, and the role root
    ping            gRPC's health check         nothing

The pages have a time limit. The other requests have none, because it depends on the link, and a
paused member of this machine needs none. All methods raise `OSError`, such as those in `errors`.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from math import inf
from typing import Final, TypeVar

from google.protobuf.message import DecodeError, Message

from conclave.cluster.observe.errors import NeedsUser, NotEtcd, Refused
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.metrics import Metrics, parse_metrics
from conclave.cluster.observe.observation import (
    Alarm,
    MemberList,
    Observation,
    alarms_in_health,
    from_member_list,
    from_status,
    from_variables,
)
from conclave.cluster.observe.prometheus import load_parser
from conclave.cluster.observe.tls import Tls, grpc_endpoint
from conclave.node.client.async_connection import AsyncConnection, CallResult, Endpoint, resolve
from conclave.node.client.connection import Address
from conclave.node.client.http import authority
from conclave.node.client.token import NEEDS_LOGIN, PROOF_S, TOKEN_CHECK
from conclave.node.proto import kv_pb2, rpc
from conclave.transport.http1_client import Answer, Http1Client, NotHttp

STATUS: Final = "/etcdserverpb.Maintenance/Status"
HASH_KV: Final = "/etcdserverpb.Maintenance/HashKV"
MEMBER_LIST: Final = "/etcdserverpb.Cluster/MemberList"
WATCH: Final = "/etcdserverpb.Watch/Watch"
RANGE: Final = "/etcdserverpb.KV/Range"
PING: Final = "/grpc.health.v1.Health/Check"
LINEARIZABLE: Final = rpc.MemberListRequest(linearizable=True).SerializeToString()
ONE_KEY: Final = rpc.RangeRequest(key=b"health", count_only=True).SerializeToString()
NEEDS_USER: Final = (*NEEDS_LOGIN, "permission denied")
"""In a linearizable read, etcd checks the user after a majority has confirmed the leader.
Source: etcd server/etcdserver/server.go (MemberList) and v3_server.go (Range)."""
ALARMS_S: Final = 3.0
TOTAL_RETRANSMISSIONS: Final = struct.Struct("100xI")
"""`tcpi_total_retrans` in `struct tcp_info` of linux/tcp.h."""
M = TypeVar("M", bound=Message)
PAGE_TIMEOUT_S: Final = 5.0
PAGE_BYTES_MAX: Final = 16 << 20


class _Connection(AsyncConnection):
    def retransmissions(self) -> int:
        with suppress(OSError, struct.error):
            if self._transport is not None:
                own = self._transport.get_extra_info("socket")
                info = own.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 104)
                return int(TOTAL_RETRANSMISSIONS.unpack(info)[0])
        return 0


class Reader:
    """One endpoint. gRPC requests need `connect` first, and may run at the same time.

    Args:
        tls: for an endpoint with https://.
        session: has the token; None = requests have none.
        alarms_s: the time between two readings of the alarms from /health. During an alarm, etcd
            logs each request for that page.

    Raises:
        ClientError: the endpoint is invalid.
    """

    def __init__(
        self,
        endpoint: str,
        tls: Tls | None,
        session: Session | None = None,
        *,
        alarms_s: float = ALARMS_S,
    ) -> None:
        load_parser()  # now, because later it would delay the requests that are being timed
        self.endpoint = endpoint
        self._address = Address.parse(endpoint)
        self._tls = tls
        self._session = session or Session(Login())
        self._pages = Pages(self._address, tls)
        self._connection: _Connection | None = None
        self._token = ""
        """The token of all requests on that connection."""
        self._refusal: NeedsUser | None = None
        """The response to a status on that connection. The same token would get it again."""
        self._has_responded = False
        """Whether any gRPC request has had a response."""
        self._alarms_s = alarms_s
        self._alarms: tuple[Alarm, ...] | None = None
        self._alarms_due_s = -inf
        """The last alarms from /health, and when they are read again."""
        self._has_v2: bool | None = None
        """Whether the process behind this connection serves the v2 API; None = not asked yet."""
        self._is_voter = False
        """The metrics have shown a voter, which never becomes a learner."""

    # The connection.

    @property
    def place(self) -> Endpoint:
        """The address, TLS context and token of the next connection."""
        return grpc_endpoint(self._address, self._tls, self._session.token)

    @property
    def is_open(self) -> bool:
        return self._connection is not None and self._connection.connected

    @property
    def has_new_token(self) -> bool:
        """Whether the session has replaced the token. Only a new connection uses it."""
        return self._token != self._session.token

    @property
    def retransmissions(self) -> int:
        """The TCP segments that this end has sent again since `connect`."""
        return self._connection.retransmissions() if self._connection else 0

    async def connect(self) -> None:
        """Open a new connection for gRPC."""
        await self._open()
        if self._session.needs_proof(self.endpoint):
            try:
                async with asyncio.timeout(PROOF_S):
                    await self._request(RANGE, TOKEN_CHECK.SerializeToString())
            except TimeoutError:
                self._session.note_proof(self.endpoint, self._token, has_responded=False)
                await self._open()
            else:
                self._session.note_proof(self.endpoint, self._token, has_responded=True)

    async def _open(self) -> None:
        self.disconnect()
        place = self.place
        self._connection, self._token, self._refusal = _Connection(place), place.token, None
        self._has_v2 = None
        await self._connection.connect()

    def disconnect(self) -> None:
        """Close the connection for gRPC. Its open requests fail."""
        if self._connection is not None:
            self._connection.drop()

    def close(self) -> None:
        """Close all connections. The reader can be used again."""
        self.disconnect()
        self._pages.close()

    # The member's own state.

    async def status(self) -> Observation:
        """The complete observation. etcd 3.5 panics if it is asked for that while it stops."""
        asked_s = time.monotonic()
        status = _decode(rpc.StatusResponse, await self._call(STATUS))
        return from_status(status, asked_s, time.monotonic() - asked_s)

    async def observe(self, *, is_learner: bool | None = None) -> Observation:
        """The status, or as much of it as the pages show without a user. They also work when a
        token has expired and there is no quorum for a login.

        Args:
            is_learner: for those pages, which do not tell; None = read it from the metrics.

        Raises:
            NeedsUser: the member refuses the status, and does not serve the pages.
        """
        if (refusal := self._refusal) is None:
            try:
                return await self.status()
            except NeedsUser as error:
                refusal = self._refusal = error
        with suppress(ConnectionError):
            if (found := await self._observe_by_pages(is_learner)) is not None:
                return replace(found, refusal=str(refusal))
        raise NeedsUser(str(refusal), refusal.status)

    async def _observe_by_pages(self, is_learner: bool | None) -> Observation | None:
        if time.monotonic() > self._alarms_due_s:
            health = await self._health("serializable=true")
            self._alarms = alarms_in_health(health.body) if health else None
            self._alarms_due_s = time.monotonic() + self._alarms_s
        if is_learner is None:
            self._is_voter = self._is_voter or not (await self.metrics()).is_learner
            is_learner = not self._is_voter
        asked_s = time.monotonic()
        page = await self._pages.get("/debug/vars")
        found = from_variables(page.body, asked_s, time.monotonic() - asked_s)
        return found and replace(found, is_learner=is_learner, alarms=self._alarms)

    async def metrics(self) -> Metrics:
        """A page costs the member milliseconds of CPU time."""
        asked_s = time.monotonic()
        return parse_metrics((await self._pages.get("/metrics")).body, self.endpoint, asked_s)

    async def members(self) -> MemberList:
        """The member's own list, which needs no quorum."""
        return await self._list(b"")

    async def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """Read keys. A transaction is no alternative: etcd checks even one that only reads against
        the quota, and may raise an alarm for it."""
        return _decode(rpc.RangeResponse, await self._call(RANGE, request.SerializeToString()))

    async def changes(self, first: int, last: int, bytes_max: int) -> list[kv_pb2.Event]:
        """The events of all keys in some revisions, or the first ones up to about `bytes_max`. etcd
        loads all revisions from `first` to its newest one into memory."""
        assert self._connection is not None
        connection, events, size = self._connection, list[kv_pb2.Event](), 0
        ended: asyncio.Future[CallResult | None] = asyncio.get_running_loop().create_future()

        def take(message: bytes, _: int) -> None:
            nonlocal size
            if ended.done():
                return
            try:
                response, size = rpc.WatchResponse.FromString(message), size + len(message)
            except DecodeError:
                response = rpc.WatchResponse(canceled=True)
            events.extend(each for each in response.events if each.kv.mod_revision <= last)
            reached = response.events[-1].kv.mod_revision if response.events else 0
            if response.canceled or size >= bytes_max or reached >= last + response.fragment:
                resolve(ended, None)

        call = connection.open_stream(WATCH, take, partial(resolve, ended))
        if call is not None:
            create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=first)
            create.fragment = True
            connection.send(call, rpc.WatchRequest(create_request=create).SerializeToString())
        try:
            if result := await ended:
                raise Refused(result.error, result.status or 0)
        finally:
            if call is not None and connection.has_stream(call):
                connection.cancel(call, CallResult(None))
        return events

    async def hash(self, revision: int) -> rpc.HashKVResponse:
        """The checksum of the keys up to a revision; 0 = the present one. The member scans its
        whole database, and applies no write meanwhile."""
        request = rpc.HashKVRequest(revision=revision).SerializeToString()
        return _decode(rpc.HashKVResponse, await self._call(HASH_KV, request))

    async def ping(self) -> float:
        """Return when any response has arrived, also an error, on the monotonic clock."""
        return _ended_s(await self._request(PING, b""))

    # The member's contact with a majority. Its status still names the leader when it is cut off,
    # but a linearizable read needs both directions.

    async def read_members(self) -> MemberList | None:
        """Make a linearizable read that needs no permission for any key, and that etcd does not
        count as a range. None = it was confirmed, but the list needs a user."""
        try:
            return await self._list(LINEARIZABLE)
        except NeedsUser:
            return None

    async def read_key(self) -> None:
        """Make a linearizable read that also etcd 3.4 has. It needs no permission either."""
        with suppress(NeedsUser):
            await self._call(RANGE, ONE_KEY)

    async def learner_reads(self) -> bool | None:
        """Whether a learner can make a linearizable read. It refuses those of clients, but its
        /health makes one. None = its port does not serve that page, or not without a log entry."""
        try:
            page = await self._health("exclude=NOSPACE")
        except OSError as error:
            return False if isinstance(error, TimeoutError) else None
        return {200: True, 503: False}.get(page.status) if page else None

    async def _health(self, query: str) -> Answer | None:
        """None = the member serves the v2 API, whose /health proposes an entry for each request.
        Source: etcd 3.5 server/etcdserver/api/etcdhttp/health.go (checkV2API)."""
        if self._has_v2 is None:
            self._has_v2 = (await self._pages.get("/v2/members")).status == HTTPStatus.OK
        return None if self._has_v2 else await self._pages.get(f"/health?{query}")

    async def _list(self, request: bytes) -> MemberList:
        result = await self._call(MEMBER_LIST, request)
        return from_member_list(_decode(rpc.MemberListResponse, result), _ended_s(result))

    async def _call(self, path: str, request: bytes = b"") -> CallResult:
        """Return a result that has a message."""
        result = await self._request(path, request)
        self._session.note(result)
        if result.message is None:
            kind = NeedsUser if result.error.endswith(NEEDS_USER) else Refused
            raise kind(result.error, result.status or 0)
        return result

    async def _request(self, path: str, request: bytes) -> CallResult:
        """Return a result that the member has sent."""
        assert self._connection is not None
        result = await self._connection.request(path, request)
        if result.status is None:
            missing = "a client certificate" if self._address.secure else "https://"
            advice = "" if self._has_responded else f"; it may require {missing}"
            raise ConnectionError(f"the connection was closed{advice}")
        self._has_responded = True
        return result


def _decode(kind: type[M], result: CallResult) -> M:
    try:
        return kind.FromString(result.message or b"")
    except DecodeError:
        raise NotEtcd from None


def _ended_s(result: CallResult) -> float:
    """The arrival of a response. The task that waits for it may run later."""
    return (result.at_ns or time.monotonic_ns()) / 1e9


class Pages:
    """Reads the HTTP pages of one endpoint, such as /metrics.

    It keeps one connection for each page. That saves the member a handshake, makes a load balancer
    choose the same member again, and lets no page wait for another.
    """

    def __init__(self, address: Address, tls: Tls | None) -> None:
        self._address = address
        self._tls = tls
        self._idle: dict[str, Http1Client] = {}
        """The connections without an open request, by the path of their last one."""

    async def get(self, path: str) -> Answer:
        """Raises `OSError` if there is no complete response in time."""
        async with asyncio.timeout(PAGE_TIMEOUT_S):
            client = self._reuse(path) or await self._connect()
            try:
                answer = await self._get(client, path)
            except BaseException:
                client.close()
                raise
        if self._idle.setdefault(path, client) is not client:
            client.close()
        return answer

    def close(self) -> None:
        """Close the idle connections. The next request opens a new one."""
        while self._idle:
            self._idle.popitem()[1].close()

    def _reuse(self, path: str) -> Http1Client | None:
        client = self._idle.pop(path, None)
        if client is not None and (client.ended or not client.reuse()):
            client.close()
            return None
        return client

    async def _connect(self) -> Http1Client:
        address = self._address
        context = self._tls.http if self._tls and address.secure else None
        return Http1Client(*await asyncio.open_connection(address.host, address.port, ssl=context))

    async def _get(self, client: Http1Client, path: str) -> Answer:
        headers = {"Host": authority(self._address), "User-Agent": "conclave"}
        status = await client.request("GET", path, headers)
        body = bytearray()
        async for piece in client.content():
            body += piece
            if len(body) > PAGE_BYTES_MAX:
                raise NotHttp(f"{path} is larger than {PAGE_BYTES_MAX >> 20} MiB")
        return Answer(status, client.headers, bytes(body))
