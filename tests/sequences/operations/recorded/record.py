"""The keys that the acknowledged requests imply for each revision. Pure."""

from typing import NamedTuple


class Key(NamedTuple):
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


def keys_of(pairs) -> dict[bytes, Key]:
    """From etcd's `KeyValue` messages."""
    return {each.key: Key(*(getattr(each, name) for name in Key._fields)) for each in pairs}


class Record:
    """A restore jumps ahead, so no revision occurs twice."""

    def __init__(self, revision: int) -> None:
        self.states: dict[int, dict[bytes, Key]] = {revision: {}}
        self.revision = revision

    @property
    def now(self) -> dict[bytes, Key]:
        return self.states[self.revision]

    def commit(self, writes: dict[bytes, tuple[bytes, int] | None]) -> None:
        """Add a transaction. A write is a value and a lease, or None for a deletion."""
        keys, revision = dict(self.now), self.revision + 1
        for name, write in writes.items():
            if write is None:
                keys.pop(name, None)
            else:
                old = keys.get(name, Key(b"", revision, 0, 0, 0))
                keys[name] = Key(write[0], old.create_revision, revision, old.version + 1, write[1])
        if keys != self.now:
            self.states[revision], self.revision = keys, revision

    def restore(self, source: int, revision: int) -> None:
        self.states[revision], self.revision = self.states[source], revision

    def error_in(self, revision: int, found: dict[bytes, Key]) -> str:
        right = self.states[revision]
        names = sorted({name for name, _ in found.items() ^ right.items()})[:3]
        return "; ".join(f"{name} is {found.get(name)}, not {right.get(name)}" for name in names)
