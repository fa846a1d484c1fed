"""Tables of plain text without boxes and wrapping, so that `cut`, `grep` and `diff` work on them.

Cells may be coloured. East Asian characters count as two columns.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence

ESCAPE = re.compile(r"\x1b\[[0-9;]*m")
UNSEEN = re.compile(
    "["
    "\x00-\x1f\x7f-\x9f"  # control characters
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # change the direction of text
    "\u2028\u2029"  # separate lines
    "\xad\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b\u2060-\u2065\u206a-\u206f\u3164\ufeff"
    "\uffa0\ufff0-\ufffb\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U000e0fff"
    "]"
    # Joiners and variation selectors are seen in Arabic and Indic scripts and in emoji only.
    "|(?<![\u0600-\u06ff\u0900-\u0dff\u203c\u2049\u2122\u2139\u2190-\u2bff\ufe0f"
    "\U0001f000-\U0001faff])"
    "[\u200c\u200d\ufe00-\ufe0f]"
)
"""Characters that control a terminal, or are invisible and make different texts look the same.
Source: Unicode, DerivedCoreProperties.txt (Default_Ignorable_Code_Point)."""
CI_COMMAND = re.compile(
    r"^(?P<start>\s*):(?=:[a-z][\w-]*(\s[^\n]*?)?::)"  # GitHub, Gitea: ::error file=a::text
    r"|#(?=#(vso|teamcity)?\[)"  # Azure, TeamCity, GitHub: ##vso[task.complete], ##[group]
    r"|(?<=section)_(?=(start|end):\d)",  # GitLab: section_start:1700000000:name
    re.IGNORECASE | re.MULTILINE,
)
"""The signs in printed lines that CI systems take for commands. Source: their documentation of
"workflow commands", "logging commands", "service messages" and "custom collapsible sections"."""
GAP = "  "


def width(text: str) -> int:
    """Terminal columns that `text` takes."""
    bare = ESCAPE.sub("", text)
    if bare.isascii():
        return len(bare)
    return sum(2 if unicodedata.east_asian_width(c) in "WF" else 1 for c in bare)


def inert(text: str) -> str:
    """`text` with a space inserted into each command for a CI system, so that none is executed. A
    CI job may print a program's log, which can contain anything."""
    return CI_COMMAND.sub(r"\g<0> ", text)


def printable(text: str) -> str:
    """`text` with U+FFFD for each control character and invisible character, and no commands for CI
    systems."""
    return inert(UNSEEN.sub("\N{REPLACEMENT CHARACTER}", text))


def columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Rows as lines with aligned columns. Rows may differ in length."""
    count = max((len(row) for row in rows), default=0)
    widths = [max((width(row[i]) for row in rows if i < len(row)), default=0) for i in range(count)]
    return [
        GAP.join(cell + " " * (widths[i] - width(cell)) for i, cell in enumerate(row)).rstrip()
        for row in rows
    ]
