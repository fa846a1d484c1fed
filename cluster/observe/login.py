"""The token of the etcd user with which members are read, and its renewal.

A login costs the cluster a password hash and an entry in its log, so all endpoints share one
`Login`. Tokens expire, and a member that restarts may forget them. Each endpoint has a `Session`,
which replaces its token when the member refuses it. `node.client.token` has the rule.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Final

from google.protobuf.message import DecodeError, Message

from conclave.cluster.observe.errors import NotEtcd, describe
from conclave.cluster.observe.tls import Tls, grpc_endpoint
from conclave.node.client.async_connection import AsyncConnection, CallResult
from conclave.node.client.connection import Address
from conclave.node.client.token import NEEDS_LOGIN, NOT_ENABLED, REJECTED_S, TOKEN_CHECK, is_simple
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
RANGE: Final = "/etcdserverpb.KV/Range"
TIMEOUT_S: Final = 5.0
SHARING_S: Final = 0.5
"""How long a login waits for the token of another. A member that is cut off must not delay it."""
CHECK_S: Final = 2.0
"""The time limit for a check of the token, and the pause after it."""
PAUSES_S: Final = (2.0, 60.0)
"""The first and the longest pause between two logins of a session that do not help."""


class Login:
    """One user of one cluster. Without a user, the token never changes."""

    def __init__(
        self, user: str = "", password: str = "", tls: Tls | None = None, token: str = ""
    ) -> None:
        self.user = user
        self._password = password
        self._tls = tls
        self.token = token
        """The newest one; "" = none."""
        self.proven: dict[str, str] = {}
        """By endpoint, the last simple token that it has issued, or for which it has not waited."""
        self.is_needless = not user
        """There is no user, or the cluster has no authentication."""
        self.rejection = ""
        """Why etcd has rejected the user or the password; "" = it has not."""
        self.failure = ""
        """Why the last attempt has given no token, whatever the cause; "" = it has given one."""
        self._due_s = 0.0
        """No attempt begins before this time."""
        self._checking = asyncio.Lock()
        self._checked = "", -inf
        """The token after the last check, and when the next check of it is due."""
        self._is_idle = asyncio.Event()
        self._is_idle.set()

    @property
    def is_settled(self) -> bool:
        """Whether etcd has accepted or rejected the user, or needs none."""
        return bool(self.token or self.is_needless or self.rejection)

    async def check(self, voters: Sequence[str]) -> None:
        """Replace the token unless these members accept it for keys. The polls do not show that:
        etcd 3.5 serves them without a token, and every release with a stale JWT."""
        async with self._checking:
            token, due_s = self._checked
            if not (self.user and voters) or (token == self.token and time.monotonic() < due_s):
                return
            for is_first in (True, False):  # the first issuer may form a cluster of its own
                token = self.token
                accepting, is_refused = await self._ask(voters) if token else ([], True)
                has_majority = 2 * len(accepting) > len(voters)
                if has_majority and not (is_refused and is_first):
                    break
                others = [each for each in voters if each not in accepting]
                await self.renew((accepting if has_majority else others)[:1])
                if self.token == token:
                    break
            self._checked = self.token, time.monotonic() + CHECK_S

    async def _ask(self, voters: Sequence[str]) -> tuple[list[str], bool]:
        """Those that accept the token, and whether any refuses it. A minority is not awaited."""

        async def error_at(endpoint: str) -> str:
            try:
                return (await self._request(endpoint, RANGE, TOKEN_CHECK, self.token)).error
            except OSError as error:
                return describe(error)

        asking = {asyncio.create_task(error_at(each)): each for each in voters}
        try:
            done, _ = await asyncio.wait(asking, timeout=SHARING_S)
            if 2 * len(done) <= len(voters):
                done, _ = await asyncio.wait(asking, timeout=CHECK_S - SHARING_S)
        finally:
            for task in asking:
                task.cancel()
        accepting = [
            e for t, e in asking.items() if t in done and not t.result().endswith(NEEDS_LOGIN)
        ]
        return accepting, len(accepting) < len(done)

    async def renew(self, endpoints: Sequence[str]) -> None:
        """Log in at the first endpoint that decides. Without a quorum, the old token stays."""
        attempts = [asyncio.create_task(self._attempt(each, self.token)) for each in endpoints]
        try:
            for has_decided in asyncio.as_completed(attempts):
                if await has_decided:
                    return
        finally:
            for attempt in attempts:
                attempt.cancel()

    async def _attempt(self, endpoint: str, old_token: str) -> bool:
        """Log in, unless another attempt has just replaced the token."""
        with suppress(TimeoutError):
            async with asyncio.timeout(SHARING_S):
                await self._is_idle.wait()
        if self.token != old_token or time.monotonic() < self._due_s:
            return True
        request = rpc.AuthenticateRequest(name=self.user, password=self._password)
        self._is_idle.clear()
        try:
            result = await self._request(endpoint, AUTHENTICATE, request)
            has_decided = self._take(result)
        except OSError as error:
            self.failure = describe(error)
            return False
        finally:
            self._is_idle.set()
        if result.message is not None and is_simple(self.token):
            self.proven[endpoint] = self.token
        return has_decided

    async def _request(
        self, endpoint: str, path: str, request: Message, token: str = ""
    ) -> CallResult:
        connection = AsyncConnection(grpc_endpoint(Address.parse(endpoint), self._tls, token))
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await connection.connect()
                return await connection.request(path, request.SerializeToString())
        finally:
            connection.drop()

    def _take(self, result: CallResult) -> bool:
        """Return whether the response is about the user. That of a learner is not."""
        self.failure = result.error
        if result.message is not None:
            try:
                self.token = rpc.AuthenticateResponse.FromString(result.message).token
            except DecodeError:
                raise NotEtcd from None
            self.is_needless, self.rejection = False, ""
        elif result.error.endswith(NOT_ENABLED):
            self.token, self.is_needless, self.rejection = "", True, ""
        elif result.status == Status.INVALID_ARGUMENT or "authentication failed" in result.error:
            self.rejection, self._due_s = result.error, time.monotonic() + REJECTED_S
        else:
            return False
        return True


class Session:
    """The token of one endpoint. It stays until the member refuses it, because a new token needs a
    new connection.

    Args:
        issuers: returns the endpoints that may get the password. A learner issues no token, but
            accepts that of a voter.
        pauses_s: as `PAUSES_S`.
    """

    def __init__(
        self,
        login: Login,
        issuers: Callable[[], Sequence[str]] = tuple,
        pauses_s: tuple[float, float] = PAUSES_S,
    ) -> None:
        self._login = login
        self._issuers = issuers
        self._pauses_s = pauses_s
        self.token = login.token
        self._awaited: str | None = None
        """The token for whose log index the member has waited."""
        self._pause_s = pauses_s[0]
        """The pause after the next login. It doubles until a request succeeds."""
        self._due_s = -inf
        """No login begins before this time."""
        self._renewing: asyncio.Task[None] | None = None

    def note(self, result: CallResult) -> None:
        """Take the result of a request with `token`."""
        if result.message is not None:
            self._pause_s = self._pauses_s[0]
        elif result.error.endswith(NEEDS_LOGIN):
            self.renew_soon()

    def take_newest(self) -> None:
        """Use the newest token of any session."""
        self.token = "" if self._login.token == self._awaited else self._login.token

    def needs_proof(self, endpoint: str) -> bool:
        """Whether the member might leave each request with `token` unanswered."""
        login = self._login
        return (
            bool(login.user) and is_simple(self.token) and login.proven.get(endpoint) != self.token
        )

    def note_proof(self, endpoint: str, token: str, *, has_responded: bool) -> None:
        """Without a response, go on without the token. The member's refusal then causes a login."""
        if has_responded:
            self._login.proven[endpoint] = token
        else:
            self._awaited, self.token = token, ""

    def renew_soon(self) -> None:
        """Replace the token in the background. Requests go on, because a login needs a quorum."""
        if self._login.user and (self._renewing is None or self._renewing.done()):
            self._renewing = asyncio.create_task(self._renew())

    async def renewed(self) -> None:
        """Wait for the end of a renewal that has begun."""
        if self._renewing is not None:
            await asyncio.wait([self._renewing])

    def close(self) -> None:
        """Give up a renewal that has begun."""
        if self._renewing is not None:
            self._renewing.cancel()

    async def _renew(self) -> None:
        is_newest, now_s = self._login.token in (self.token, self._awaited), time.monotonic()
        if is_newest and now_s >= self._due_s and (endpoints := self._issuers()):
            self._due_s = now_s + self._pause_s
            self._pause_s = min(2 * self._pause_s, self._pauses_s[1])
            await self._login.renew(endpoints)
        self.take_newest()
