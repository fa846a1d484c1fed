"""Identifies a kind by its API group and its name, and chooses how titles spell it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

CORE: Final = "core"
"""The group of `apiVersion: v1`. A custom resource cannot have it, as its group needs a dot."""


class GroupKind(NamedTuple):
    """A kind in any version. Custom resources may reuse the name of a built-in kind."""

    group: str
    kind: str

    def __str__(self) -> str:
        return f"{self.kind}.{self.group}"


CLAIM: Final = GroupKind(CORE, "PersistentVolumeClaim")
DEFINITION: Final = GroupKind("apiextensions.k8s.io", "CustomResourceDefinition")
JOB: Final = GroupKind("batch", "Job")
POD: Final = GroupKind(CORE, "Pod")
SECRET: Final = GroupKind(CORE, "Secret")
SERVICE: Final = GroupKind(CORE, "Service")
STATEFUL_SET: Final = GroupKind("apps", "StatefulSet")


def group_kind_of(document: Mapping[str, Any]) -> GroupKind:
    """Return the kind of an object or of an owner reference."""
    group = document.get("apiVersion", "").rpartition("/")[0]
    return GroupKind(group or CORE, document["kind"])


class KindNames:
    """The first word of each title: `Job`, or `Job.batch` if another group has a `Job` too.

    Two kinds never have the same name, and a name never changes.
    """

    def __init__(self, kinds: Iterable[GroupKind] = ()) -> None:
        self._names: dict[GroupKind, str] = {}
        self._kinds: dict[str, GroupKind] = {}
        self.add(kinds)

    @property
    def kinds(self) -> set[GroupKind]:
        """The kinds that have a name."""
        return set(self._names)

    def add(self, kinds: Iterable[GroupKind]) -> None:
        """Name the kinds that are new."""
        new = set(kinds) - self.kinds
        groups = Counter(each.kind for each in self.kinds | new)
        for each in new:
            name = each.kind if groups[each.kind] == 1 else str(each)
            self._names[each] = name
            self._kinds[name] = each

    def title(self, kind: GroupKind, namespace: str, name: str) -> str:
        """Return `Secret default/db`, or `Node fake-1`."""
        place = f"{namespace}/{name}" if namespace else name
        return f"{self._names[kind]} {place}"

    def kind_in(self, title: str) -> GroupKind:
        """Return the kind of the object with this title."""
        return self._kinds[title.partition(" ")[0]]
