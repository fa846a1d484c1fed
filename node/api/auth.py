"""etcdserverpb.Auth: users, roles, and tokens for passwords.

Changes go through the log, with the password already hashed. Those that are logged as received are
listed in `node.api.service`. Queries are linearizable reads of the applied state. In both cases the
state machine's rules decide whether the client may do it.

Authenticate reads the user's hash, compares the password with it in a thread, and assigns a token
through the log. If users or roles have changed meanwhile, it starts again.

Source: etcd server/etcdserver/v3_server.go.
"""

from __future__ import annotations

import random
from base64 import b64encode
from collections.abc import Callable
from functools import partial
from string import ascii_letters

from google.protobuf.message import Message

from conclave.node.api.call import Call
from conclave.node.api.errors import GrpcError
from conclave.node.api.member import Member, Outcome
from conclave.node.auth.passwords import PasswordRefused
from conclave.node.auth.tokens import CannotSign
from conclave.node.machine.auth import ROOT
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import (
    AuthFailed,
    AuthNotEnabled,
    AuthOldRevision,
    NoPasswordUser,
    Refusal,
    RoleNotFound,
    TooManyRequests,
    UserNotFound,
)
from conclave.node.proto import auth, rpc
from conclave.transport.grpc import Status

ATTEMPTS_MAX = 8
"""How often a password is checked again because users or roles have changed meanwhile."""
ROOT_PERMISSION = auth.Permission(permType="READWRITE", range_end=b"\0")
"""RoleGet reports this for the role root: all keys."""
CANNOT_SIGN = GrpcError(Status.UNKNOWN, "auth: token signing attempted with verify-only key")


