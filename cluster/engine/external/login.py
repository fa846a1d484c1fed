"""The token of the user with which the supervisor observes an external etcd.

A login costs the cluster a password hash and an entry in its log, so all endpoints share a token.
Tokens expire, and a member that restarts may forget them.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from dataclasses import replace
from typing import Final

from conclave.node.client.async_connection import AsyncConnection, Endpoint
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
NOT_ENABLED: Final = "authentication is not enabled"
TIMEOUT_S: Final = 5.0
SHARING_S: Final = 0.5
REJECTED_S: Final = 30.0
"""The pause after a wrong password."""


class Login:
    def __init__(self, user: str, password: str) -> None:
        self.user = user
        """"" = none."""
        self._password = password
        self.token = ""
        self.is_needless = not user
        """There is no user, or the cluster has no authentication."""
        self.rejection = ""
        """Why etcd has rejected the user or the password; "" = it has not."""
        self._due_s = 0.0
        self._ended = asyncio.Event()
        self._ended.set()

    @property
    def is_settled(self) -> bool:
        """Whether etcd has accepted or rejected the user, or needs none."""
        return bool(self.token or self.is_needless or self.rejection)

    async def renew(self, endpoint: Endpoint) -> str:
        """Replace the token of an endpoint by a login there, unless another has just done that.
        Returns the newest token, which is the old one without a quorum."""
        with suppress(TimeoutError):  # a member that is cut off must not delay the others
            async with asyncio.timeout(SHARING_S):
                await self._ended.wait()
        if self.token == endpoint.token and time.monotonic() >= self._due_s:
            self._ended.clear()
            try:
                await self._log_in(endpoint)
            finally:
                self._ended.set()
        return self.token

    async def _log_in(self, endpoint: Endpoint) -> None:
        request = rpc.AuthenticateRequest(name=self.user, password=self._password)
        connection = AsyncConnection(replace(endpoint, token=""))
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await connection.connect()
                result = await connection.request(AUTHENTICATE, request.SerializeToString())
        except OSError:
            return
        finally:
            connection.drop()
        if result.message is not None:
            self.token = rpc.AuthenticateResponse.FromString(result.message).token
            self.is_needless, self.rejection = False, ""
        elif result.error.endswith(NOT_ENABLED):
            self.token, self.is_needless, self.rejection = "", True, ""
        elif result.status == Status.INVALID_ARGUMENT or "authentication failed" in result.error:
            self.rejection, self._due_s = result.error, time.monotonic() + REJECTED_S
