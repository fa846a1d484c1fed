"""Applying requests of the Auth service.

Passwords arrive hashed by the member that proposed the request. Responses contain only a header,
and a token for Authenticate.

A new permission replaces the role's permission for the same key and range end. (etcd compares only
with the first permission for that key, so it may add a duplicate.)

Source: etcd server/auth/store.go, server/etcdserver/apply/apply_auth.go.
"""

from __future__ import annotations

from base64 import b64decode
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import NamedTuple

from conclave.node.machine.answer import Operation, TokenChange, TokenChangeKind
from conclave.node.machine.auth import ROOT, Auth
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.machine.errors import (
    AuthFailed,
    AuthNotEnabled,
    InvalidAuthManagement,
    NoPasswordUser,
    PermissionNotGiven,
    PermissionNotGranted,
    Refusal,
    RoleEmpty,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    RootRoleNotGranted,
    RootUserNotFound,
    UserEmpty,
    UserExists,
    UserNotFound,
)
from conclave.node.machine.permission import is_grantable
from conclave.node.machine.wire import field
from conclave.node.proto import auth, rpc


class Changed(NamedTuple):
    """The effects of a successful request."""

    effects: Sequence[Operation] = ()
    tokens: Sequence[TokenChange] = ()
    body: bytes = b""
    """The response without its header."""


Result = Changed | Refusal


def apply(
    state: Auth, kind: RequestKind, encoded: bytes, by: Credential | None, index: int
) -> Result:
    """Apply the Auth request `encoded` of the given kind. `index` is its log index.

    Raises: DecodeError, if the bytes are not a message of this kind.
    """
    if kind is RequestKind.AUTHENTICATE:
        return _authenticate(state, encoded, index)
    return state.check_admin(by) or _APPLY[kind](state, encoded)


def _enable(state: Auth, encoded: bytes) -> Result:
    rpc.AuthEnableRequest.FromString(encoded)
    if state.enabled:
        return Changed()
    root = state.user(ROOT)
    if root is None:
        return RootUserNotFound()
    if ROOT not in root.roles:
        return RootRoleNotGranted()
    return Changed([state.switch(enabled=True)])


def _disable(state: Auth, encoded: bytes) -> Result:
    rpc.AuthDisableRequest.FromString(encoded)
    if not state.enabled:
        return Changed()
    effects = state.commit([state.switch(enabled=False)])
    return Changed(effects, [TokenChange(TokenChangeKind.ALL_REVOKED)])


def _authenticate(state: Auth, encoded: bytes, index: int) -> Result:
    """Assign a simple token, made of a random part and the log index, after a correct password.

    Other types of tokens have no random part in the request; the answering member creates them.
    """
    request = rpc.InternalAuthenticateRequest.FromString(encoded)
    if not state.enabled:
        return AuthNotEnabled()
    user = state.user(request.name)
    if user is None or user.options.no_password:
        return AuthFailed()
    if not request.simple_token:
        return Changed()
    token = f"{request.simple_token}.{index}"
    assigned = TokenChange(TokenChangeKind.ASSIGNED, request.name, token)
    return Changed((), [assigned], field(2, token.encode()))


def _user_add(state: Auth, encoded: bytes) -> Result:
    request = rpc.AuthUserAddRequest.FromString(encoded)
    if not request.name:
        return UserEmpty()
    if state.user(request.name) is not None:
        return UserExists()
    user = auth.User(name=request.name.encode())
    user.options.CopyFrom(request.options)
    user.options.SetInParent()  # etcd always stores this field
    if not user.options.no_password:
        password = _hash(request.hashedPassword)
        if password is None:
            return NoPasswordUser()
        user.password = password
    return Changed(state.commit([state.write_user(user)]))


def _user_delete(state: Auth, encoded: bytes) -> Result:
    name = rpc.AuthUserDeleteRequest.FromString(encoded).name
    if state.enabled and name == ROOT:
        return InvalidAuthManagement()
    if state.user(name) is None:
        return UserNotFound()
    return Changed(state.commit([state.delete_user(name)]), [_revoked(name)])


def _user_change_password(state: Auth, encoded: bytes) -> Result:
    request = rpc.AuthUserChangePasswordRequest.FromString(encoded)
    found = state.user(request.name)
    if found is None:
        return UserNotFound()
    user = _copy(found)
    user.password = b""
    if not user.options.no_password:
        password = _hash(request.hashedPassword)
        if password is None:
            return NoPasswordUser()
        user.password = password
    return Changed(state.commit([state.write_user(user)]), [_revoked(request.name)])


def _user_grant_role(state: Auth, encoded: bytes) -> Result:
    request = rpc.AuthUserGrantRoleRequest.FromString(encoded)
    found = state.user(request.user)
    if found is None:
        return UserNotFound()
    if request.role != ROOT and state.role(request.role) is None:
        return RoleNotFound()
    if request.role in found.roles:
        return Changed()
    return Changed(state.commit([_with_roles(state, found, [*found.roles, request.role])]))


