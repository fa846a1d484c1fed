"""Finds the objects that a step has written itself. Pure.

Steps are not traced. A write is the step's if neither a service nor Kubernetes has made it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.explore.objects.fields import Fields, stored_fields
from conclave.tools.explore.objects.stored import Stored


class Write(NamedTuple):
    """A change in etcd. None stands for an object that does not exist."""

    revision: int
    before: Stored | None
    after: Stored | None


def written_by_step(writes: Iterable[Write], records: Sequence[Record]) -> set[str]:
    """Return the kind and the name of each such object."""
    sent = [each for each in records if each.verb in KUBERNETES_WRITES and not each.unchanged]
    revisions = {each.revision for each in sent}
    # The response to a deletion lacks its revision.
    deleted = {each.key.rpartition("/")[2] for each in sent if each.verb == "delete"}
    found = set[str]()
    for revision, before, after in writes:
        stored = after or before
        if stored is None or not stored.is_compared or _fields(before) == _fields(after):
            continue
        has_owner = any(it.startswith("metadata.ownerReferences") for it in _fields(stored))
        is_finalized = "metadata.deletionTimestamp" in _fields(before)
        by_service = revision in revisions if after else stored.name in deleted
        if not (by_service or has_owner or is_finalized):
            found.add(f"{stored.kind.kind} {stored.prefix or stored.name}")
    return found


def _fields(stored: Stored | None) -> Fields:
    return stored_fields(stored.kind, stored.text) if stored else {}
