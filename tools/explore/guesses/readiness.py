"""Guesses which fields of a status say whether an object is ready. Values are JSON."""

from __future__ import annotations

import re
from typing import Final

STATE_KEY: Final = re.compile(r"(?i)(?:phase|state|status|stage|health)$")
READY_KEY: Final = re.compile(r"(?i)(?<!un)(?<!not)(?:ready|available|healthy)")
SUCCESS_KEY: Final = re.compile(r"(?i)(?<!un)(?<!not)(?:success|succeeded|reconciled|synced)")
"""Matches the condition `ReconcileSuccess`, but not `NotSynced`."""
REMARK_KEY: Final = re.compile(r"(?i)^(?:last|prev)|(?:reason|message|type|name|kind|id)$")
SMALL_COUNT: Final = re.compile(r'[0-9]{1,2}|"[0-9]+/[0-9]+"')
CONSTANT: Final = re.compile(r'true|false|"(?:[A-Z][a-z]{2,})+"')
"""Kubernetes writes the values of an enumeration in CamelCase."""
WITH_DIGITS: Final = "a value with digits"
"""Stands for all such states, because they may differ only in an ID or a time."""
READY_VALUE: Final = re.compile(
    r'(?i)"(?:ready|running|available|healthy|active|online|green|ok|bound|succe\w+|completed?'
    r'|done|finished)"'
)


def state_in(field: str, value: str) -> str | None:
    """Return the state that a field reports; None = it does not seem to report one."""
    key = field.rpartition(".")[2]
    if REMARK_KEY.search(key):
        return None
    if SMALL_COUNT.fullmatch(value):
        return value if READY_KEY.search(key) or STATE_KEY.search(key) else None
    is_state = STATE_KEY.search(key) or READY_KEY.fullmatch(key)
    if is_state or CONSTANT.fullmatch(value) or READY_VALUE.fullmatch(value):
        return WITH_DIGITS if re.search("[0-9]", value) else value
    return None


def looks_ready(field: str, value: str) -> bool:
    """Whether a state seems to be the one that a controller works towards."""
    if value.strip('"').lower() == "true":
        return bool(READY_KEY.search(field) or SUCCESS_KEY.search(field))
    return bool(READY_VALUE.fullmatch(value))
