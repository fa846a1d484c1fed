"""Says when an etcd token must be replaced, for the blocking and the asynchronous clients. Pure.

    token     stops working                              response
    simple    after its TTL, or when a member restarts   invalid auth token
    simple    after a restore, which shortens the log    none: the member waits for its log index
    JWT       after its TTL                              invalid auth token
    JWT       after any change of users or roles         revision … is old

Source: etcd server/auth/store.go (AuthInfoFromCtx, isOpPermitted) and simple_token.go.
"""

from __future__ import annotations

from typing import Final

UNKNOWN: Final = "invalid auth token"
NEEDS_LOGIN: Final = (
    "user name is empty",
    UNKNOWN,
    "revision of auth store is old",
    "revision in header is old",  # early releases of 3.5, and the maintenance requests of all 3.5
)
"""The ends of the errors that a new token can resolve. The prefix and the gRPC status differ
between releases and requests. A refused request has had no effect, so it can be repeated."""
NOT_ENABLED: Final = "authentication is not enabled"
"""The end of the response to a login if requests need no token."""
REJECTED: Final = "invalid user ID or password"
REJECTED_S: Final = 30.0
"""The pause after a wrong password. Each attempt costs the member a password hash."""
