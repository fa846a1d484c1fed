"""Groups the lines of a test's output into *messages*: a line, and those that continue it.

12:00:01 WARN retrying: request timed out        LOG       the program has logged it
--- FAIL: TestSell (0.02s)                       TITLE
    shop_test.go:12: using the prefix a/         TEXT      may or may not be the failure
panic: assignment to entry in nil map            FAILURE   an assertion, exception or panic
FAIL                                                       the runner's own lines are left out
"""

from __future__ import annotations

import re
from collections.abc import Container, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from textwrap import dedent
from typing import Final

from conclave.cluster.host.stack_trace import GAP, PYTHON, PYTHON_CHAIN
from conclave.tools.explore.output import lines as kinds

HEAD_LENGTH: Final = 300
"""The kind of a line follows from this many characters."""
LINE_LENGTH_MAX: Final = 2_000
LINES_MAX: Final = 10
FRAMES_MAX: Final = 2
"""Of one message in a report."""
EXCEPTION_LINES_MAX: Final = 12
LIBRARY: Final = re.compile(
    r"-packages/|/lib/python|node_modules|node:|\b(?:java|jdk|org\.(?:junit|assertj))\."
    r"|/pkg/mod/|/src/(?:runtime|testing)/|/conclave/(?:tools|transport|cluster)/|/rustc/|/\.cargo/"
)


class Role(Enum):
    """What a message says about the test."""

    LOG = auto()
    TITLE = auto()
    TEXT = auto()
    FAILURE = auto()


@dataclass(eq=False)
class Message:
    """Its frames are kept apart, because the name of a function may look like an error."""

    role: Role
    lines: list[str]
    frames: list[str]

    @property
    def text(self) -> str:
        """All its lines."""
        return "\n".join(self.lines)

    @property
    def has_place(self) -> bool:
        """Whether a test of Go has written it, as a failure or as a remark."""
        return bool(kinds.PLACE.match(self.lines[0].lstrip()))

    def has(self, *patterns: re.Pattern[str]) -> bool:
        """Whether its text has one of these."""
        text = self.text
        return any(each.search(text) for each in patterns)

    def from_handler(self) -> Message | None:
        """Return the exception that Python's `except` or `finally` has raised without `from`."""
        _, link, rest = self.text.rpartition(PYTHON_CHAIN[0])
        return Message(self.role, rest.splitlines(), []) if link else None

    def excerpt(self) -> list[str]:
        """Return its first and last lines, and its place in the user's code."""
        shown = [line for line in dedent(self.text).splitlines() if line != PYTHON]
        if len(shown) > LINES_MAX:
            shown[LINES_MAX - 3 : -2] = [GAP]
        own = [
            it for it in self.frames if re.search(r"(?::|line )\d", it) and not LIBRARY.search(it)
        ]
        return list(map(_shortened, [*shown, *(f"  {each}" for each in own[:FRAMES_MAX])]))


def _shortened(line: str) -> str:
    """Words stay whole, because a report can hide only a secret that it recognises."""
    if len(line) <= LINE_LENGTH_MAX:
        return line
    return f"{line[:LINE_LENGTH_MAX].rpartition(' ')[0]} {GAP}"


def messages_in(printed: Sequence[str], usual: Container[str] = ()) -> list[Message]:
    """Return the messages in the `printed_lines` of an output.

    Args:
        usual: `forms_of` the output of a clean run. A message that it has too is left out.
    """
    reader = _Reader()
    for line in _without_build_tool(printed):
        reader.take(line)
    found = list[Message]()
    for message in reader.messages:
        is_usual = all(kinds.form_of(line) in usual for line in message.lines)
        if not is_usual and "subtestsFailed" not in message.text:  # that only counts other failures
            found.append(message)
    return found


def forms_of(output: Sequence[str]) -> frozenset[str]:
    """Return the lines of a test that has passed, as `messages_in` compares them."""
    return frozenset(map(kinds.form_of, _without_build_tool(kinds.printed_lines(output))))


def own_messages(messages: Sequence[Message]) -> list[Message]:
    """Return the test's report. Programs also log the errors that they handle, so a log entry
    counts only as the last message of a test that reports nothing else, as with `log.Fatal`."""
    own = [each for each in messages if each.role in (Role.TEXT, Role.FAILURE)]
    if not any(each.role is Role.FAILURE or each.has_place for each in own):
        own += [each for each in messages[-1:] if each not in own]
    return own


