"""Finds the user of a call by its token, while authentication is enabled.

    known token ───────────────────────────────────► Credential
    token of an entry that is not applied here yet ─► linearizable read, then look again
    unknown token ─────────────────────────────────► InvalidAuthToken
    no token ──► the user that the client's certificate names, else no credential (None)

Unary calls are authenticated once (`admit`). Streams are authenticated for each request, because a
stream may outlive its token.

Source: etcd server/auth/store.go (AuthInfoFromCtx), server/etcdserver/api/v3rpc/auth.go.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.node.api.call import Call, ClientConnection, Right, StreamCall
from conclave.node.auth.tokens import assigned_at
from conclave.node.machine.envelope import Credential
from conclave.node.machine.errors import InvalidAuthToken, Refusal
from conclave.transport.grpc import Metadata

_BEARER = "Bearer "
_TOKEN_KEYS = (b"token", b"authorization")
"""Metadata keys; HTTP clients use the second."""

Found = Credential | Refusal | None


def admit(call: Call, metadata: Metadata, callback: Callable[[], None]) -> None:
    """Authenticate a unary call and check the right that its method requires. Then call `callback`,
    or refuse the call."""
    right = call.method.right
    if right is Right.NONE:
        callback()
        return

    def found(credential: Found) -> None:
        if call.over:
            return
        refusal = (
            credential if isinstance(credential, Refusal) else _check_right(call, right, credential)
        )
        if refusal is None and not isinstance(credential, Refusal):
            call.credential = credential
            callback()
        elif refusal is not None:
            call.refuse(refusal)

    _look_up(call.connection, metadata, found)


def authenticate(call: StreamCall, then: Callable[[Found], None]) -> None:
    """Authenticate a request of a stream, and pass the credential or refusal to `then`, perhaps
    after a round through Raft."""
    _look_up(call.connection, call.metadata, then)


def authenticate_or_fail(call: StreamCall, then: Callable[[Credential | None], None]) -> None:
    """Authenticate a request of a stream, and end the stream if that fails."""

    def found(credential: Found) -> None:
        if isinstance(credential, Refusal):
            call.refuse(credential)
        elif not call.over:
            call.credential = credential
            then(credential)

    _look_up(call.connection, call.metadata, found)


def token_of(metadata: Metadata) -> str | None:
    """The token in a client's metadata; None = there is none."""
    for name in _TOKEN_KEYS:
        if name in metadata:
            return metadata[name].decode(errors="replace").removeprefix(_BEARER)
    return None


def _check_right(call: Call, right: Right, credential: Credential | None) -> Refusal | None:
    auth = call.connection.member.machine.auth
    if right is Right.ROOT:
        return auth.check_admin(credential)
    return auth.check_user(credential) if right is Right.USER else None


def _look_up(
    connection: ClientConnection, metadata: Metadata, then: Callable[[Found], None]
) -> None:
    token = token_of(metadata)
    member = connection.member
    if token is None:
        name = connection.common_name
        then(Credential(name, member.machine.auth.revision) if name else None)
        return
    credential = member.tokens.find(token, member.machine.auth.revision)
    index = assigned_at(token)
    if credential is not None:
        then(credential)
    elif not member.tokens.kind.simple or index is None or index <= member.applied:
        then(InvalidAuthToken())
    else:  # assigned by a member that is ahead of this one
        member.read(lambda read_error: then(read_error or _look_up_after_read(connection, token)))


def _look_up_after_read(connection: ClientConnection, token: str) -> Found:
    member = connection.member
    return member.tokens.find(token, member.machine.auth.revision) or InvalidAuthToken()
