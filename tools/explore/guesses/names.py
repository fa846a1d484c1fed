"""Guesses the purpose of a field or a label from its name."""

from __future__ import annotations

import re
from typing import Final

AUTOSCALER: Final = re.compile(r"(?i)autoscal|\bhpa|keda")
KEEP: Final = re.compile(r"(?i)keep(?!.?alive)|retain|orphan|preserve")


def is_autoscaler(field: str) -> bool:
    """Whether a field may hand the number of replicas to an autoscaler."""
    return bool(AUTOSCALER.search(field))


def asks_to_keep(field: str, value: str) -> bool:
    """Whether a field with a JSON value is like `deletionPolicy: Retain` or `keepSecret: true`."""
    text = value.strip('"')
    return bool(KEEP.search(field) if text == "true" else KEEP.fullmatch(text))
