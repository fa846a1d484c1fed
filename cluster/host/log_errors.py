"""Finds the errors in a program's log, and reduces each to its message. Pure.

    {"level":"error","ts":…,"msg":"Reconciler error","name":"db","error":"EOF","stacktrace":…}
    ERROR Reconciler error: EOF

It reads the levels of JSON logs, logfmt and klog, and of text logs such as those of zap, Python,
Java and Rust. A line without a level is an error if it has a word such as `failed`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from conclave.cluster.host.stack_trace import (
    FILLER,
    GAP,
    GO_FILE,
    NUMBER,
    log_excerpt,
    stack_traces,
    unescaped_lines,
)

ERRORS_MAX: Final = 2
SEARCHED_LINES_MAX: Final = 10_000
LEVEL: Final = re.compile(
    r'"(?:level|levelname|severity|log\.level)": ?"(\w+)"|\blevel=(\w+)'
    r"|^([IWEF])\d{4} [\d:.]+ +\d+ \S+\]"
    r"|\b(TRACE|DEBUG|INFO|WARN|WARNING|ERROR|SEVERE|CRITICAL|FATAL|D?PANIC)\b"
)
LEVEL_END_MAX: Final = 200
"""A later word is a part of the message."""
KLOG_LEVELS: Final = {"I": "INFO", "W": "WARNING", "E": "ERROR", "F": "FATAL"}
ROUTINE_LEVELS: Final = frozenset({"TRACE", "DEBUG", "INFO"})
ERROR_LEVELS: Final = frozenset({"ERROR", "SEVERE", "CRITICAL", "FATAL", "PANIC", "DPANIC"})
ERROR_WORD: Final = re.compile(r"(?i)(?:error|exception)\b|\b(?:fatal|failed|cannot|unable to)\b")
DENIED: Final = re.compile(
    r"""(?i)\b\w+["']?\s?[=:]\s?(?:0|false|null|none|<?nil>?|""|\[\])(?![\w./:])"""
    r"|(?<![\w.:/-])(?:0|no|without) \w+"
)
"""A field without a value, such as `failed=0`, and a count of none, such as `no error`."""
QUOTED: Final = r'"((?:[^"\\]|\\.)*)"'
MESSAGE_FIELD: Final = re.compile(rf'(?:"(?:msg|message)": ?|\bmsg=){QUOTED}')
ERROR_FIELD: Final = re.compile(rf'(?:"err(?:or)?": ?|\berr(?:or)?=){QUOTED}')
FIELDS: Final = re.compile(r'\s\{"')
"""zap's text format has its fields in JSON after the message."""


def excerpt_with_errors(output: Sequence[str], count: int) -> list[str]:
    """As `log_excerpt`, and with the last different errors, however much output follows them."""
    return log_excerpt(output, count, _last_errors)


def error_excerpt(output: Sequence[str], count: int = 0) -> list[str]:
    """Return the messages of the last different errors, and the last stack trace.

    Args:
        count: for a program that has ended: how many of its last lines may follow them.
    """
    lines = unescaped_lines(output)
    errors = _last_errors(lines)
    traces = list(stack_traces(lines))
    # A recovered panic is logged again, without its frames.
    with_frames = [each for each in traces if len(each) > 1] or traces
    trace = {at for each in with_frames[-1:] for at in each if not _is_routine(lines[at])}
    shown = {*errors, *trace}
    later = range(max(shown, default=-1) + 1, len(lines))
    of_traces = {at for each in traces for at in each}
    last = [at for at in later if at not in of_traces and _is_message(lines, at)]
    shown.update(last[max(0, len(last) - count) :])
    if count and lines and not shown:  # the last routine line shows how far the program has got
        shown.add(len(lines) - 1)
    return [without_fields(lines[at]) for at in sorted(shown)]


def error_messages(output: Sequence[str]) -> list[str]:
    """Return the message of each error among the last lines, in their order."""
    lines = unescaped_lines(output)[-SEARCHED_LINES_MAX:]
    return [without_fields(lines[at]) for at in sorted(_errors_backwards(lines))]


def without_fields(line: str) -> str:
    """Return the level, the message and the error of a line. One without a level stays whole."""
    if (level := _level_match(line)) is None:
        return line
    rest = line[level.end() :].lstrip(" \t]:-|")
    if quoted := MESSAGE_FIELD.search(line) or re.match(QUOTED, rest):
        message = quoted[1]
    else:
        message = FIELDS.split(rest, maxsplit=1)[0]
    if (error := ERROR_FIELD.search(line)) and error[1] not in message:
        message += f": {error[1]}"
    if not message or (line.startswith("{") and not quoted):  # an unknown format
        return line
    return f"{_level_of(line)} {' '.join(message.split())}".replace('\\"', '"')


def _last_errors(lines: Sequence[str]) -> list[int]:
    """Return the indexes of the last different errors outside the stack traces."""
    begin = max(0, len(lines) - SEARCHED_LINES_MAX)
    found = dict[str, int]()
    for at in _errors_backwards(lines[begin:]):
        found.setdefault(NUMBER.sub("", without_fields(lines[begin + at])), begin + at)
        if len(found) == ERRORS_MAX:
            break
    return list(found.values())


def _errors_backwards(lines: Sequence[str]) -> Iterator[int]:
    of_traces = {at for each in stack_traces(lines) for at in each}
    for at in reversed(range(len(lines))):
        if level := _level_of(lines[at]):
            if level in ERROR_LEVELS:
                yield at
        elif at not in of_traces and _is_message(lines, at) and _reports_error(lines[at]):
            yield at


def _reports_error(line: str) -> bool:
    return bool(ERROR_WORD.search(line) and ERROR_WORD.search(DENIED.sub("", line)))


def _is_message(lines: Sequence[str], at: int) -> bool:
    """Whether a line is neither routine, nor a part of a stack, such as zap adds to each error."""
    line = lines[at]
    if line.strip(FILLER) in ("", GAP) or line[0].isspace() or line.startswith('"stacktrace"'):
        return False
    is_function = " " not in line.partition("(")[0] and any(
        map(GO_FILE.match, lines[at + 1 : at + 2])
    )
    return not (is_function or _is_routine(line))


def _is_routine(line: str) -> bool:
    return _level_of(line) in ROUTINE_LEVELS


def _level_of(line: str) -> str:
    """Return a word in capitals; "" = the line has no level."""
    if (found := _level_match(line)) is None:
        return ""
    word = next(filter(None, found.groups())).upper()
    return KLOG_LEVELS.get(word, word)


def _level_match(line: str) -> re.Match[str] | None:
    """The line of a frame may quote a level. In JSON, the level may be the last field."""
    if line[:1].isspace():
        return None
    return LEVEL.search(line, 0, len(line) if line.startswith("{") else LEVEL_END_MAX)
