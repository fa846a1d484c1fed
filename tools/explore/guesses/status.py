"""Guesses what the phase or a condition of a custom resource means."""

from __future__ import annotations

import re
from typing import Final

FAILED_PHASE: Final = re.compile(r"(?i)fail|error|invalid|degraded|unhealthy")
BUSY_PHASE: Final = re.compile(r"(?i)pending|waiting|(creat|provision|initiali[sz]|reconcil)ing")
FINISHED: Final = re.compile(r"(?i)succeeded|completed?|finished")
BAD_IF_TRUE: Final = re.compile(
    r"(?<!No)(?:Progress|Reconciling|Degraded|Stalled|Fail|Error|Pending|Blocked|Invalid|Warning)"
)
DECLINES: Final = re.compile(r"(?i)\b(?:cannot|not |unsupported|immutable|refus|reject|ignor)")
"""In a message of a status."""
SUCCESS: Final = frozenset(
    {"active", "applied", "available", "complete", "completed", "done", "healthy", "ok", "ready"}
    | {"reconciled", "running", "succeeded", "success", "successful", "synced", "updated"}
)
NEGATION: Final = frozenset({"no", "non", "not", "un", "partially", "waiting"})
WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")


def reports_success(text: str) -> bool:
    """Whether a phase or a reason, such as `NewReplicaSetAvailable`, says that the work is done."""
    words = {each.lower() for each in WORD.findall(text)}
    return bool(words & SUCCESS) and not (words & NEGATION or FAILED_PHASE.search(text))


def reports_trouble(condition: str, status: str) -> bool:
    """Whether a condition of this type has its bad status."""
    return (status.lower() == "true") == bool(BAD_IF_TRUE.search(condition))
