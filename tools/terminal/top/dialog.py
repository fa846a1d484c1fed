"""The screens that open over `conclave top`: a question, the keys, and the log of a node."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import ClassVar, TypeVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import Footer, RichLog, Static

from conclave.cluster.host.log_file import last_lines
from conclave.tools.terminal.view.log_view import Tail, dated
from conclave.tools.terminal.view.table import columns, printable

LOG_LINES = 1_000
Answer = TypeVar("Answer")


class Box(ModalScreen[Answer]):
    """A text in a frame, in the middle of the screen."""

    DEFAULT_CSS = """
    Box { align: center middle; }
    Box Static { width: auto; padding: 0 2; border: round $warning; background: $surface; }
    """

    def __init__(self, text: str) -> None:
        super().__init__()
        self._text = text

    def compose(self) -> ComposeResult:
        yield Static(Text(self._text))


class Question(Box[bool]):
    """Asks before a harmful action. Only `y` agrees."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("y", "dismiss(True)"),
        Binding("n,q,escape,enter", "dismiss(False)"),
    ]

    def __init__(self, action: str) -> None:
        super().__init__(f"{printable(action)}?  y = yes, n = no")


class Help(Box[None]):
    """Lists keys with their effects."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("question_mark,q,escape,enter", "dismiss")]

    def __init__(self, keys: Iterable[tuple[str, str]]) -> None:
        super().__init__("\n".join(columns(list(keys))))


class NodeLog(ModalScreen[None]):
    """Follows the log file of a node, also after the node or the supervisor has ended."""

    DEFAULT_CSS = "NodeLog { background: $background; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,q,l", "dismiss", "Back"),
        Binding("k", "scroll(-1)", show=False),
        Binding("j", "scroll(1)", show=False),
    ]

    def __init__(self, node: str, path: Path) -> None:
        super().__init__()
        self._node = node
        self._path = path
        self._tail = Tail(node, path, from_end=True)

    def compose(self) -> ComposeResult:
        yield Static(Text(printable(f"log of {self._node}: {self._path}"), "bold"))
        yield RichLog(max_lines=LOG_LINES, wrap=True, min_width=20)
        yield Footer()

    def on_mount(self) -> None:
        """Show the end of the file, then its new lines."""
        earlier = (line.encode() for line in last_lines(self._path, LOG_LINES))
        self._show(line.text for line in dated(self._node, earlier))
        self.set_interval(0.25, lambda: self._show(line.text for line in self._tail.poll()))

    def action_scroll(self, lines: int) -> None:
        self.query_one(RichLog).scroll_relative(y=lines, animate=False)

    def _show(self, lines: Iterable[str]) -> None:
        log = self.query_one(RichLog)
        at_end = log.is_vertical_scroll_end
        for line in lines:
            log.write(Text(printable(line.expandtabs(4))), scroll_end=at_end)
