"""Recognises the objects in which Helm stores the revisions of a release.

A failed upgrade and its rollback each add a revision. So a search compares only the newest
revision of each release, and treats its number as the random part of a generated name.
"""

from __future__ import annotations

import re
from typing import Final

from conclave.tools.explore.objects.kinds import CORE, SECRET, GroupKind

KINDS: Final = frozenset({SECRET, GroupKind(CORE, "ConfigMap")})
NAME: Final = re.compile(r"(sh\.helm\.release\.v1\..+\.v)(?:[0-9]+|\*)")
REVISION_FIELDS: Final = (
    "data.release",
    *(f"metadata.labels.{key}" for key in ("version", "createdAt", "modifiedAt")),
)
"""These contain the revision's number or time."""


def release_prefix(kind: GroupKind, name: str) -> str | None:
    """Return a revision's name without its number; None = the object is not a revision."""
    found = NAME.fullmatch(name)
    return found[1] if found and kind in KINDS else None
