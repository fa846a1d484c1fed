"""Names the fields that a write changes in an object. It shows no value, because any may be secret:
annotations repeat a Secret's data, and containers have passwords in their variables."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from conclave.cluster.kubernetes.document import document_of
from conclave.cluster.kubernetes.paths import differing, path_text
from conclave.cluster.kubernetes.stored import is_encrypted, read_stored

FIELDS_MAX: Final = 20
PATH_LENGTH_MAX: Final = 200
BOOKKEEPING: Final = (("metadata", "managedFields"), ("metadata", "generation"))
OF_CONTROLLERS: Final = (*BOOKKEEPING, ("metadata", "annotations"), ("metadata", "finalizers"))


def is_object(value: bytes) -> bool:
    return is_encrypted(value) or read_stored(value) is not None


def changed_fields(present: bytes, wanted: bytes) -> list[str]:
    """The first paths that differ; [] = a value is encrypted, or too large."""
    old, new = document_of(present), document_of(wanted)
    paths = list(differing(old, new)) if old and new else []
    paths = [each for each in paths if each[:2] not in BOOKKEEPING] or [e[:2] for e in paths]
    texts = list(dict.fromkeys(path_text(each)[:PATH_LENGTH_MAX] for each in paths))
    texts = [text.encode(errors="backslashreplace").decode() for text in texts]
    return texts if len(texts) <= FIELDS_MAX else [*texts[:FIELDS_MAX], "…"]


def is_reconciled(before: bytes, after: bytes) -> bool:
    """Whether an object differs only in what its controller writes when it sees the object."""
    return _differs_only_in(OF_CONTROLLERS, before, after)


def is_disowned(before: bytes, after: bytes) -> bool:
    """Whether an object differs only in its owners and its status."""
    return _differs_only_in((*BOOKKEEPING, ("metadata", "ownerReferences")), before, after)


def _differs_only_in(fields: Container[object], before: bytes, after: bytes) -> bool:
    old, new = document_of(before), document_of(after)
    return bool(old and new) and all(
        path[:2] in fields or path[0] == "status" for path in differing(old, new)
    )
