"""What one line of a test's output is. The patterns follow the habits of languages and loggers.

A line that fits none of them is plain text, so an unknown runner needs no entry here.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Final

from conclave.cluster.host.log_file import plain_lines
from conclave.cluster.host.stack_trace import FILLER, PYTHON_CHAIN
from conclave.tools.explore.output.spellings import any_of

# These patterns match at the beginning of a line without its indentation.

PLACE: Final = re.compile(r"[\w./-]+\.go:\d+:(?: |$)")
"""Go's tests write it before a failure, and before a remark."""
LOG: Final = any_of(
    rf"(?:{PLACE.pattern})?(?:\w+=)?\W{{0,2}}(?:[IWEF]|[A-Z][a-z][a-z] )?[-\d/, T]*\d:\d\d:\d\d",
    r'\{.*"(?:level|levelname|severity)": ?"|(?:\S+=\S+ ){0,3}"?level"?=|STEP: |console\.\w+$',
    r"(?:\[[^]]*\] )?\[?(?:TRACE|DEBUG|INFO|WARN|WARNING)\b|\[[^]]*\] ERROR |ERROR(?::\w| {2})",
)
"""Begins with a time or a level."""
TITLE: Final = any_of(
    r"--- FAIL: \S+ \([\d.]+s\)$|\[(?:FAIL|PANICKED!)\] .*\[\w+\]|(?:FAILED|ERROR) \S+::",
    r"(?:FAIL|ERROR): \w+ \(|test \S+ \.\.\. FAILED|.*<<< (?:FAILURE|ERROR)!$",
)
"""Names a test that has failed."""
RUNNER: Final = any_of(
    r"(?:FAIL|PASS|ok|\?)(?:\s*\t|$)|=== [A-Z]|--- (?:PASS|SKIP|FAIL: \S+$)|exit status \d+$",
    r"([-=_⎯]) ?\1 ?\1 ?\1|\S{1,3} \[[A-Z]+\] \[[\d.]+ seconds\]|\[[A-Z]+\] in \[|.*Timeline\b",
    r"make\S*: \*\*\*|npm (?:ERR|error)|note: run with|coverage: |Node\.js v|[Ff]ailures\b.{0,6}:$",
    r"[│├└╷]|[|' ]*[+']-- |\[[\w ]+\] \[[A-Z]+\] \[|# Subtest: |\d+\.\.\d+$|note: Some d",
)
"""A runner's progress, and its separators."""
FRAME: Final = any_of(
    r"at \S.*[:(]|File \".*\", line \d|[\w$./@]+\.[\w$<>]+\((?:\w+\.\w+:\d+|Native Method)\)$",
    r"\u276f \S.*:\d+:\d+$|\S+\.py:\d+: (?:in )?\S*$",
    r"[\w.<> ]+ \(\S+:\d+:\d+\)$|\d+: \S*(?:::|rust_)",
    r"\d+: <.*>::|(?:node:|/)\S+:\d+:\d+$|stack backtrace:$|stack: \|-$|\[?\.\.\.\]?$",
)
"""A part of an exception's stack."""
GO_FRAME: Final = any_of(
    r"\S+\.(?:go|s):\d+(?: \+0x\w+)?$|goroutine \d+ \[|created by |\[signal |panic\(",
    r"(?:[\w.-]+/\S*|\w+)\.\S+\(.*\)$|[\w-]+\.\w+/\S+\.\S+$",
)
CAUSE: Final = any_of(r"Caused by|\[?[Cc]ause\]?:|Suppressed:|\.\.\. \d+ |[]}]", *PYTHON_CHAIN)
"""The exception goes on."""
HEADING: Final = any_of(r"[●✖] |\d+\) ")
"""Begins the report of one test, which is indented below it."""
PARAGRAPH: Final = any_of(
    r"\[(?:FAILED|PANICKED|TIMEDOUT)\] |thread '.*panicked at|E {2}|panic: |not ok "
)
"""Begins a failure whose further lines need not be indented."""

# These patterns match anywhere.

ASSERTION: Final = any_of(
    r"Assertion\w*Error|ComparisonFailure|(?i:\bassertion\b.{0,40}failed)|\bE +(?:assert |Failed:)",
    r"\[FAILED\]|Error Trace:|\bexpect\(\w+\)\.",
)
EXCEPTION: Final = any_of(r"(?:Error|Exception)\b|Traceback|●")
NIL_ACCESS: Final = any_of(r"runtime error: |NullPointer|'NoneType'|of (?:undefined|null)")
"""The runtime's own text for a crash."""
FAILED_COUNT: Final = re.compile(
    r"(?i)\b(\d{1,6}) (?:tests? )?(?:failed|failing|errors?)\b(?!:)"
    r"|\b(?:failures[:=]|errors[:=]|fail) ?(\d{1,6})\b"
)
"""Counts in a runner's summary. A line with another word before it, such as `attempt 2 failed`,
is not a `SUMMARY`."""
SUMMARY: Final = re.compile(
    r"\W*(?:\d|FAIL(?:ED \(|! )|[Tt]ests?(?::| run| result|  )|.?.?fail \d)"
)

VARYING: Final = re.compile(r"\d+(?:[.:]\d+)+|\d+ ?ms\b|[0-9a-f]{4,}")
NUMBERED_SOURCE: Final = re.compile(r"\s*(?:> *)?\d+ ?\|")
SECTION: Final = re.compile(r"_+ [^_].* _+$|(?:-{3,}|={3,}) .* [-=]{3,}$")
BUILD_TOOL: Final = re.compile(r"^\[ERROR\] ?")


def form_of(line: str) -> str:
    """Return a line without times and IDs. A short number may be a wrong result, so it stays."""
    return VARYING.sub("0", line)


def printed_lines(output: Sequence[str]) -> list[str]:
    """Return the lines that a test has printed, without its runner's framing and quoted code."""
    return list(_without_source([line for each in output for line in _unframed(each)]))


def _unframed(line: str) -> list[str]:
    """`go test -json` has each line in an event."""
    if line.startswith('{"Time":') and '"Action":' in line:
        with suppress(ValueError, RecursionError):
            return plain_lines(str(json.loads(line).get("Output", "")))
    return [line]


def _without_source(output: Sequence[str]) -> Iterator[str]:
    """A quoted `except ConnectionFailedError:` is not an error."""
    begins = [at for at, line in enumerate(output) if SECTION.match(line)]
    for begin, end in pairwise([0, *begins, len(output)]):
        section = output[begin:end]
        if any(line.startswith("E  ") for line in section) and section[0].startswith("_"):
            section = [section[0], *filter(_is_outside_listing, section[1:])]
        for before, line in pairwise(["", *section]):
            follows_frame = before.startswith('  File "') and line.startswith("    ")
            is_underline = line.strip() and not line.strip(FILLER)
            if not (follows_frame or is_underline or NUMBERED_SOURCE.match(line)):
                yield line.rstrip()


def _is_outside_listing(line: str) -> bool:
    """pytest lists each function of the stack, with its arguments."""
    is_place = FRAME.match(line) and not line.endswith(": ")
    return bool(line.startswith(("E ", *PYTHON_CHAIN)) or is_place or failed_count(line))


def failed_count(line: str) -> int:
    """Return the number of failed tests in a runner's summary; 0 = the line is none."""
    if not SUMMARY.match(line) or LOG.match(line.lstrip()):
        return 0
    return sum(int(before or after) for before, after in FAILED_COUNT.findall(line))
