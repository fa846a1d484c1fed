"""The JSON document of `conclave kv restore`."""

from __future__ import annotations

from typing import TypedDict


class RestoredKeys(TypedDict):
    """What a restore of keys has changed, or after a dry run what it would change."""

    created: int
    changed: int
    deleted: int
