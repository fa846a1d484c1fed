"""Says when an etcd token must be replaced, for the blocking and the asynchronous clients. Pure.

    token     stops working                              response
    simple    after its TTL, or when a member restarts   invalid auth token
    simple    after a restore, which shortens the log    none: the member waits for its log index
    simple    at all others, if a forced member gave it  the same, once its log is the longer one
    JWT       after its TTL                              invalid auth token
    JWT       after any change of users or roles         revision … is old

Source: etcd server/auth/store.go (AuthInfoFromCtx, isOpPermitted) and simple_token.go.
"""

from __future__ import annotations

import re
from typing import Final

from conclave.node.proto import rpc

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
TOKEN_CHECK: Final = rpc.RangeRequest(key=b"health", count_only=True, serializable=True)
"""The cheapest request for which every release checks the token."""
PROOF_S: Final = 1.0
"""A member that leaves a serializable read unanswered for this long counts as refusing a simple
token. That costs a member that is only slow one login."""


def is_simple(token: str) -> bool:
    """Whether a token ends with a log index, so that a member may wait instead of refusing it."""
    return re.fullmatch(r"[A-Za-z]+\.\d+", token) is not None
