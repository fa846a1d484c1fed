"""Guesses the purpose of a field, a label or a kind from its name."""

from __future__ import annotations

import re
from typing import Final

AUTOSCALER: Final = re.compile(r"(?i)autoscal|\bhpa|keda")
RECORD: Final = re.compile(r"(?:Revision|Version|Release|Snapshot|Backup|Volume|Claim)$")
KEEP: Final = re.compile(r"(?i)keep(?!.?alive)|retain|orphan|preserve")


def is_autoscaler(field: str) -> bool:
    """Whether a field may hand the number of replicas to an autoscaler."""
    return bool(AUTOSCALER.search(field))


def may_hold_data(kind: str) -> bool:
    """Whether the objects of a custom kind may be data, or records of the past."""
    return bool(RECORD.search(kind))


def asks_to_keep(field: str, value: str) -> bool:
    """Whether a field with a JSON value is like `deletionPolicy: Retain` or `keepSecret: true`."""
    text = value.strip('"')
    return bool(KEEP.search(field) if text == "true" else KEEP.fullmatch(text))
