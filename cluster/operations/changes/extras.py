"""Finds the changes that no watch shows: those of leases, users and roles.

They are log entries without a revision. So the member is asked only if its applied index has moved
more than its revision. The exception is the end of a lease that has keys, which takes a revision.
Only a snapshot has the hashes of the passwords, so a change of users costs one. It is received on
another thread, while the keys are recorded as usual.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import islice
from typing import Any, Final

from conclave.cluster.operations.changes.layout import Users, users_version
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc

LOOKUPS_MAX: Final = 4096
"""TTLs that one poll asks for. The others wait."""
LIST_PAUSE: Final = 20
"""After a list of all leases, this multiple of its duration passes until the next."""
RETRY_S: Final = 5.0


class Extras:
    """The leases and users of one recording. The polls may raise `ClientError`."""

    def __init__(self, fetch_users: Callable[[], Users], *, status_is_logged: bool) -> None:
        """`status_is_logged`: the member adds an entry to its log for AuthStatus, as etcd does."""
        self._fetch_users = fetch_users
        self._own_entries = int(status_is_logged)
        self.users = self._users_seen = (0, False)
        """The `users_version` that was recorded, and the one that the member has."""
        self._leases: set[int] = set()
        self._resumed_sum: int | None = None
        """Until the first list, only the sum of the recorded leases is known."""
        self._without_ttl: set[int] = set()
        self._news: dict[str, Any] = {}
        self._offset: int | None = None
        """The applied index minus the revision, at a time when all was known."""
        self._is_list_due, self._listed_revision = False, 0
        self._list_at_s = self._fetch_at_s = 0.0
        self._threads = ThreadPoolExecutor(1)
        self._fetch: Future[Users] | None = None
        self.error: BaseException | None = None
        """Why the last snapshot for the users has failed."""

    def begin(self, client: EtcdClient) -> None:
        """Take the present state as known, because the recording's snapshot will have it."""
        self._leases = set(client.leases())
        self.users = self._users_seen = client.auth_version()

    def resume(self, lease_sum: int, users: tuple[int, bool]) -> None:
        """Continue from a bookmark."""
        self._resumed_sum = lease_sum
        self.users = self._users_seen = users

    @property
    def lease_sum(self) -> int:
        """For the bookmark."""
        known = sum(self._leases - self._without_ttl) % 2**63
        return known if self._resumed_sum is None else self._resumed_sum

    @property
    def is_complete(self) -> bool:
        """Whether the leases and users of the last poll are recorded, or are among the `news`."""
        return not (self._is_list_due or self._without_ttl) and self.users >= self._users_seen

    def note_leases(self, leases: Iterable[int]) -> None:
        """Take the leases of keys. One may be gone before the next list."""
        new = set(leases) - self._leases
        self._leases |= new
        self._without_ttl |= new

    def poll(self, client: EtcdClient) -> None:
        """Ask a member that has just served a linearizable read."""
        before = client.status()
        if before.raftAppliedIndex - before.header.revision != self._offset:
            self._offset, self._is_list_due = None, True
            self._users_seen = client.auth_version()
        elif self._leases and before.header.revision != self._listed_revision:
            self._is_list_due = True
        if self._is_list_due and time.monotonic() >= self._list_at_s:
            self._list_leases(client)
            self._is_list_due, self._listed_revision = False, before.header.revision
            if self._offset is None:
                self._offset = self._offset_if_quiet(before, client.status())
        if asked := list(islice(self._without_ttl, LOOKUPS_MAX)):
            ttls = client.granted_ttls(asked)
            self._without_ttl.difference_update(asked)
            self._add("granted", {**self._news.get("granted", {}), **ttls})
        self._follow_users()

    def news(self) -> dict[str, Any]:
        """Take the fields for the next `Batch`."""
        news, self._news = self._news, {}
        return news

    def _add(self, field: str, value: object) -> None:
        if value:
            self._news[field] = value

    def _offset_if_quiet(self, before: rpc.StatusResponse, after: rpc.StatusResponse) -> int | None:
        is_quiet = after.raftAppliedIndex - before.raftAppliedIndex <= self._own_entries
        if is_quiet and after.header.revision == before.header.revision:
            return after.raftAppliedIndex - after.header.revision
        return None

    def _list_leases(self, client: EtcdClient) -> None:
        began_s = time.monotonic()
        present = set(client.leases())
        self._list_at_s = began_s + LIST_PAUSE * (time.monotonic() - began_s) * bool(present)
        if self._resumed_sum == sum(present) % 2**63:
            self._leases |= present
        elif self._resumed_sum is not None:
            self._news["leases"] = list(present)
        self._resumed_sum = None
        self.note_leases(present)
        self._add("revoked", [*self._news.get("revoked", ()), *(self._leases - present)])
        self._leases = present
        self._without_ttl &= present

    def _follow_users(self) -> None:
        now_s = time.monotonic()
        if self._fetch is not None and self._fetch.done():
            fetch, self._fetch = self._fetch, None
            self.error = fetch.exception()
            self._fetch_at_s = now_s + (RETRY_S if self.error else 0)
            if not self.error:
                self._news["users"] = users = fetch.result()
                self.users = users_version(users)
        if self._fetch is None and self.users < self._users_seen and now_s >= self._fetch_at_s:
            self._fetch = self._threads.submit(self._fetch_users)
