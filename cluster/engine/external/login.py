"""The token of the user with which the supervisor observes an external etcd.

A login costs the cluster a password hash and an entry in its log, so all endpoints share a token.
Tokens expire, and a member that restarts may forget them.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from conclave.node.client.async_connection import AsyncConnection, Endpoint
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
NOT_ENABLED: Final = "authentication is not enabled"
TIMEOUT_S: Final = 5.0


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

    @property
    def is_settled(self) -> bool:
        """Whether etcd has accepted or rejected the user, or needs none."""
        return bool(self.token or self.is_needless or self.rejection)

    async def renew(self, endpoint: Endpoint) -> str:
        """Log in at a member, and return the new token; "" = there is none, as without a quorum."""
        request = rpc.AuthenticateRequest(name=self.user, password=self._password)
        connection = AsyncConnection(replace(endpoint, token=""))
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await connection.connect()
                result = await connection.request(AUTHENTICATE, request.SerializeToString())
        except OSError:
            return ""
        finally:
            connection.drop()
        if result.message is not None:
            self.token = rpc.AuthenticateResponse.FromString(result.message).token
            self.is_needless, self.rejection = False, ""
            return self.token
        if result.error.endswith(NOT_ENABLED):
            self.token, self.is_needless, self.rejection = "", True, ""
        elif result.status == Status.INVALID_ARGUMENT or "authentication failed" in result.error:
            self.rejection = result.error
        return ""
