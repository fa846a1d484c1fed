"""Finds the objects that a step has written itself. Pure.

Steps are not traced. A write is the step's if neither a service nor Kubernetes has made it.
"""

from __future__ import annotations

from collections import Counter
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


def written_by_step(writes: Iterable[Write], records: Sequence[Record]) -> Counter[str]:
    """Return the number of such objects of each kind. Their names may be random."""
    sent = [each for each in records if each.verb in KUBERNETES_WRITES and not each.unchanged]
    revisions = {each.revision for each in sent}
    # The response to a deletion lacks its revision, and a fault may replace a response.
    unsure = (it for it in sent if it.verb == "delete" or it.injected or not it.revision)
    keys = {each.key for each in unsure}
    found = dict[str, str]()
    for revision, before, after in writes:
        stored = after or before
        if stored is None or not stored.is_compared or _fields(before) == _fields(after):
            continue
        has_owner = any(it.startswith("metadata.ownerReferences") for it in _fields(stored))
        is_finalized = "metadata.deletionTimestamp" in _fields(before)
        by_service = revision in revisions or any(_is_key_of(each, stored) for each in keys)
        if not (by_service or has_owner or is_finalized):
            found[stored.uid] = stored.kind.kind
    return Counter(found.values())


def _is_key_of(key: str, stored: Stored) -> bool:
    """A resource is the plural of its kind, whose last letter may change."""
    resource, *names = key.split("/")
    is_named = stored.name in names or stored.prefix in names
    return is_named and resource.startswith(stored.kind.kind.lower()[:-1])


def _fields(stored: Stored | None) -> Fields:
    return stored_fields(stored.kind, stored.text) if stored else {}