def _without_build_tool(printed: Sequence[str]) -> list[str]:
    return [kinds.BUILD_TOOL.sub("", line) for line in printed]


def count_failed(printed: Sequence[str]) -> int:
    """Return how many tests have failed, if the runner says so; 0 = it does not."""
    in_summary, names = 0, set[str]()
    for line in _without_build_tool(printed):
        head = line[:HEAD_LENGTH].strip()
        in_summary = max(in_summary, kinds.failed_count(head))
        if head.startswith("--- FAIL: "):
            names.add(head.split()[2])
    parents = {each.rpartition("/")[0] for each in names}  # a test fails with its subtest
    return max(in_summary, len(names - parents))


class _Reader:
    """Takes one line after the other."""

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self._open: Message | None = None
        """The message that the next line may continue."""
        self._after_blank = False
        self._after_frame = False

    def take(self, line: str) -> None:
        head = line.lstrip()[:HEAD_LENGTH]
        if not head:
            self._after_blank = True
            return
        is_frame = bool(kinds.FRAME.match(head) or kinds.GO_FRAME.match(head))
        if is_frame:
            self._take_frame(line.lstrip())
        elif kinds.TITLE.match(head):
            self.messages.append(Message(Role.TITLE, [line], []))
            self._open = None
        elif kinds.RUNNER.match(head) or kinds.failed_count(head):
            self._open = None
        else:
            self._take_text(line, head)
        self._after_blank, self._after_frame = False, is_frame

    def _take_frame(self, frame: str) -> None:
        if self._open is None:
            return
        if self._open.role is Role.TEXT and kinds.FRAME.match(frame[:HEAD_LENGTH]):
            self._open = self._join_exception()
            self._open.role = Role.FAILURE
        self._open.frames.append(frame)

    def _join_exception(self) -> Message:
        """The text of an exception may have several lines. Only its first frame shows the end."""
        for count, message in enumerate(reversed(self.messages[-EXCEPTION_LINES_MAX:])):
            if message.role in (Role.LOG, Role.TITLE):
                break
            if message.has(kinds.EXCEPTION):
                end = len(self.messages) - count
                message.lines += (line for each in self.messages[end:] for line in each.lines)
                del self.messages[end:]
                break
        return self.messages[-1]

    def _take_text(self, line: str, head: str) -> None:
        message = self._open
        if message is None or not self._continues(message, line, head):
            message = self._open = Message(Role.LOG if kinds.LOG.match(head) else Role.TEXT, [], [])
            self.messages.append(message)
        message.lines.append(line)
        fails = kinds.PARAGRAPH.match(head) or kinds.ASSERTION.search(head)
        if message.role is Role.TEXT and fails:
            message.role = Role.FAILURE

    def _continues(self, message: Message, line: str, head: str) -> bool:
        first, last = message.lines[0], message.lines[-1]
        is_deeper = _indentation(line) > _indentation(first)
        if kinds.PLACE.match(head) or kinds.HEADING.match(head):
            return False
        if kinds.LOG.match(head):  # an assertion may print a time as its value
            return is_deeper and message.role is Role.FAILURE and not self._after_frame
        if kinds.ASSERTION.search(head) and _handles_error(message):
            return False  # the test checks an invariant after the error
        if kinds.CAUSE.match(head) or last.startswith(PYTHON_CHAIN) or last.endswith(PYTHON):
            return True
        if kinds.PARAGRAPH.match(head):
            return head.startswith(("E ", "panic")) and first.startswith(head[:2])
        if message.role is Role.LOG:
            return is_deeper and not self._after_blank
        if self._after_frame and message.role is Role.FAILURE:
            return is_deeper and not self._after_blank  # Node.js prints an error's fields
        in_paragraph = bool(kinds.PARAGRAPH.match(first.lstrip())) and not self._after_blank
        return is_deeper or in_paragraph or (message.role is Role.FAILURE and last.endswith(":"))


def _handles_error(message: Message) -> bool:
    return any(line.startswith(PYTHON_CHAIN[0]) for line in message.lines[-2:])


def _indentation(line: str) -> int:
    return len(line[: len(line) - len(line.lstrip())].expandtabs())
