"""Authorises browsers for the dashboard. No I/O.

All users of this machine can connect to a port of loopback, and so can every page in the user's
browser. So there are four credentials:

    token    in the link that `conclave dashboard` prints; valid once, for ten minutes
    key      sent with each request as `authorization: Bearer KEY`; new for each supervisor
    secret   outlives the supervisor, so that an open page reconnects after a restart
    ticket   opens one path in a new tab, which cannot send the key

The page exchanges the token for key and secret with `POST /session`. The browser stores the key for
this origin, so that the page can be reloaded. Another program that later listens at this port could
read the key, but it is no longer valid then. The page sends the secret only to a server that has
proved to know it, at this port (`prove`).

Requests must name this port as their host and origin, because a foreign DNS name may point to
127.0.0.1.
"""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable

from conclave.transport.http1 import Request

INVITATION_S = 600.0
INVITATIONS_MAX = 16
KEY_BYTES = 32
NONCE_CHARS_MAX = 128


def draw_secret() -> str:
    """A random text that cannot be guessed."""
    return secrets.token_urlsafe(KEY_BYTES)


class BrowserAuth:
    """The key of one port, its unused tokens and its tickets.

    Args:
        secret: identifies the next supervisor to an open page.
        clock: seconds of a monotonic clock.
    """

    def __init__(self, port: int, secret: str, clock: Callable[[], float]) -> None:
        self.key = draw_secret()
        self.secret = secret
        self._port = port
        self._clock = clock
        names = ("127.0.0.1", "localhost")
        self._hosts = {f"{name}:{port}" for name in names} | {*(names if port == 80 else ())}
        self._invited: dict[str, float] = {}
        self._tickets: dict[str, tuple[float, str]] = {}

    def invite(self) -> str:
        """A token for one browser. When there are too many unused ones, the oldest becomes
        invalid."""
        token = draw_secret()
        self._invited[token] = self._clock() + INVITATION_S
        while len(self._invited) > INVITATIONS_MAX:
            del self._invited[next(iter(self._invited))]
        return token

    def admit(self, token: str) -> bool:
        """Whether a token is valid; it is then used up. The secret is always valid."""
        shown = token.encode(errors="replace")
        if hmac.compare_digest(self.secret.encode(), shown):
            return True
        found = [known for known in self._invited if hmac.compare_digest(known.encode(), shown)]
        return any(self._invited.pop(known) > self._clock() for known in found)

    def issue(self, path: str) -> str:
        """A ticket for one path, for the address of a new tab."""
        ticket = draw_secret()
        self._tickets[ticket] = (self._clock() + INVITATION_S, path)
        while len(self._tickets) > INVITATIONS_MAX:
            del self._tickets[next(iter(self._tickets))]
        return ticket

    def redeem(self, ticket: str) -> str | None:
        """The path of a ticket; None = unknown or expired."""
        until, path = self._tickets.get(ticket, (0.0, ""))
        return path if until > self._clock() else None

    def has_key(self, request: Request) -> bool:
        """Whether a request has the key."""
        shown = request.headers.get("authorization", "")
        return hmac.compare_digest(shown.encode(), f"Bearer {self.key}".encode())

    def names_this_server(self, request: Request) -> bool:
        """Whether a request names this server as its host, and as its origin if it has one."""
        origin = request.headers.get("origin")
        own_page = origin is None or origin.removeprefix("http://") in self._hosts
        return request.headers.get("host") in self._hosts and own_page

    def prove(self, nonce: str) -> str:
        """Prove to know the secret at this port, without revealing it. A server at another port
        cannot reuse the proof."""
        told = f"{self._port}:{nonce}"
        return hmac.digest(self.secret.encode(), told.encode(), "sha256").hex()
