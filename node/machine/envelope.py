"""The envelope: the format of a request in a log entry, with its kind, its sender and the user.

    kind u8 │ form u8 │ origin u64 │ sequence u64 │ [credential │] protobuf bytes of the client

    form 1   a client without a user: no credential
    form 2   a client with a user:    auth revision u64 │ length u32 │ name
    form 3   the member itself:       no credential

Numbers are little-endian. *Origin* is the ID of the proposing member, *sequence* its number for the
request. That member uses them to find the waiting client; the state machine ignores them. The
proposing member also adds the credential, which every member checks when it applies the entry.
"""

from __future__ import annotations

from enum import IntEnum
from struct import Struct
from typing import NamedTuple

from conclave.node.errors import InvariantViolated, check

HEADER = Struct("<BBQQ")
_CREDENTIAL = Struct("<QI")
BY_NOBODY, _BY_USER, _BY_MEMBER = 1, 2, 3

OVERHEAD_BYTES = HEADER.size
"""Size of an envelope without a credential."""


class Credential(NamedTuple):
    """An authenticated user, and the auth revision at which it was authenticated."""

    name: str
    revision: int


MEMBER = Credential("", 0)
"""The credential of requests by a member itself, such as the end of a lease. They need no
permission. Compared by identity; no user has an empty name."""


class RequestKind(IntEnum):
    """The type of a request in the log. The numbers are stored on disk: never reuse one.

    Numbers from 32 on are requests of the Auth service.
    """

    PUT = 1
    DELETE_RANGE = 2
    TXN = 3
    COMPACT = 4
    LEASE_GRANT = 5
    LEASE_REVOKE = 6
    ALARM = 7
    MEMBER_PUBLISH = 8
    """`etcdserverpb.Member`: a member publishes its name and URLs."""
    MEMBER_ADD = 9
    MEMBER_REMOVE = 10
    MEMBER_PROMOTE = 11
    """`etcdserverpb.Member`, in the context of a configuration change."""
    MEMBER_UPDATE = 12
    """`etcdserverpb.Member`: an operator changes a member's peer URLs."""
    STATE_CHECK = 13
    """Empty. Every member computes the checksum of its state at this index. Changes nothing."""
    LEASE_CHECKPOINT = 14
    """`etcdserverpb.LeaseCheckpointRequest`: the remaining time of some leases, by the leader's
    clock."""
    DOWNGRADE = 15
    """`etcdserverpb.DowngradeRequest`: ENABLE with a target as major.minor.0, or CANCEL."""
    AUTH_ENABLE = 32
    AUTH_DISABLE = 33
    AUTHENTICATE = 34
    """`etcdserverpb.InternalAuthenticateRequest`: a client has sent the correct password."""
    USER_ADD = 35
    USER_DELETE = 36
    USER_CHANGE_PASSWORD = 37
    USER_GRANT_ROLE = 38
    USER_REVOKE_ROLE = 39
    ROLE_ADD = 40
    ROLE_DELETE = 41
    ROLE_GRANT_PERMISSION = 42
    ROLE_REVOKE_PERMISSION = 43


class Envelope(NamedTuple):
    """The decoded data of an entry. `kind` may be unknown to this release."""

    kind: int
    origin: int
    sequence: int
    request: bytes
    credential: Credential | None = None
    """None if the client has no user."""


def pack(
    kind: int, origin: int, sequence: int, request: bytes, credential: Credential | None = None
) -> bytes:
    """Encode a request as entry data. `origin` and `sequence` are uint64."""
    if credential is None:
        return HEADER.pack(kind, BY_NOBODY, origin, sequence) + request
    if credential is MEMBER:
        return HEADER.pack(kind, _BY_MEMBER, origin, sequence) + request
    name = credential.name.encode()
    head = HEADER.pack(kind, _BY_USER, origin, sequence)
    return head + _CREDENTIAL.pack(credential.revision, len(name)) + name + request


def unpack(data: bytes) -> Envelope:
    """Decode entry data.

    Raises: InvariantViolated, if the data is not an envelope, or has the format of a later release.
    """
    check(len(data) >= OVERHEAD_BYTES, "an entry is too short for its envelope")
    kind, form, origin, sequence = HEADER.unpack_from(data)
    if form == BY_NOBODY:
        return Envelope(kind, origin, sequence, data[OVERHEAD_BYTES:], None)
    if form == _BY_MEMBER:
        return Envelope(kind, origin, sequence, data[OVERHEAD_BYTES:], MEMBER)
    check(form == _BY_USER, f"unknown envelope format {form}")
    start = OVERHEAD_BYTES + _CREDENTIAL.size
    check(len(data) >= start, "an entry is too short for its credential")
    revision, length = _CREDENTIAL.unpack_from(data, OVERHEAD_BYTES)
    check(len(data) >= start + length, "an entry is too short for its user name")
    try:
        name = data[start : start + length].decode()
    except UnicodeDecodeError as error:
        raise InvariantViolated(f"an entry's user name is not valid UTF-8: {error}") from error
    return Envelope(kind, origin, sequence, data[start + length :], Credential(name, revision))