class Auth:
    """Handlers for all methods of the service."""

    def __init__(self, member: Member, rng: random.Random) -> None:
        """`rng` generates tokens, so it must be unpredictable."""
        self._member = member
        self._rng = rng

    def status(self, call: Call, message: bytes) -> None:
        """Answer whether authentication is enabled. Anyone may ask, also without a token."""
        rpc.AuthStatusRequest.FromString(message)

        def query() -> Message | Refusal:
            state = self._member.machine.auth
            return rpc.AuthStatusResponse(enabled=state.enabled, authRevision=state.revision)

        self._query(call, query)

    def authenticate(self, call: Call, message: bytes) -> None:
        """Exchange a password for a token."""
        self._authenticate(call, rpc.AuthenticateRequest.FromString(message), ATTEMPTS_MAX)

    # Users.

    def user_add(self, call: Call, message: bytes) -> None:
        """Add a user with the hash of its password. A hash sent by the client is ignored."""
        request = rpc.AuthUserAddRequest.FromString(message)
        if request.options.no_password:
            request.password = ""
            self._propose(RequestKind.USER_ADD, request, call)
        else:
            self._propose_with_hash(RequestKind.USER_ADD, request, call)

    def user_get(self, call: Call, message: bytes) -> None:
        """Answer the roles of a user. Root and the user itself may ask."""
        name = rpc.AuthUserGetRequest.FromString(message).name

        def query() -> Message | Refusal:
            state, credential = self._member.machine.auth, call.credential
            refusal = state.check_admin(credential)
            if refusal is not None and name != (credential.name if credential else ""):
                return refusal
            user = state.user(name)
            return UserNotFound() if user is None else rpc.AuthUserGetResponse(roles=user.roles)

        self._query(call, query)

    def user_list(self, call: Call, message: bytes) -> None:
        rpc.AuthUserListRequest.FromString(message)

        def query() -> Message | Refusal:
            state = self._member.machine.auth
            refusal = state.check_admin(call.credential)
            return refusal or rpc.AuthUserListResponse(users=state.users())

        self._query(call, query)

    def user_change_password(self, call: Call, message: bytes) -> None:
        """Change a password, or set a hash if no password is given. The user's tokens are
        revoked."""
        request = rpc.AuthUserChangePasswordRequest.FromString(message)
        if request.password:
            self._propose_with_hash(RequestKind.USER_CHANGE_PASSWORD, request, call)
        else:
            self._propose(RequestKind.USER_CHANGE_PASSWORD, request, call)

    # Roles.

    def role_get(self, call: Call, message: bytes) -> None:
        """Answer the permissions of a role. Root and users with the role may ask."""
        name = rpc.AuthRoleGetRequest.FromString(message).role

        def query() -> Message | Refusal:
            state, credential = self._member.machine.auth, call.credential
            refusal = state.check_admin(credential)
            user = state.user(credential.name) if credential else None
            if refusal is not None and (user is None or name not in user.roles):
                return refusal
            role = state.role(name)
            if role is None:
                return RoleNotFound()
            permissions = [ROOT_PERMISSION] if name == ROOT else role.keyPermission
            return rpc.AuthRoleGetResponse(perm=permissions)

        self._query(call, query)

    def role_list(self, call: Call, message: bytes) -> None:
        rpc.AuthRoleListRequest.FromString(message)

        def query() -> Message | Refusal:
            state = self._member.machine.auth
            refusal = state.check_admin(call.credential)
            return refusal or rpc.AuthRoleListResponse(roles=state.roles())

        self._query(call, query)

    # Shared steps.

    def _query(self, call: Call, query: Callable[[], Message | Refusal]) -> None:
        """Answer with the result of `query`, called when a linearizable read may run."""

        def on_read_index(read_error: Refusal | None) -> None:
            found = read_error or query()
            if isinstance(found, Refusal):
                call.refuse(found)
            else:
                call.respond(found)

        self._member.read(on_read_index)

    def _propose(
        self,
        kind: RequestKind,
        request: rpc.AuthUserAddRequest | rpc.AuthUserChangePasswordRequest,
        call: Call,
    ) -> None:
        self._member.propose(kind, request.SerializeToString(), call.done, call)

    def _propose_with_hash(
        self,
        kind: RequestKind,
        request: rpc.AuthUserAddRequest | rpc.AuthUserChangePasswordRequest,
        call: Call,
    ) -> None:
        """Replace the password by its hash and propose the request. The password itself is never
        stored."""
        passwords = self._member.passwords
        if passwords.full:
            call.refuse(TooManyRequests())
            return
        password, request.password = request.password, ""

        def hashed(found: bytes | PasswordRefused) -> None:
            if isinstance(found, PasswordRefused):
                call.fail(GrpcError(Status.UNKNOWN, str(found)))
            elif not call.over:
                request.hashedPassword = b64encode(found).decode()
                self._propose(kind, request, call)

        passwords.hash(password, hashed, partial(_is_awaited, call))

    def _authenticate(self, call: Call, request: rpc.AuthenticateRequest, attempts: int) -> None:
        def on_read_index(read_error: Refusal | None) -> None:
            refusal = read_error or self._check_password(call, request, attempts)
            if refusal is not None:
                call.refuse(refusal)

        if attempts:
            self._member.read(on_read_index)
        else:
            call.refuse(AuthOldRevision())

    def _check_password(
        self, call: Call, request: rpc.AuthenticateRequest, attempts: int
    ) -> Refusal | None:
        """Start to compare the password with the user's hash, or return why the request fails at
        once."""
        state, passwords = self._member.machine.auth, self._member.passwords
        if not state.enabled:
            return AuthNotEnabled()
        user = state.user(request.name)
        if user is None:
            return AuthFailed()
        if user.options.no_password:
            return NoPasswordUser()
        if passwords.full:
            return TooManyRequests()
        revision = state.revision

        def checked(matches: bool) -> None:
            if not matches:
                call.refuse(AuthFailed())
            elif not call.over:
                self._assign_token(call, request, revision, attempts)

        passwords.check(request.password, user.password, checked, partial(_is_awaited, call))
        return None

    def _assign_token(
        self, call: Call, request: rpc.AuthenticateRequest, revision: int, attempts: int
    ) -> None:
        """Assign a token through the log. The log entry does not contain the password."""
        kind = self._member.tokens.kind
        token = "".join(self._rng.choices(ascii_letters, k=16)) if kind.simple else ""
        entry = rpc.InternalAuthenticateRequest(name=request.name, simple_token=token)

        def done(outcome: Outcome) -> None:
            if isinstance(outcome, Refusal):
                call.refuse(outcome)
            elif self._member.machine.auth.revision != revision:
                self._authenticate(call, request, attempts - 1)
            elif kind.simple:
                call.done(outcome)
            else:
                self._sign_token(call, request.name, revision)

        self._member.propose(RequestKind.AUTHENTICATE, entry.SerializeToString(), done, call)

    def _sign_token(self, call: Call, name: str, revision: int) -> None:
        try:
            token = self._member.tokens.kind.sign(name, revision)
        except CannotSign:
            call.fail(CANNOT_SIGN)
        else:
            call.respond(rpc.AuthenticateResponse(token=token))


def _is_awaited(call: Call) -> bool:
    """Whether the client still waits. A call that the client has cancelled ends here."""
    if not call.over and not call.connection.awaits(call):
        call.abandon(Status.CANCELLED)
    return not call.over
