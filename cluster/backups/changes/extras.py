"""Finds the changes that no watch shows: those of leases, users and roles.

They are log entries without a revision. So the member is asked only if its applied index has moved
more than its revision. The exception is the end of a lease that has keys, which takes a revision.
A TTL is read as soon as an event shows its lease, because it cannot be read after the lease's end.
Only a snapshot has the hashes of the passwords, so a change of users costs one. It is received on
another thread, while the keys are recorded as usual.
"""

from __future__ import annotations

import time
from array import array
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from hashlib import sha256
from itertools import islice
from typing import Any, Final

from conclave.cluster.backups.changes.layout import Users, users_version
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc

LOOKUPS: Final = 256
LOOKUP_S: Final = 0.25
"""TTLs are read in groups of `LOOKUPS`, for this long. The others wait for the next call."""
LIST_PAUSE: Final = 20
"""After a list of all leases, this multiple of its duration passes until the next."""
LEASE_COST_S_MAX: Final = 20e-6
"""A list that has taken longer for each lease has only waited, as for an election."""
RETRY_S: Final = 5.0
UNKNOWN_SUM: Final = -1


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
        self._sum: int | None = None
        """Of the recorded leases; None = they have changed since it was calculated."""
        self._without_ttl: dict[int, None] = {}
        """The leases whose TTLs are to be read, the most urgent last."""
        self._missed: set[int] = set()
        """They were gone when their TTLs were read. A client may grant their IDs again."""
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
        self._leases, self._sum = set(client.leases()), None
        self.users = self._users_seen = client.auth_version()

    def resume(self, lease_sum: int, users: tuple[int, bool]) -> None:
        """Continue from a bookmark."""
        self._resumed_sum = self._sum = lease_sum
        self.users = self._users_seen = users

    @property
    def lease_sum(self) -> int:
        """For the bookmark. If the next recorder finds other leases, it records all again."""
        if self._sum is None:
            known = self._leases.difference(self._without_ttl, self._missed)
            self._sum = _checksum(known) if self._resumed_sum is None else UNKNOWN_SUM
        return self._sum

    @property
    def is_complete(self) -> bool:
        """Whether the leases and users of the last poll are recorded, or are among the `news`."""
        return not (self._is_list_due or self._without_ttl) and self.users >= self._users_seen

    def note_leases(self, leases: set[int]) -> None:
        """Take the leases of keys. One may be gone before the next list."""
        new = (leases - self._leases) | (leases & self._missed)
        self._leases |= new
        self._missed -= new
        self._without_ttl |= dict.fromkeys(new)

    def read_ttls(self, client: EtcdClient) -> None:
        """Read the TTLs that are missing. The newest leases are the most likely to end soon."""
        end_s = time.monotonic() + LOOKUP_S
        while self._without_ttl and time.monotonic() < end_s:
            asked = list(islice(reversed(self._without_ttl), LOOKUPS))
            if ttls := client.granted_ttls(asked):
                self._news.setdefault("granted", {}).update(ttls)
                self._sum = None
            self._missed.update(each for each in asked if each not in ttls)
            for each in asked:
                del self._without_ttl[each]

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
        self.read_ttls(client)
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
        cost_s = min(time.monotonic() - began_s, LEASE_COST_S_MAX * len(present))
        self._list_at_s = began_s + LIST_PAUSE * cost_s
        if self._resumed_sum is not None and self._resumed_sum == _checksum(present):
            self._leases |= present
        elif self._resumed_sum is not None:
            self._news["leases"] = list(present)
        self._resumed_sum = self._sum = None
        self.note_leases(present)
        self._add("revoked", [*self._news.get("revoked", ()), *(self._leases - present)])
        self._leases = present
        self._missed.clear()
        self._without_ttl = {each: None for each in self._without_ttl if each in present}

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


def _checksum(leases: set[int]) -> int:
    """A plain sum would be the same for the leases 1 and 2 as for the lease 3."""
    return int.from_bytes(sha256(array("q", sorted(leases))).digest()[:6], "big")
