"""Tells which client has made the writes in etcd. Pure.

Steps are not traced. A write is the step's if neither a service nor Kubernetes has made it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.explore.model.records import is_change, is_lease
from conclave.tools.explore.model.result import Deletion
from conclave.tools.explore.objects.fields import Fields, stored_fields
from conclave.tools.explore.objects.store import Write
from conclave.tools.explore.objects.stored import Stored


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
        by_service = revision in revisions or any(is_key_of(each, stored) for each in keys)
        if not (by_service or has_owner or is_terminating(before)):
            found[stored.uid] = stored.kind.kind
    return Counter(found.values())


def creations(
    writes: Iterable[Write], records: Sequence[Record]
) -> tuple[list[Stored], list[Stored]]:
    """Return the first version of each object that the step has created, and the services."""
    revisions = {each.revision for each in records if each.verb in KUBERNETES_WRITES}
    of_user, of_services = list[Stored](), list[Stored]()
    for revision, before, after in writes:
        if after and not before and not after.is_of_kubernetes:
            (of_services if revision in revisions else of_user).append(after)
    return of_user, of_services


def deleted_by_services(
    writes: Iterable[Write], records: Sequence[Record]
) -> Iterator[tuple[Stored, Record]]:
    """Yield each object whose deletion a request has begun, with that request."""
    sent = [each for each in records if each.verb.startswith("delete") and is_change(each)]
    for _, before, after in writes:
        if before and not is_terminating(before) and (after is None or is_terminating(after)):
            for each in sent:
                key = each.key if each.verb == "delete" else f"{each.key}/{before.name}"
                if key.endswith(f"{before.namespace}/{before.name}") and is_key_of(key, before):
                    yield before, each


def live_updates(writes: Iterable[Write]) -> set[int]:
    """Return the revisions at which an object that is not being deleted has changed."""
    return {it.revision for it in writes if it.before and it.after and not is_terminating(it.after)}


def deletions(writes: Iterable[tuple[int, Write]]) -> dict[int, Deletion]:
    """Return the deletion of each terminating version, by its revision. A write has its step."""
    by_uid, found = dict[str, Deletion](), dict[int, Deletion]()
    for step, (revision, before, after) in writes:
        if before is None:
            continue
        if is_terminating(after) and not is_terminating(before):
            by_uid[before.uid] = Deletion(before.kind, before.name, step)
        if before.uid in by_uid:
            found[revision] = by_uid[before.uid]
    return found


def is_terminating(stored: Stored | None) -> bool:
    """Whether an object exists, and has been deleted."""
    return "metadata.deletionTimestamp" in _fields(stored)


def is_key_of(key: str, stored: Stored) -> bool:
    """Whether a request's key names an object. A resource is the plural of its kind, whose
    last letter may change."""
    resource, *names = key.split("/")
    is_named = stored.name in names or stored.prefix in names
    return is_named and resource.startswith(stored.kind.kind.lower()[:-1])


def _fields(stored: Stored | None) -> Fields:
    return stored_fields(stored.kind, stored.text) if stored else {}


def locks_of(replica: str, records: Sequence[Record]) -> list[str]:
    """Return the keys of the locks of leader election that a replica has written last. A write
    without a response may have been applied."""
    keys = {each.key for each in records if is_lease(each)}
    writes = (it for it in records if it.verb in KUBERNETES_WRITES and it.outcome != "error")
    writers = {each.key: each.service for each in writes if each.key in keys}
    return [key for key, writer in writers.items() if writer == replica]
