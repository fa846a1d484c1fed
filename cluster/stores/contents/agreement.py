"""Finds the stores that differ from the others at one index or revision. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from conclave.cluster.stores.formats.interface import Contents
from conclave.wording import listed


def are_equal(a: Contents, b: Contents) -> bool | None:
    """Whether two stores have the same data; None = they cannot be compared."""
    if not {a.condition, b.condition} <= {"intact", "corrupt"}:
        return None
    if (a.term, a.index) == (b.term, b.index):
        if a.digest and b.digest:
            return a.digest == b.digest
        if a.checksums and b.checksums and a.revision and b.revision and a.revision != b.revision:
            return False
    own, other = dict(a.checksums), dict(b.checksums)
    if a.compacted == b.compacted and (common := own.keys() & other.keys()):
        return own[max(common)] == other[max(common)]
    return None


def compared(stores: Mapping[str, Contents]) -> dict[str, Contents]:
    """A store is corrupt if another one differs from it, and has more stores on its side."""
    sides = {name: 1 + len(_others(stores, name, equal=True)) for name in stores}
    return {
        name: replace(contents, condition="corrupt", detail="it differs from the other stores")
        if any(sides[other] > sides[name] for other in _others(stores, name, equal=False))
        else contents
        for name, contents in stores.items()
    }


def is_unchecked(stores: Mapping[str, Contents], name: str) -> bool:
    """Whether no other store can be compared with this one."""
    return not (_others(stores, name, equal=True) or _others(stores, name, equal=False))


def disputes(stores: Mapping[str, Contents], name: str) -> Iterator[str]:
    """Warn if a store differs from one that no majority has shown to be corrupt."""
    if rivals := [e for e in _others(stores, name, equal=False) if stores[e].condition == "intact"]:
        yield f"the data of {listed([name, *rivals])} differs, and no majority shows which is right"


def _others(stores: Mapping[str, Contents], name: str, *, equal: bool) -> list[str]:
    return [e for e in stores if e != name and are_equal(stores[name], stores[e]) is equal]
