"""A small blocking client of the etcd v3 API, for the command line and the supervisor's probes.

It has no threads. Only `txns` and `granted_ttls` make several calls at a time. Requests and
responses are the protobuf messages of `node.proto.rpc`.

- **Endpoints** are tried in order until one accepts the connection, which is then kept. For
  https:// endpoints, the server's certificate must match the host name and be trusted.
- **Reads** are repeated at another endpoint if the connection is lost. Writes are not, because they
  may have been committed. After a timeout or "unavailable", the next call uses the next endpoint.
- **A watch** continues at another endpoint from the revision after the last one seen, as in etcd's
  own client. It also leaves a member that is paused or has no leader, if another one has a leader.
  Before it continues, it checks that the cluster still has the history that it has seen.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Final, Self

from google.protobuf.message import Message

from conclave import progress
from conclave.node.client.connection import (
    Address,
    AnswerLost,
    CallFailed,
    ClientError,
    Connection,
    Unreachable,
    describe_error,
    tls_context,
)
from conclave.node.client.token import (
    NEEDS_LOGIN,
    NOT_ENABLED,
    PROOF_S,
    REJECTED,
    REJECTED_S,
    TOKEN_CHECK,
    is_simple,
)
from conclave.node.client.watch import CHECK_S, Health, follow, health_of
from conclave.node.proto import rpc
from conclave.transport.errors import ConnectionLost
from conclave.transport.grpc import CallEnded, MessageReceived, Status
from conclave.transport.http2.event import Headers
from conclave.transport.tls.files import ClientFiles

if TYPE_CHECKING:
    from conclave.node.client.position import Position, Read

__all__ = ["Address", "AnswerLost", "CallFailed", "ClientError", "EtcdClient", "Unreachable"]

_PAUSE_S: Final = 0.02
"""Pause between two attempts."""
_REPORT_BYTES: Final = 1 << 20
_CALLS_AT_ONCE: Final = 64
_MEMBER_IS_STUCK: Final = (Status.DEADLINE_EXCEEDED, Status.UNAVAILABLE)


PAGE_BYTES_MAX: Final = 8 << 20
"""etcd limits a response only by its number of keys, and large values may follow small ones."""


class _CannotCheck(Unreachable):
    """A member has created a watch, but does not serve the reads that check its history."""


class EtcdClient:
    """Calls the first reachable endpoint. Use it as a context manager, or call `close`.

    Args:
        endpoints: "host:port", optionally with http:// or https://, in order of preference.
        timeout_s: time for each call, including the connection; for a watch, time until it starts.
        token: auth token for all calls; "" = none.
        tls: trusted and own certificates for https:// endpoints; None = the system's trusted ones.
        login: user and password, for a new token if there is none or a member refuses it.

    Every call may raise Unreachable or CallFailed.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        timeout_s: float = 5.0,
        token: str = "",
        tls: ClientFiles | None = None,
        login: tuple[str, str] | None = None,
    ) -> None:
        """Check the arguments. The first call connects.

        Raises:
            ClientError: an endpoint is invalid, or a file of `tls` cannot be used.
        """
        self._addresses = [Address.parse(endpoint) for endpoint in endpoints]
        if not self._addresses:
            raise ClientError("no endpoints")
        secure = any(address.secure for address in self._addresses)
        self._context = tls_context(tls) if secure else None
        self._timeout = timeout_s
        self.token = token
        """Auth token for all calls; "" = none."""
        self.time_left: Callable[[], float] | None = None
        """Replaces the timeout for the response to a unary call; see `Connection.call`."""
        self._login = login
        self._renews_token = login is not None
        self._has_logged_in = False
        """If so, an empty token means that authentication is not enabled."""
        self._proven_token = ""
        """The last one that the member has issued, or that was tried on it."""
        self._rejection: CallFailed | None = None
        self._rejected_s = 0.0
        self._preferred = 0
        self._connection: Connection | None = None
        self._loss = ""
        """Why the last connection was lost, if known."""

    def __enter__(self) -> Self:
        """Return the client itself."""
        return self

    def __exit__(self, *_: object) -> None:
        """Close the connection."""
        self.close()

    def close(self) -> None:
        """Close the connection. Another call would open a new one."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def only_at(self, endpoint: str) -> Self:
        """Return another client with the same login, for one member."""
        other = copy(self)
        other._addresses, other._preferred, other._connection = [Address.parse(endpoint)], 0, None
        other._proven_token = ""
        return other

    def probe_of(self, endpoint: str, timeout_s: float, *, gets_password: bool) -> Self:
        """As `only_at`, for an endpoint that may be unreachable, or not a member."""
        other = self.only_at(endpoint)
        other._timeout = min(timeout_s, self._timeout)
        other._renews_token &= gets_password
        return other

    @property
    def timeout_s(self) -> float:
        """The time for each call."""
        return self._timeout

    def log_in(self, name: str, password: str) -> None:
        """Log in as a user. If that fails, the former login remains."""
        request = rpc.AuthenticateRequest(name=name, password=password)
        before, self.token = self.token, ""
        self.close()
        try:
            answer = self._write("Auth/Authenticate", request.SerializeToString())
        except ClientError:
            self.token = before
            raise
        self.token = self._proven_token = rpc.AuthenticateResponse.FromString(answer).token
        self._login = name, password
        self.close()  # the old connection uses the old token

    def keep_logged_in(self) -> None:
        """Repeat the last login whenever a member refuses the token."""
        self._renews_token = True

    def change_auth(self, method: str, request: Message) -> None:
        """Call a method of the service Auth that changes users or roles, such as `UserAdd`."""
        self._write(f"Auth/{method}", request.SerializeToString())

    def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """Read keys."""
        return rpc.RangeResponse.FromString(self._read("KV/Range", request.SerializeToString()))

    def page(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """Read keys with a `limit`, in bounded memory.

        Raises:
            CallFailed: with `refused_bytes`, if several values exceed `PAGE_BYTES_MAX`.
        """
        answer = self._read("KV/Range", request.SerializeToString(), _page_bytes_max(request))
        return rpc.RangeResponse.FromString(answer)

    def range_stream(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """Read keys that arrive in parts (since etcd 3.7). The timeout applies to each part."""
        answer = rpc.RangeResponse()
        for part in self.range_parts(request):
            answer.MergeFrom(part)
        return answer

    def range_parts(
        self, request: rpc.RangeRequest, bytes_max: int = 0
    ) -> Iterator[rpc.RangeResponse]:
        """Yield the parts of `range_stream`, and fail at one above `bytes_max`, unless that is 0.
        Uses a connection of its own."""
        for part in self._stream("KV/RangeStream", request.SerializeToString(), (), bytes_max):
            yield rpc.RangeStreamResponse.FromString(part).range_response

    def put(self, request: rpc.PutRequest) -> rpc.PutResponse:
        """Write a key."""
        return rpc.PutResponse.FromString(self._write("KV/Put", request.SerializeToString()))

    def delete_range(self, request: rpc.DeleteRangeRequest) -> rpc.DeleteRangeResponse:
        """Delete keys."""
        answer = self._write("KV/DeleteRange", request.SerializeToString())
        return rpc.DeleteRangeResponse.FromString(answer)

    def txn(self, request: rpc.TxnRequest) -> rpc.TxnResponse:
        """Run a transaction."""
        return rpc.TxnResponse.FromString(self._write("KV/Txn", request.SerializeToString()))

    def txns(self, requests: Iterable[rpc.TxnRequest]) -> list[rpc.TxnResponse | ClientError]:
        """Run transactions at the same time. They may commit in any order.

        It uses the connection and the token of the last call, and repeats nothing.

        Returns:
            The response or the error of each request that was sent. The others follow them in
            `requests`, and need `txn`.
        """

        def encode(request: rpc.TxnRequest) -> bytes:
            self._check_write("KV/Txn", encoded := request.SerializeToString())
            return encoded

        results, decode = (
            self._call_all("KV/Txn", map(encode, requests)),
            rpc.TxnResponse.FromString,
        )
        return [each if isinstance(each, ClientError) else decode(each) for each in results]

    def _call_all(self, method: str, requests: Iterable[bytes]) -> list[bytes | ClientError]:
        if self._connection is None or not self._connection.usable():
            return []
        try:
            results = self._connection.call_all(f"/etcdserverpb.{method}", requests, self._timeout)
        except BaseException:
            self.close()
            raise
        if errors := [each for each in results if isinstance(each, ClientError)]:
            self._preferred += any(
                not isinstance(each, CallFailed) or each.status in _MEMBER_IS_STUCK
                for each in errors
            )
            self.close()
        return results

    def compact(self, revision: int, *, physical: bool = False) -> rpc.CompactionResponse:
        """Remove the history before a revision. `physical`: wait until it is removed from disk."""
        request = rpc.CompactionRequest(revision=revision, physical=physical)
        answer = self._write("KV/Compact", request.SerializeToString())
        return rpc.CompactionResponse.FromString(answer)

    def lease_grant(self, ttl_s: int, lease_id: int = 0) -> int:
        """Grant a lease and return its ID. `lease_id` 0 = the server chooses one."""
        request = rpc.LeaseGrantRequest(TTL=ttl_s, ID=lease_id)
        answer = self._write("Lease/LeaseGrant", request.SerializeToString())
        return int(rpc.LeaseGrantResponse.FromString(answer).ID)

    def lease_revoke(self, lease_id: int) -> None:
        """Revoke a lease and delete its keys."""
        request = rpc.LeaseRevokeRequest(ID=lease_id)
        self._write("Lease/LeaseRevoke", request.SerializeToString())

    def lease_keep_alive(self, lease_id: int) -> int:
        """Renew a lease once and return its TTL in seconds; 0 = the lease does not exist."""
        request = rpc.LeaseKeepAliveRequest(ID=lease_id)
        answer = self._read("Lease/LeaseKeepAlive", request.SerializeToString())
        return int(rpc.LeaseKeepAliveResponse.FromString(answer).TTL)

    def lease_time_to_live(
        self, lease_id: int, *, keys: bool = False
    ) -> rpc.LeaseTimeToLiveResponse:
        """Return the remaining time of a lease; TTL -1 = the lease does not exist."""
        request = rpc.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        answer = self._read("Lease/LeaseTimeToLive", request.SerializeToString())
        return rpc.LeaseTimeToLiveResponse.FromString(answer)

    def granted_ttls(self, lease_ids: Sequence[int]) -> dict[int, int]:
        """Return the TTLs with which leases were granted, except for those that do not exist."""
        found: list[rpc.LeaseTimeToLiveResponse] = []
        while some := lease_ids[len(found) : len(found) + _CALLS_AT_ONCE]:
            requests = (rpc.LeaseTimeToLiveRequest(ID=each).SerializeToString() for each in some)
            results = self._call_all("Lease/LeaseTimeToLive", requests) or [ClientError()]
            found += [
                self.lease_time_to_live(lease_id)  # it connects or logs in again, or tells why not
                if isinstance(result, ClientError)
                else rpc.LeaseTimeToLiveResponse.FromString(result)
                for lease_id, result in zip(some, results, strict=False)
            ]
        pairs = zip(lease_ids, found, strict=True)
        return {lease_id: each.grantedTTL for lease_id, each in pairs if each.grantedTTL > 0}

    def linearizable_header(self) -> rpc.ResponseHeader:
        """Read through the quorum. The header's revision has all acknowledged writes."""
        return self.range(rpc.RangeRequest(key=b"health", count_only=True)).header

    def leases(self) -> list[int]:
        """List the IDs of all leases."""
        answer = self._read("Lease/LeaseLeases", rpc.LeaseLeasesRequest().SerializeToString())
        return [lease.ID for lease in rpc.LeaseLeasesResponse.FromString(answer).leases]

    def status(self) -> rpc.StatusResponse:
        """Return the status of the connected member."""
        answer = self._read("Maintenance/Status", rpc.StatusRequest().SerializeToString())
        return rpc.StatusResponse.FromString(answer)

    def has_auth(self) -> bool:
        """Whether authentication is enabled, by a login without a name, which always fails. etcd
        would add an entry to its log for AuthStatus, and tells that only to `root`."""
        try:
            self._read("Auth/Authenticate", rpc.AuthenticateRequest().SerializeToString())
        except CallFailed as error:
            if error.text.endswith("authentication is not enabled"):
                return False
            if "authentication failed" not in error.text:
                raise
        return True

    def auth_version(self) -> tuple[int, bool]:
        """Return the revision of the users and roles, and whether authentication is enabled. See
        `has_auth` for the cost."""
        answer = self._read("Auth/AuthStatus", rpc.AuthStatusRequest().SerializeToString())
        found = rpc.AuthStatusResponse.FromString(answer)
        return found.authRevision, found.enabled

    def alarms(self) -> list[rpc.AlarmMember]:
        """List the raised alarms."""
        answer = self._read("Maintenance/Alarm", rpc.AlarmRequest().SerializeToString())
        return list(rpc.AlarmResponse.FromString(answer).alarms)

    def disarm(self, alarm: rpc.AlarmMember) -> None:
        """Clear an alarm."""
        request = rpc.AlarmRequest(
            action=rpc.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
        )
        self._write("Maintenance/Alarm", request.SerializeToString())

    def hash_kv(self, revision: int) -> rpc.HashKVResponse:
        """Return the checksum of the connected member's keys at a revision."""
        answer = self._read(
            "Maintenance/HashKV", rpc.HashKVRequest(revision=revision).SerializeToString()
        )
        return rpc.HashKVResponse.FromString(answer)

    def defragment(self) -> None:
        """Let the connected member rewrite its database without the unused space."""
        self._write("Maintenance/Defragment", rpc.DefragmentRequest().SerializeToString())

    def members(self, *, local: bool = False) -> list[rpc.Member]:
        """List the members of the cluster. `local`: as the connected member knows them, which works
        without a quorum."""
        return list(self.member_list(local=local).members)

    def member_list(self, *, local: bool = False) -> rpc.MemberListResponse:
        """Return the whole response of `members`. Its header has the member ID and cluster ID."""
        request = rpc.MemberListRequest(linearizable=not local)
        answer = self._read("Cluster/MemberList", request.SerializeToString())
        return rpc.MemberListResponse.FromString(answer)

    def member_add(self, peer_urls: Sequence[str], *, learner: bool = False) -> int:
        """Add a member to the configuration and return its ID."""
        request = rpc.MemberAddRequest(peerURLs=peer_urls, isLearner=learner)
        answer = self._write("Cluster/MemberAdd", request.SerializeToString())
        return rpc.MemberAddResponse.FromString(answer).member.ID

    def member_promote(self, member_id: int) -> None:
        """Make a learner a voter."""
        request = rpc.MemberPromoteRequest(ID=member_id)
        self._write("Cluster/MemberPromote", request.SerializeToString())

    def member_remove(self, member_id: int) -> None:
        """Remove a member. Its ID cannot be used again."""
        request = rpc.MemberRemoveRequest(ID=member_id)
        self._write("Cluster/MemberRemove", request.SerializeToString())

    def move_leader(self, member_id: int) -> None:
        """Transfer leadership to a member. The connected member must be the leader."""
        request = rpc.MoveLeaderRequest(targetID=member_id)
        self._write("Maintenance/MoveLeader", request.SerializeToString())

    def watch(
        self,
        request: rpc.WatchCreateRequest,
        *,
        idle_s: float | None = None,
        on_check: Callable[[str | None], None] = lambda _: None,
        position: Position | None = None,
    ) -> Generator[rpc.WatchResponse, None, None]:
        """Yield watch responses until the iterator is closed. Uses a connection of its own.

        The first response has `created` set. The watch ends by itself only after a response with
        `canceled`. A lost connection is replaced within the timeout.

        Args:
            idle_s: yield an empty response after each such time of silence, and raise Unreachable
                if the connection is lost. The caller then decides how to go on, and when to move.
            on_check: called about once a second while there are no events. It receives why no
                endpoint can deliver any; None = one can.
            position: the position of a watch of `request`, for a caller that keeps it.

        Raises:
            HistoryChanged: the cluster was rolled back or replaced.
        """
        from conclave.node.client.position import Position  # `kv get` starts faster without it

        position = position or Position(request)
        resume = rpc.WatchCreateRequest()
        resume.CopyFrom(request)
        started, may_renew = False, self._renews_token and not self._log_in_first()
        deadline = time.monotonic() + self._timeout
        while True:
            if started:
                self._log_in_again(deadline)
            connection = self._reconnect(deadline) if started else self._connect(deadline)
            resume.start_revision = position.next_revision
            responses = follow(connection, resume, deadline, idle_s)
            try:
                for response in _checked(
                    self._until_stuck(responses, self._preferred, on_check),
                    position,
                    partial(self._range_at, self._preferred),
                ):
                    # Early releases of 3.5 say "permission denied" also for an unknown token.
                    if may_renew and response.created and response.canceled:
                        may_renew = False
                        self._renew()
                        break
                    if response.canceled or not (response.created and started):
                        yield response
                    if response.canceled:
                        return
                    started, deadline = True, 0.0
                deadline = time.monotonic() + self._timeout
            except _CannotCheck as error:
                if idle_s is not None:
                    raise
                if not self._leave_endpoint():
                    on_check(str(error))
                deadline = time.monotonic() + self._timeout
            except ConnectionLost as lost:
                if idle_s is not None:
                    raise Unreachable("the connection was lost") from lost
                self._leave_endpoint()
                deadline = deadline or time.monotonic() + self._timeout
            finally:
                connection.close()

    def new_connection(self) -> Connection:
        """Open a connection with the token of the last call. The caller closes it."""
        return self._connect(time.monotonic() + self._timeout)

    def snapshot(self) -> Iterator[bytes]:
        """Yield the parts of a snapshot file in etcd's format; its last 32 bytes are its SHA-256.

        The timeout applies to each part, and to each step of a node that prepares the file.
        """
        request, received = rpc.SnapshotRequest().SerializeToString(), 0
        metadata = ((progress.GRPC_METADATA, b"true"),)
        for part in self._stream("Maintenance/Snapshot", request, metadata):
            response = rpc.SnapshotResponse.FromString(part)
            if blob := response.blob:
                before, received = received, received + len(blob)
                if not before or before // _REPORT_BYTES != received // _REPORT_BYTES:
                    total = received + response.remaining_bytes
                    progress.report(progress.RECEIVING, before, total)
                yield blob
            else:
                progress.report("the node prepares the snapshot", response.remaining_bytes)

    def _range_at(
        self, endpoint: int, request: rpc.RangeRequest, timeout_s: float
    ) -> rpc.RangeResponse:
        """As `page`, from one endpoint and on a new connection."""
        address = self._addresses[endpoint % len(self._addresses)]
        deadline = time.monotonic() + timeout_s
        try:
            with closing(Connection(address, timeout_s, self._context, self.token)) as connection:
                path, encoded = "/etcdserverpb.KV/Range", request.SerializeToString()
                answer = connection.call(path, encoded, deadline, None, _page_bytes_max(request))
        except OSError as error:
            raise ConnectionLost from error
        return rpc.RangeResponse.FromString(answer)

    def _leave_endpoint(self) -> bool:
        """Prefer another endpoint, and return whether it has a leader. The very next one may be
        paused, and would hold a handshake or a login."""
        healthy = self._healthy_endpoint(self._preferred + 1)
        self._preferred = self._preferred + 1 if healthy is None else healthy
        time.sleep(_PAUSE_S)
        return healthy is not None

    def _until_stuck(
        self,
        responses: Iterator[rpc.WatchResponse | Health],
        own: int,
        on_check: Callable[[str | None], None],
    ) -> Iterator[rpc.WatchResponse]:
        """Yield the responses of a watch at the endpoint `own`, until it is stuck there while
        another endpoint has a leader. That one is then preferred."""
        suspect = False
        for response in responses:
            if not isinstance(response, Health):
                yield response
                continue
            healthy = own if response.trouble is None else self._healthy_endpoint(own + 1)
            if healthy is None:
                suspect = False
                on_check(f"{self._addresses[own % len(self._addresses)]}: {response.trouble}")
                continue
            on_check(None)
            # One check proves little: an election may have ended between the two questions.
            if suspect and response.trouble is not None:
                self._preferred = healthy
                self.close()
                return
            suspect = response.trouble is not None

    def _healthy_endpoint(self, first: int) -> int | None:
        """Return the number of the first endpoint from `first` on whose member has a leader."""
        for number in range(first, first + len(self._addresses)):
            address = self._addresses[number % len(self._addresses)]
            with (
                suppress(OSError, ConnectionLost, Unreachable),
                closing(Connection(address, CHECK_S, self._context, self.token)) as connection,
            ):
                if health_of(connection).trouble is None:
                    return number
        return None

    def _stream(
        self, method: str, request: bytes, metadata: Headers = (), bytes_max: int = 0
    ) -> Iterator[bytes]:
        """As `_call`, for several responses. The timeout applies to each of them."""
        self._log_in_first()
        has_begun = False
        try:
            with closing(self._send_stream(method, request, metadata, bytes_max)) as responses:
                for response in responses:
                    has_begun = True
                    yield response
        except CallFailed as error:
            if has_begun or not self._can_renew(error.text):
                raise
            self._renew()
            yield from self._send_stream(method, request, metadata, bytes_max)

    def _send_stream(
        self, method: str, request: bytes, metadata: Headers, bytes_max: int
    ) -> Generator[bytes, None, None]:
        connection = self.new_connection()
        try:
            connection.open_stream(method, request, metadata, bytes_max)
            while True:
                for event in connection.exchange(time.monotonic() + self._timeout):
                    match event:
                        case MessageReceived(_, message):
                            yield message
                        case CallEnded(_, Status.OK):
                            return
                        case CallEnded(_, status, text):
                            raise CallFailed(status, text)
        except ConnectionLost as error:
            raise Unreachable(f"the connection was lost during {method}") from error
        finally:
            connection.close()

    def _log_in_again(self, deadline: float) -> None:
        """Get a new token, since the old one may have expired, or be unknown to a restarted member.
        If that fails, continue with the old token and let the server decide."""
        while self._login is not None:
            try:
                self._renew()
            except ClientError as error:
                refused = isinstance(error, CallFailed) and error.status != Status.UNAVAILABLE
                if not refused and time.monotonic() < deadline:
                    time.sleep(_PAUSE_S)
                    continue
            return

    def _read(self, method: str, request: bytes, bytes_max: int = 0) -> bytes:
        """Make a call that can be repeated."""
        deadline = time.monotonic() + self._timeout
        loss = ""
        while True:
            try:
                return self._call(method, request, deadline, bytes_max)
            except ConnectionLost as lost:
                loss = str(lost)
                time.sleep(_PAUSE_S)
            except CallFailed as error:
                if loss and time.monotonic() >= deadline:  # the lost connection is the cause
                    raise Unreachable(loss) from error
                raise

    def _check_write(self, method: str, request: bytes) -> None:
        """Called before each write is sent. A subclass may refuse it."""

    def _write(self, method: str, request: bytes) -> bytes:
        """Make a call that must not be repeated."""
        self._check_write(method, request)
        try:
            return self._call(method, request, time.monotonic() + self._timeout)
        except ConnectionLost as lost:
            text = "the connection was lost before the response arrived"
            raise AnswerLost(f"{text}: {lost}" if str(lost) else text) from lost

    def _call(self, method: str, request: bytes, deadline: float, bytes_max: int = 0) -> bytes:
        """Make a call. With `login`, repeat it once with a new token if the token is refused."""
        if method == "Auth/Authenticate":
            return self._send(method, request, deadline, bytes_max)
        if self._log_in_first():
            deadline = time.monotonic() + self._timeout
        try:
            return self._send(method, request, deadline, bytes_max)
        except CallFailed as error:
            if not self._can_renew(error.text):
                raise
        self._renew()
        return self._send(method, request, time.monotonic() + self._timeout, bytes_max)

    def _log_in_first(self) -> bool:
        """Get a token that no refusal would ask for, and return whether that was needed. etcd takes
        a request without a token for one of the certificate's user."""
        is_missing = not (self.token or self._has_logged_in)
        is_needed = self._renews_token and (is_missing or self._is_token_awaited())
        if is_needed:
            self._renew()
        return is_needed

    def _is_token_awaited(self) -> bool:
        """Whether the member waits for the log index in a token of another, or refuses it."""
        if self._login is None or self.token == self._proven_token or not is_simple(self.token):
            return False
        self._proven_token, preferred = self.token, self._preferred
        deadline = time.monotonic() + min(PROOF_S, self._timeout / 2)
        try:
            self._send("KV/Range", TOKEN_CHECK.SerializeToString(), deadline)
        except (ClientError, ConnectionLost) as error:
            self._preferred = preferred
            # At the deadline, the member may still send a refusal.
            is_late = isinstance(error, CallFailed) and error.status == Status.DEADLINE_EXCEEDED
            return is_late or self._can_renew(str(error))
        return False

    def _can_renew(self, error: str) -> bool:
        return self._renews_token and error.endswith(NEEDS_LOGIN)

    def _renew(self) -> None:
        """Repeat the login. A rejected password is not sent again for a while."""
        if self._login is None:
            return
        if self._rejection is not None and time.monotonic() < self._rejected_s + REJECTED_S:
            raise self._rejection
        try:
            self.log_in(*self._login)
        except CallFailed as error:
            if error.text.endswith(REJECTED):
                self._rejection, self._rejected_s = error, time.monotonic()
            if not error.text.endswith(NOT_ENABLED):
                raise
            self.token = ""
            self.close()
        self._has_logged_in = True

    def _send(self, method: str, request: bytes, deadline: float, bytes_max: int = 0) -> bytes:
        """Make a call. Raises ConnectionLost if the connection was closed."""
        if self._connection is None or not self._connection.usable():
            self.close()
            self._connection = self._connect(deadline)
        try:
            path = f"/etcdserverpb.{method}"
            return self._connection.call(path, request, deadline, self.time_left, bytes_max)
        except ConnectionLost as lost:
            self._preferred += 1
            self._loss = str(lost)
            self.close()
            raise
        except BaseException as error:
            if isinstance(error, CallFailed) and error.status in _MEMBER_IS_STUCK:
                self._preferred += 1
            self.close()
            raise

    def _connect(self, deadline: float) -> Connection:
        """Connect to the first endpoint that accepts."""
        reasons = []
        for _ in self._addresses:
            address = self._addresses[self._preferred % len(self._addresses)]
            left = deadline - time.monotonic()
            if left <= 0:
                break
            try:
                return Connection(address, left, self._context, self.token)
            except OSError as error:
                reasons.append(f"{address}: {describe_error(error)}")
                self._preferred += 1
        raise Unreachable(
            "; ".join(reasons) or self._loss or "timed out waiting for an endpoint to respond"
        )

    def _reconnect(self, deadline: float) -> Connection:
        """Try to connect until the deadline."""
        while True:
            try:
                return self._connect(deadline)
            except Unreachable:
                if time.monotonic() >= deadline:
                    raise
                time.sleep(_PAUSE_S)


def _page_bytes_max(request: rpc.RangeRequest) -> int:
    """0 if the caller could not ask for less."""
    return (
        PAGE_BYTES_MAX if request.range_end and request.limit > 1 and not request.keys_only else 0
    )


def _checked(
    responses: Iterator[rpc.WatchResponse], position: Position, read: Read
) -> Iterator[rpc.WatchResponse]:
    """Yield the responses of one connection, and move the position with them. Ends early if the
    watch can go on after compacted revisions."""
    for response in responses:
        try:
            if response.canceled:
                if response.compact_revision and position.skip_to(response.compact_revision, read):
                    return
            elif response.created:
                position.check(response.header, read)
            else:
                position.advance(response)
        except CallFailed as error:
            # etcd may pass on the error of an expired context, which gRPC calls "unknown".
            if error.status in (*_MEMBER_IS_STUCK, Status.CANCELLED, Status.UNKNOWN):
                raise _CannotCheck(f"failed to read the watched keys: {error}") from error
            raise
        yield response
