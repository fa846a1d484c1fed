"""Explains the deletion of a key by its lease. Pure.

etcd's event does not say why a key was deleted. The proxy has seen the requests of all traced
services, so it knows the leases of their keys, and when each lease was renewed last. It names no
cause for a key that such a service has asked to delete. The cause is wrong if an untraced client
has kept the lease alive, and has then deleted the key.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from math import inf
from typing import Any, Final, NamedTuple, TypeVar

ENTRIES_MAX: Final = 20_000
"""Of keys, and of leases. The oldest are forgotten."""
Value = TypeVar("Value")


class Lease(NamedTuple):
    """A lease that a service has granted or renewed."""

    due_ms: float
    """The earliest time at which it can expire."""
    revoked: bool = False
    """A service has asked to revoke it."""


class Leases:
    """The leases that the proxy has seen. Times are milliseconds of one clock."""

    def __init__(self) -> None:
        self._leases: dict[int, Lease] = {}
        self._keys: dict[int, tuple[int, int]] = {}
        """By the hash of a key, which may be large: its lease, and since which revision."""

    def asked(self, method: str, request: Any) -> None:
        """Note a request. A deletion counts at once: its event may precede its response."""
        if method == "Lease/LeaseRevoke" and request.ID in self._leases:
            self._leases[request.ID] = self._leases[request.ID]._replace(revoked=True)
        for key in _deleted_keys(method, request):
            self._keys.pop(hash(key), None)

    def succeeded(self, method: str, request: Any, response: Any, sent_ms: float) -> None:
        """Note the response to a request."""
        if method in ("Lease/LeaseGrant", "Lease/LeaseKeepAlive") and response.TTL > 0:
            _remember(self._leases, response.ID, Lease(sent_ms + 1e3 * response.TTL))
        for key, lease in _written_keys(method, request, response):
            if lease:
                _remember(self._keys, hash(key), (lease, response.header.revision))
            else:
                self._keys.pop(hash(key), None)

    def changed(self, pair: Any) -> None:
        """Note the event of a put, which any client may have sent. An event may come late, so it
        only corrects a key that is known."""
        _, since = self._keys.get(hash(pair.key), (0, inf))
        if pair.mod_revision > since:
            self._keys[hash(pair.key)] = pair.lease, pair.mod_revision

    def cause(self, key: bytes, revision: int, now_ms: float) -> str:
        """Return why a key was deleted at a revision; "" = not by its lease, or unknown."""
        number, since = self._keys.get(hash(key), (0, 0))
        lease = self._leases.get(number)
        if lease is None or revision <= since:
            return ""
        causes = []
        if now_ms >= lease.due_ms:
            causes.append("expired")
        if lease.revoked:
            causes.append("revoked")
        return f"lease {number:x} {' or '.join(causes)}" if causes else ""


def _remember(entries: dict[int, Value], key: int, value: Value) -> None:
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > ENTRIES_MAX:
        del entries[next(iter(entries))]


def _deleted_keys(method: str, request: Any) -> Iterator[bytes]:
    match method:
        case "KV/DeleteRange" | "Lock/Unlock":
            yield request.key
        case "Election/Resign":
            yield request.leader.key
        case "KV/Txn":
            operations = islice(chain(request.success, request.failure), ENTRIES_MAX)
            deletions = (each.request_delete_range for each in operations)
            yield from (each.key for each in deletions if each.key)


def _written_keys(method: str, request: Any, response: Any) -> Iterator[tuple[bytes, int]]:
    """Yield the keys that a request has written, each with its lease."""
    match method:
        case "KV/Put" if not request.ignore_lease:
            yield request.key, request.lease
        case "KV/Txn":
            taken = request.success if response.succeeded else request.failure
            puts = (each.request_put for each in taken if each.HasField("request_put"))
            yield from ((put.key, put.lease) for put in puts if not put.ignore_lease)
        case "Lock/Lock":
            yield response.key, request.lease
        case "Election/Campaign":
            yield response.leader.key, response.leader.lease
