"""Guesses from the words of a test's messages what kind of failure they report."""

from __future__ import annotations

import re
from typing import Final

COMPARISON: Final = re.compile(r"(?i:\b(?:want(?:ed)?|expected|instead of|equal|mismatch)\b)|[!=]=")
STATES_VALUES: Final = re.compile(r"\b(?:want|expected):? \d|\d [!=]==? \d|\w=\d+,? \w+=\d")
MISTAKE: Final = re.compile(r"\b(?:Attribute|Name|UnboundLocal|Type|Key|Index)Error\b")
"""No program raises these to wrap an error."""
COMMAND_FAILED: Final = re.compile(r"CalledProcessError|Error: Command failed")
TIMEOUT: Final = re.compile(r"(?i)timed? ?out|deadline|\bwithin \d|\belapsed\b|\bin time\b")
"""Any time limit, also that of a test which waits for a result."""
STATED_LIMIT: Final = re.compile(
    r"(?i)(?:timed? ?out (?:after|of|in)|within) (\d{1,9}(?:\.\d+)?) ?(ms|millis|s)"
)
VAGUE_ERROR: Final = re.compile(
    r"(?i:unavailable|rpc ?error|try again)|(?<![:.])\b(?:429|50[0234])\b"
)
"""May be the injected error in other words."""
QUOTED_LOG: Final = re.compile(r"\d:\d\d:\d\d")
"""A line with a time of day in its middle probably quotes a log entry."""
SKIPPED: Final = re.compile(
    r"--- SKIP: \S+|\b[1-9]\d* (?:[Ss]kipped|pending)|[Ss]kipped[=:]? ?[1-9]\d*"
)


def stated_limits_s(text: str) -> list[float]:
    """Return the time limits that a message names, as in `timed out after 5s`."""
    stated = STATED_LIMIT.findall(text)
    return [float(number) / (1 if unit.lower() == "s" else 1e3) for number, unit in stated]
