"""Shortens a program's output, and keeps the cause of its panics and exceptions. Pure.

    panic: assignment to entry in nil map      the message
    goroutine 1 [running]:
    main.handle()                              the innermost frames, without those of the runtime
        /src/main.go:7 +0x2c
    …
    listening on :8080                         the last lines

It reads the stack traces of Go, Rust, Java and Python. An excerpt can be shortened again.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import dropwhile, islice, pairwise, takewhile
from typing import Final, NamedTuple

GAP: Final = "…"
"""Stands for lines that are left out."""
SEARCHED_LINES_MAX: Final = 250_000
FRAMES: Final = 4
MESSAGE_LINES: Final = 4
NEAR_LINES: Final = 60
"""The longest distance between a message and its frames."""

ESCAPED: Final = re.compile(r"\\n\\tat |\[running\]:\\n|\(most recent call last\):\\n")
"""A structured log has a whole stack trace in one line."""
LINE_BREAK: Final = re.compile(r'\\n|(?="panic": ?"|"stacktrace": ?")')
GO: Final = re.compile(r"(?:^|: )(?:panic|fatal error): |Observed a panic|http: panic serving")
GOROUTINE: Final = re.compile(r"goroutine \d+ [^\[]{0,80}\[.{1,80}\]:$")
GO_FILE: Final = re.compile(r"\s+\S.*:\d+(?: \+0x.*| fp=.*)?$")
GO_RUNTIME: Final = ("runtime.", "runtime/", "internal/")
RUST: Final = re.compile(r"thread '.{0,200}' (?:\(\d+\) )?(?:panicked at|has overflowed)")
RUST_FRAME: Final = re.compile(r"\s+\d+: ")
RUST_RUNTIME: Final = re.compile(r"(?:: | - | as )<?(?:(?:std|core|alloc)[:\[]|_*rust[_c])")
JAVA: Final = re.compile(
    r"\w\.[\w$]*(?:Exception|Error|Throwable)\b|Exception in thread|^Caused by"
)
JAVA_FRAME: Final = re.compile(r"\s+at [^\s(]+\(.*\)")
PYTHON: Final = "Traceback (most recent call last):"
PYTHON_CHAIN: Final = ("During handling of the above", "The above exception was")
PYTHON_LIBRARY: Final = re.compile(r'-packages/|/lib/python|"<frozen')
GROUP_MARGIN: Final = re.compile(r"^ +\| ")
"""Precedes each line of a Python ExceptionGroup."""
FILLER: Final = " \t|^~"
"""A line with only these characters is blank, or underlines Python code."""
LOCATION: Final = re.compile(r'\S+\.(?:go|rs):\d+|File ".+", line \d+|(?<=\sat )[^\s(]+\(.*\)')
LIBRARY: Final = re.compile(
    rf"{PYTHON_LIBRARY.pattern}|@v\d|/vendor/|/\.cargo/|/rustc/|^(?:java|jdk|io\.fabric8)\."
    r"|^io\.javaoperatorsdk\."
)
NUMBER: Final = re.compile(r"\b[0-9a-f-]{8,}\b|0x\w+|\d+")


class _Stack(NamedTuple):
    """One message with its frames."""

    shown: list[int]
    """The indexes of the lines to show. The first ones identify the stack."""
    end: int
    is_chained: bool = False
    """It belongs to the stack before it, as a cause or a consequence."""


def log_excerpt(
    output: Sequence[str],
    count: int,
    select: Callable[[Sequence[str]], Iterable[int]] = lambda _: (),
) -> list[str]:
    """Return the last `count` lines, and the first and the last two different stack traces.

    Args:
        select: returns the indexes of further lines to keep.
    """
    lines = unescaped_lines(output[-SEARCHED_LINES_MAX:])
    different = dict[str, list[int]]()
    last = list[int]()
    for last in stack_traces(lines):
        different[NUMBER.sub("", "".join(lines[at] for at in last[:MESSAGE_LINES]))] = last
    traces = list(different.values())
    shown = set(range(max(0, len(lines) - count), len(lines))).union(
        *traces[:1], *traces[-2:], last, select(lines)
    )
    found = list[str]()
    for before, at in pairwise([len(lines), *sorted(shown)]):
        if any(each.strip(FILLER) for each in lines[before + 1 : at]):
            found += [] if GAP in (lines[before], lines[at]) else [GAP]
        found.append(lines[at])
    return found


def crash_location(output: Sequence[str]) -> str | None:
    """Return the program's own innermost frame in the last stack trace that has frames. A bug has
    this line whatever its input and its callers are."""
    lines = unescaped_lines(output[-SEARCHED_LINES_MAX:])
    for shown in reversed(list(stack_traces(lines))):
        frames = (lines[at] for at in shown if lines[at][:1].isspace() or RUST.search(lines[at]))
        if found := [match[0] for match in map(LOCATION.search, frames) if match]:
            return next((each for each in found if not LIBRARY.search(each)), found[0])
    return None


def unescaped_lines(output: Iterable[str]) -> list[str]:
    """Return the lines of a log. A stack trace within one line gets its own lines."""
    return [part for line in output for part in _unescaped(line)]


def _unescaped(line: str) -> list[str]:
    is_escaped = "\\n" in line and ESCAPED.search(line)
    return LINE_BREAK.split(line.replace("\\t", "\t").replace('\\"', '"')) if is_escaped else [line]


def stack_traces(lines: Sequence[str]) -> Iterator[list[int]]:
    """Yield the lines to show of each trace. A chain of exceptions keeps its two ends."""
    first, last, at, free = list[int](), list[int](), 0, 0
    while at < len(lines):
        stack = _stack_at(lines, at, free)
        if stack is None:
            at += 1
            continue
        if first and stack.is_chained:
            last = stack.shown
        else:
            yield from [first + last] if first else ()
            first, last = stack.shown, []
        at = free = stack.end
    yield from [first + last] if first else ()


def _stack_at(lines: Sequence[str], at: int, free: int) -> _Stack | None:
    """Read the stack that a line belongs to. The lines before `free` belong to other stacks."""
    line = lines[at]
    if line.endswith(PYTHON):
        return _python(lines, at)
    if JAVA_FRAME.match(line) or (line.startswith("\t... ") and at > free):
        return _java(lines, at, free)
    if "thread '" in line and RUST.search(line):
        return _rust(lines, at)
    return _go(lines, at) if ("panic" in line or "fatal" in line) and GO.search(line) else None


def _go(lines: Sequence[str], begin: int) -> _Stack:
    near = range(begin, min(begin + NEAR_LINES, len(lines)))
    head = next((at for at in near if "goroutine" in lines[at] and GOROUTINE.search(lines[at])), -1)
    if head < 0:
        return _Stack([begin], begin + 1)
    frames, at = list[int](), head + 1
    at += GAP in lines[at : at + 1]
    while at + 1 < len(lines) and GO_FILE.match(lines[at + 1]):
        frames.append(at)
        if lines[at].lstrip().startswith("panic("):
            frames.clear()  # these functions have recovered it
        at += 2
    own = islice(dropwhile(lambda it: lines[it].lstrip().startswith(GO_RUNTIME), frames), FRAMES)
    # An earlier line may only mention a panic.
    later = [it for it in range(begin + 1, head) if GO.search(lines[it])][-1:]
    message = [it for start in (begin, *later) for it in _message(lines, start, head)]
    return _Stack([*message, head, *(it + line for it in own for line in (0, 1))], at)


def _rust(lines: Sequence[str], begin: int) -> _Stack:
    near = range(begin + 1, min(begin + NEAR_LINES, len(lines)))
    ends = ("stack backtrace:", "note: ", "thread '")
    head = next((at for at in near if lines[at].startswith(ends)), len(lines))
    message = _message(lines, begin, head)
    if ends[0] not in lines[head : head + 1]:
        return _Stack(message, begin + 1)
    end = _end_of_indented(lines, head + 1)
    frames = (at for at in range(head, end) if RUST_FRAME.match(lines[at]))
    own = [*dropwhile(lambda it: RUST_RUNTIME.search(lines[it]), frames), end][: FRAMES + 1]
    return _Stack([*message, head, *range(own[0], own[-1])[: 2 * FRAMES]], end)


def _java(lines: Sequence[str], frame: int, free: int) -> _Stack:
    near = range(frame - 1, max(free, frame - NEAR_LINES) - 1, -1)
    begin = next((at for at in near if JAVA.search(lines[at])), max(free, frame - 1))
    end = _end_of_indented(lines, frame + 1)
    shown = [*_message(lines, begin, frame), *range(frame, end)[:FRAMES]]
    return _Stack(shown, end, lines[begin].startswith("Caused by"))


def _python(lines: Sequence[str], begin: int) -> _Stack:
    end = _end_of_indented(lines, begin + 1)
    files = [at for at in range(begin, end) if lines[at].lstrip(" |").startswith('File "')]
    own = [at for at in files if not PYTHON_LIBRARY.search(lines[at])]
    frames = [it + line for it in (*own[-1:], *files[1 - FRAMES :]) for line in (0, 1)]
    link = [at for at in range(max(0, begin - 2), begin) if lines[at].startswith(PYTHON_CHAIN)]
    message = _message(lines, end, len(lines))
    shown = [*message[:1], *(at for at in frames if at < end), *message[1:], *link, begin]
    return _Stack(shown, end, bool(link))


def _message(lines: Sequence[str], begin: int, end: int) -> list[int]:
    """A message may have several lines, and nothing marks its end."""

    def goes_on(at: int) -> bool:
        return lines[at].strip() not in ("", GAP) and not lines[at].endswith(PYTHON)

    return list(takewhile(goes_on, range(begin, end)[:MESSAGE_LINES]))


def _end_of_indented(lines: Sequence[str], at: int) -> int:
    while at < len(lines) and GROUP_MARGIN.sub("", lines[at]).startswith((" ", "\t", GAP)):
        at += 1
    return at
