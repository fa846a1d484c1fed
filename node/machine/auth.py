"""Users, roles and permissions.

    user ──has──► roles ──have──► permissions: intervals of keys to read, to write, or both

While authentication is enabled, a request without a user is refused. Each change of users, roles or
permissions increases the auth revision. A request carries the revision at which its client was
authenticated, and an older one is refused, because the user may have changed. The role `root` has
all permissions and may manage users; it can be granted without being created.

Users and roles are kept in memory, because every request needs them and there are few.
`auth_change` applies changes to them, `access` defines what each request needs, and `node.auth`
hashes passwords and manages tokens.

Source: etcd server/auth/store.go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain

from conclave.node.machine.answer import Operation
from conclave.node.machine.envelope import MEMBER, Credential
from conclave.node.machine.errors import (
    AuthOldRevision,
    PermissionDenied,
    Refusal,
    UserEmpty,
    UserNotFound,
)
from conclave.node.machine.permission import Grant, Intervals, allowed, grant_of
from conclave.node.machine.record import (
    AUTH_ENABLED,
    AUTH_REVISION,
    ROLE,
    USER,
    number,
    table_end,
    unpack_number,
)
from conclave.node.machine.view import View
from conclave.node.proto import auth

ROOT = "root"
"""The user that must exist to enable authentication, and the role that it must have."""
FIRST_REVISION = 1
"""The auth revision of a store that never had a user, as in etcd."""
ON, OFF = b"\x01", b"\x00"


class Auth:
    """The current users and roles."""

    __slots__ = ("_allowed", "_grants", "_of_user", "_roles", "_users", "enabled", "revision")

    def __init__(self, view: View) -> None:
        """Load them from `view`."""
        self.enabled = view.get(AUTH_ENABLED) == ON
        """Whether authentication is enabled. Every request reads this."""
        stored = view.get(AUTH_REVISION)
        self.revision = FIRST_REVISION if stored is None else unpack_number(stored)
        users = (auth.User.FromString(stored) for _, stored in view.scan(USER, table_end(USER)))
        self._users = {user.name.decode(): user for user in users}
        roles = (auth.Role.FromString(stored) for _, stored in view.scan(ROLE, table_end(ROLE)))
        self._roles = {role.name.decode(): role for role in roles}
        self._grants: dict[str, list[Grant]] = {}
        """For each role, its permissions in the same order."""
        for name, role in self._roles.items():
            self._grants[name] = list(map(grant_of, role.keyPermission))
        # Merging permissions costs roles × permissions. It happens at a user's first request, and
        # users with the same roles share the result. Every change clears both caches.
        self._allowed: dict[tuple[tuple[str, ...], bool], Intervals] = {}
        self._of_user: dict[tuple[str, bool], Intervals] = {}

    # Reading.

    def user(self, name: str) -> auth.User | None:
        """The user with this name, or None. Do not modify it."""
        return self._users.get(name)

    def role(self, name: str) -> auth.Role | None:
        """The role with this name, or None. Do not modify it."""
        return self._roles.get(name)

    def users(self) -> list[str]:
        """The names of all users, sorted."""
        return sorted(self._users)

    def roles(self) -> list[str]:
        """The names of all roles, sorted."""
        return sorted(self._roles)

    # Checks. None means allowed, which is always the result while authentication is disabled.

    def check_user(self, by: Credential | None) -> Refusal | None:
        """Check that the request has a user. Refuses with UserEmpty."""
        return UserEmpty() if self.enabled and by is None else None

    def check_admin(self, by: Credential | None) -> Refusal | None:
        """Check that the user has the role root. Refuses with UserEmpty, UserNotFound,
        PermissionDenied."""
        if not self.enabled or by is MEMBER:
            return None
        if by is None:
            return UserEmpty()
        user = self._users.get(by.name)
        if user is None:
            return UserNotFound()
        return None if ROOT in user.roles else PermissionDenied()

    def check_read(self, by: Credential | None, lo: bytes, hi: bytes | None) -> Refusal | None:
        """Check read permission on the keys `[lo, hi)`. Refuses like `check_write`."""
        return self._check(by, lo, hi, write=False)

    def check_write(self, by: Credential | None, lo: bytes, hi: bytes | None) -> Refusal | None:
        """Check write permission on the keys `[lo, hi)`. Refuses with UserEmpty, AuthOldRevision,
        PermissionDenied."""
        return self._check(by, lo, hi, write=True)

    def check_current(self, by: Credential | None) -> Refusal | None:
        """Check that a credential has exactly the current auth revision. etcd requires this of
        reads, and reports a future revision as an old one. Refuses with AuthOldRevision."""
        if not self.enabled or by is None or by is MEMBER:
            return None
        return None if by.revision == self.revision else AuthOldRevision()

    def check_keys(
        self, by: Credential | None, keys_from: Callable[[bytes], Iterator[bytes]], *, write: bool
    ) -> Refusal | None:
        """Check a permission on a set of keys; see `Intervals.covers_keys`.

        Root is allowed at any auth revision. Refuses like `check_write`.
        """
        if self.check_admin(by) is None or (first := next(keys_from(b""), None)) is None:
            return None
        refusal = self._check(by, first, first + b"\0", write=write)
        if refusal is not None:
            return refusal
        assert by is not None
        covered = self._allowed_to(by.name, write=write).covers_keys(keys_from)
        return None if covered else PermissionDenied()

    def _check(
        self, by: Credential | None, lo: bytes, hi: bytes | None, *, write: bool
    ) -> Refusal | None:
        if not self.enabled or by is MEMBER:
            return None
        if by is None:
            return UserEmpty()
        if by.revision < self.revision:
            return AuthOldRevision()
        user = self._users.get(by.name)
        if user is None:
            return PermissionDenied()
        if ROOT in user.roles:
            return None
        covered = self._allowed_to(by.name, write=write).covers(lo, hi)
        return None if covered else PermissionDenied()

    def _allowed_to(self, name: str, *, write: bool) -> Intervals:
        if (name, write) not in self._of_user:
            roles = tuple(self._users[name].roles)
            if (roles, write) not in self._allowed:
                grants = chain.from_iterable(self._grants.get(role, ()) for role in roles)
                self._allowed[roles, write] = allowed(grants, write=write)
            self._of_user[name, write] = self._allowed[roles, write]
        return self._of_user[name, write]

    # Changes. Each method returns the records to write.

    def switch(self, *, enabled: bool) -> Operation:
        """Enable or disable authentication."""
        self.enabled = enabled
        return AUTH_ENABLED, ON if enabled else OFF

    def commit(self, operations: Iterable[Operation] = ()) -> list[Operation]:
        """Increase the auth revision after the changes in `operations`."""
        self.revision += 1
        self._allowed.clear()
        self._of_user.clear()
        return [*operations, (AUTH_REVISION, number(self.revision))]

    def write_user(self, user: auth.User) -> Operation:
        """Add or replace a user."""
        self._users[user.name.decode()] = user
        return USER + user.name, user.SerializeToString()

    def delete_user(self, name: str) -> Operation:
        del self._users[name]
        return USER + name.encode(), None

    def add_role(self, name: str) -> Operation:
        """Add a role without permissions."""
        self._roles[name], self._grants[name] = auth.Role(name=name.encode()), []
        return ROLE + name.encode(), self._roles[name].SerializeToString()

    def replace_permissions(
        self, name: str, places: slice, permissions: Sequence[auth.Permission]
    ) -> Operation:
        """Replace some consecutive permissions of a role. The others are not read, because a role
        may have thousands."""
        role = auth.Role()
        role.CopyFrom(self._roles[name])
        del role.keyPermission[places]
        for permission in reversed(permissions):
            role.keyPermission.insert(places.start, permission)
        self._roles[name] = role
        self._grants[name][places] = map(grant_of, permissions)
        return ROLE + role.name, role.SerializeToString()

    def delete_role(self, name: str) -> Operation:
        del self._roles[name], self._grants[name]
        return ROLE + name.encode(), None