def _user_revoke_role(state: Auth, encoded: bytes) -> Result:
    request = rpc.AuthUserRevokeRoleRequest.FromString(encoded)
    if state.enabled and request.name == ROOT and request.role == ROOT:
        return InvalidAuthManagement()
    found = state.user(request.name)
    if found is None:
        return UserNotFound()
    if request.role not in found.roles:
        return RoleNotGranted()
    return Changed(state.commit([_without_role(state, found, request.role)]))


def _role_add(state: Auth, encoded: bytes) -> Result:
    name = rpc.AuthRoleAddRequest.FromString(encoded).name
    if not name:
        return RoleEmpty()
    if state.role(name) is not None:
        return RoleExists()
    return Changed(state.commit([state.add_role(name)]))


def _role_delete(state: Auth, encoded: bytes) -> Result:
    name = rpc.AuthRoleDeleteRequest.FromString(encoded).role
    if state.enabled and name == ROOT:
        return InvalidAuthManagement()
    if state.role(name) is None:
        return RoleNotFound()
    users = [user for user in map(state.user, state.users()) if user and name in user.roles]
    effects = [_without_role(state, user, name) for user in users]
    return Changed(state.commit([state.delete_role(name), *effects]))


def _role_grant_permission(state: Auth, encoded: bytes) -> Result:
    request = rpc.AuthRoleGrantPermissionRequest.FromString(encoded)
    if not request.HasField("perm"):
        return PermissionNotGiven()
    granted = request.perm
    if not is_grantable(granted.key, granted.range_end):
        return InvalidAuthManagement()
    found = state.role(request.name)
    if found is None:
        return RoleNotFound()
    places = _places_of(found, granted.key)
    permissions = list(found.keyPermission[places])
    for place, permission in enumerate(permissions):
        if permission.range_end == granted.range_end:
            permissions[place] = granted
            break
    else:
        permissions.append(granted)
    return Changed(state.commit([state.replace_permissions(request.name, places, permissions)]))


def _role_revoke_permission(state: Auth, encoded: bytes) -> Result:
    request = rpc.AuthRoleRevokePermissionRequest.FromString(encoded)
    found = state.role(request.role)
    if found is None:
        return RoleNotFound()
    places = _places_of(found, request.key)
    permissions = found.keyPermission[places]
    left = [each for each in permissions if each.range_end != request.range_end]
    if len(left) == len(permissions):
        return PermissionNotGranted()
    return Changed(state.commit([state.replace_permissions(request.role, places, left)]))


_APPLY: dict[RequestKind, Callable[[Auth, bytes], Result]] = {
    RequestKind.AUTH_ENABLE: _enable,
    RequestKind.AUTH_DISABLE: _disable,
    RequestKind.USER_ADD: _user_add,
    RequestKind.USER_DELETE: _user_delete,
    RequestKind.USER_CHANGE_PASSWORD: _user_change_password,
    RequestKind.USER_GRANT_ROLE: _user_grant_role,
    RequestKind.USER_REVOKE_ROLE: _user_revoke_role,
    RequestKind.ROLE_ADD: _role_add,
    RequestKind.ROLE_DELETE: _role_delete,
    RequestKind.ROLE_GRANT_PERMISSION: _role_grant_permission,
    RequestKind.ROLE_REVOKE_PERMISSION: _role_revoke_permission,
}

KINDS = (RequestKind.AUTHENTICATE, *_APPLY)
"""The request kinds that `apply` accepts."""


def _hash(encoded: str) -> bytes | None:
    """Decode the hash of a password, or return None if it is malformed. Whether it is a bcrypt hash
    is checked at the next login."""
    try:
        return b64decode(encoded.replace("\r", "").replace("\n", ""), validate=True)
    except ValueError:
        return None


def _revoked(name: str) -> TokenChange:
    return TokenChange(TokenChangeKind.USER_REVOKED, name)


def _copy(user: auth.User) -> auth.User:
    copy = auth.User()
    copy.CopyFrom(user)
    return copy


def _with_roles(state: Auth, user: auth.User, roles: Sequence[str]) -> Operation:
    changed = _copy(user)
    changed.roles[:] = sorted(roles)
    return state.write_user(changed)


def _without_role(state: Auth, user: auth.User, role: str) -> Operation:
    changed = _copy(user)
    changed.roles.remove(role)
    return state.write_user(changed)


def _places_of(role: auth.Role, key: bytes) -> slice:
    """The permissions that begin at `key`. A role's permissions are sorted by key, as in etcd."""
    permissions, by_key = role.keyPermission, attrgetter("key")
    return slice(
        bisect_left(permissions, key, key=by_key), bisect_right(permissions, key, key=by_key)
    )
