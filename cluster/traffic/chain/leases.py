"""Explains the deletion of a key by its lease. Pure.

etcd's event does not say why a key was deleted. The proxy has seen the requests of all traced
services, so it knows the lease of their keys, and when that lease was renewed last.
"""

from __future__ import annotations

from typing import Final, TypeVar

ENTRIES_MAX: Final = 20_000
"""Of keys, and of leases. The oldest are forgotten."""
Key = TypeVar("Key")
Value = TypeVar("Value")


class Leases:
    """The leases that the proxy has seen. Times are milliseconds of one clock."""

    def __init__(self) -> None:
        self._due_ms: dict[int, float | None] = {}
        """The earliest time at which each lease can expire; None = it was revoked."""
        self._of_key: dict[str, int] = {}

    def renewed(self, lease: int, sent_ms: float, ttl_s: int) -> None:
        """Note a grant or a keep-alive that has succeeded."""
        _remember(self._due_ms, lease, sent_ms + 1e3 * ttl_s)

    def revoked(self, lease: int) -> None:
        """Note that a service has asked to revoke a lease."""
        _remember(self._due_ms, lease, None)

    def written(self, key: str, lease: int) -> None:
        """Note the lease of a key; 0 = it has none, or a service has asked to delete it."""
        if lease:
            _remember(self._of_key, key, lease)
        else:
            self._of_key.pop(key, None)

    def cause(self, key: str, now_ms: float) -> str:
        """Return why a key was deleted; "" = not by its lease, or unknown."""
        lease = self._of_key.get(key, 0)
        if lease not in self._due_ms:
            return ""
        due_ms = self._due_ms[lease]
        if due_ms is None:
            return f"lease {lease:x} revoked"
        return f"lease {lease:x} expired" if now_ms >= due_ms else ""


def _remember(entries: dict[Key, Value], key: Key, value: Value) -> None:
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > ENTRIES_MAX:
        del entries[next(iter(entries))]
