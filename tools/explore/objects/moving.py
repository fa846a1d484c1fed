"""Finds a value that is on another item of a status list in each clean run. Pure.

    status.members[name=db-1].isLeader     true in one clean run, absent in the next
    status.members[name=db-2].isLeader     absent, and then true

A real application decides such a role by chance. A later run may give it to any other item, so the
field needs a mask in all of them.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

from conclave.tools.explore.objects.snapshot import Objects

IN_ITEM: Final = re.compile(r"(?P<list>status\.[\w.]+)\[\w+=[^\]]+\](?P<leaf>\.[\w.]+)")


class Moving(NamedTuple):
    """A field of all items of one list."""

    object: str
    list: str
    leaf: str
    values: frozenset[str | None]

    def fields_in(self, objects: Objects) -> Iterator[str]:
        """Yield its path in each item that these objects have."""
        for fields in objects.get(self.object, ()):
            for found in filter(None, map(IN_ITEM.fullmatch, fields)):
                if found["list"] == self.list:
                    yield found[0].removesuffix(found["leaf"]) + self.leaf


def moving_fields(varying: Mapping[tuple[int, str, str], Collection[str | None]]) -> list[Moving]:
    """Return the fields that have had the same values in two items after one step.

    Args:
        varying: the values of the clean runs, by step, object and field.
    """
    items = Counter[tuple[int, Moving]]()
    for (step, title, field), values in varying.items():
        found = IN_ITEM.fullmatch(field)
        if found and not found["list"].endswith("onditions"):  # each has its own meaning
            items[step, Moving(title, found["list"], found["leaf"], frozenset(values))] += 1
    return [moving for (_, moving), count in items.items() if count > 1]
