"""The screen of `conclave top`: nodes, services, links, two curves, events, and keys.

A key acts on the selected node or link. Keys that harm the cluster ask first. A notification shows
the result.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, ClassVar, Literal

from rich.text import Text
from textual import work
from textual.app import App, ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal
from textual.coordinate import Coordinate
from textual.events import Resize
from textual.notifications import SeverityLevel
from textual.widgets import DataTable, Footer, RichLog, Sparkline, Static

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError
from conclave.tools.terminal.top.cell import (
    NODE_COLUMNS,
    commit_rates,
    event_row,
    headline,
    link_rows,
    node_row,
    round_trips,
    unseen_row,
)
from conclave.tools.terminal.top.dialog import Help, NodeLog, Question
from conclave.tools.terminal.top.feed import Feed, News
from conclave.tools.terminal.view.service_view import service_lines
from conclave.tools.terminal.view.status_view import NONE, period_text
from conclave.tools.terminal.view.table import printable

SILENCE_S = 3.0
"""A status that is overdue by this time is replaced by "no contact"."""
HUNG_UP, TERMINATED = 128 + signal.SIGHUP, 128 + signal.SIGTERM
"""Exit codes of these signals, as in shells."""
Action = Callable[[ClusterClient, str], Any]
ACTIONS: Mapping[str, Action] = {
    "kill": lambda client, node: client.kill([node]),
    "pause": lambda client, node: client.pause([node]),
    "resume": lambda client, node: client.resume([node]),
    "restart": lambda client, node: client.restart([node]),
    "start": lambda client, node: client.start([node]),
    "lead": lambda client, node: client.transfer(node),
    "cut": lambda client, node: client.partition([[node]]),
    "heal": lambda client, _: client.heal(),
}
HARMFUL = frozenset({"kill", "pause", "restart", "cut"})
SERVICE_COLUMNS = ("SERVICE", "STATE", "PROBE", "UNAVAILABLE total/max")


class EventLog(RichLog):
    """Shows its end, also after the tables above it have grown."""

    def on_resize(self, _event: Resize) -> None:
        """Scroll to the newest event."""
        self.scroll_end(animate=False)


class Table(DataTable[Text]):
    """A table that also has the keys of vi, and keeps the colours of the selected cells."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k", "cursor_up", show=False),
        Binding("j", "cursor_down", show=False),
    ]

    def __init__(self, name: str, cursor: Literal["row", "cell"]) -> None:
        super().__init__(id=name, cursor_type=cursor, cursor_foreground_priority="renderable")


class Top(App[None]):
    """The application.

    Args:
        refresh_ms: how often the status is drawn.
        read_only: disable the keys that change the cluster.
    """

    ENABLE_COMMAND_PALETTE = False
    CSS = """
    Screen { layout: vertical; }
    #headline { height: auto; max-height: 6; }
    DataTable { height: auto; scrollbar-size-horizontal: 0; background: $background; }
    DataTable:focus > .datatable--cursor { background: $primary 25%; }
    #window { color: $text-muted; }
    #curves { height: 1; margin-bottom: 1; }
    #curves #rate { width: 16; }
    #curves #trip { width: 30; }
    Sparkline { width: 1fr; height: 1; margin-right: 2; }
    RichLog { height: 1fr; min-height: 2; background: $background; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("q", "quit", "Quit", tooltip="quit; the cluster keeps running"),
        Binding("ctrl+c", "quit", show=False, priority=True),
        Binding("question_mark", "help", "Keys", key_display="?", tooltip="show this list"),
        Binding("l", "log", "Log", tooltip="follow the node's log"),
        Binding("x", "act('kill')", "Kill", tooltip="kill the node"),
        Binding("p", "act('pause')", "Pause", tooltip="pause the node"),
        Binding("u", "act('resume')", "Resume", tooltip="resume the node"),
        Binding("r", "act('restart')", "Restart", show=False, tooltip="restart the node"),
        Binding("s", "act('start')", "Start", tooltip="start the node"),
        Binding("t", "act('lead')", "Lead", show=False, tooltip="transfer leadership to the node"),
        Binding("c", "act('cut')", "Cut", tooltip="isolate the node, or cut the link"),
        Binding("h", "act('heal')", "Heal", tooltip="remove all faults"),
    ]

    def __init__(self, client: ClusterClient, *, refresh_ms: int, read_only: bool) -> None:
        super().__init__()
        self._client = client
        self._refresh_ms = refresh_ms
        self._read_only = read_only
        self._status: StatusDocument | None = None
        """The last one that was drawn."""
        self._status_at = time.monotonic()

    def compose(self) -> ComposeResult:
        """The widgets, from top to bottom."""
        yield Static(id="headline")
        yield Table("nodes", "row")
        yield Static(id="services")
        yield Table("links", "cell")
        yield Static(id="window")
        with Horizontal(id="curves"):
            yield Static("commits/s", id="rate")
            yield Sparkline(id="commits")
            yield Static("heartbeats", id="trip")
            yield Sparkline(id="trips")
        yield EventLog(id="events", max_lines=1_000, wrap=False)
        yield Footer()

    def on_mount(self) -> None:
        """Start to follow the supervisor, and handle signals.

        SIGTERM ends the app, which restores the terminal. After SIGHUP there is no terminal.
        """
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, lambda: self.exit(return_code=TERMINATED))
        loop.add_signal_handler(signal.SIGHUP, os._exit, HUNG_UP)
        self.query_one("#nodes", DataTable).add_columns(*NODE_COLUMNS)
        self._listen()
        self.set_interval(1.0, self._notice_silence)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Hide the keys that change the cluster, if `read_only`."""
        return not (action == "act" and self._read_only)

    @work(thread=True, exclusive=True, group="feed")
    def _listen(self) -> None:
        Feed(
            self._client,
            self._refresh_ms,
            lambda news: self.call_from_thread(self.show, news) if self.is_running else None,
            lambda: self.is_running,
        ).run()

    def show(self, news: News) -> None:
        """Draw an update from the `Feed`."""
        log = self.query_one("#events", RichLog)
        for event in news.events:
            log.write(event_row(event))
        title = self.query_one("#headline", Static)
        if news.away:
            self._show_no_contact(news.away)
        if news.status is None:
            return
        self._status, self._status_at = news.status, time.monotonic()
        text = headline(news.status)
        title.update(text, layout=text.plain.count("\n") + 1 != title.size.height)
        redraw(
            self.query_one("#nodes", DataTable), [node_row(node) for node in news.status["nodes"]]
        )
        services = self.query_one("#services", Static)
        services.display = bool(news.status["services"])
        lines = service_lines(news.status["services"], titles=SERVICE_COLUMNS)
        services.update(Text("\n".join(lines), no_wrap=True))
        links = self.query_one("#links", DataTable)
        names = [node["name"] for node in news.status["nodes"]]
        if [str(column.label) for column in links.ordered_columns] != ["FROM \\ TO", *names]:
            links.clear(columns=True)
            links.add_columns("FROM \\ TO", *names)
        redraw(links, link_rows(news.status))
        caption = f" heartbeat round trips in ms, p50/p99 {period_text(news.status)}"
        window = self.query_one("#window", Static)
        window.update(caption, layout=not window.size.height)
        if news.samples:
            self._draw_curves(commit_rates(news.samples), round_trips(news.samples))

    def _notice_silence(self) -> None:
        """Show "no contact" if the status is overdue. A hanging supervisor keeps its connection."""
        if time.monotonic() - self._status_at > self._refresh_ms / 1e3 + SILENCE_S:
            self._show_no_contact("the supervisor is not responding")

    def _show_no_contact(self, reason: str) -> None:
        """Replace everything that the last status said."""
        self._status_at = inf
        self.query_one("#headline", Static).update(
            Text(f"disconnected: {printable(reason)}", "bold red")
        )
        nodes = self._status["nodes"] if self._status else []
        redraw(self.query_one("#nodes", DataTable), [unseen_row(node) for node in nodes])
        self.query_one("#services").display = False
        self.query_one("#links", DataTable).clear()
        self._draw_curves([], [])

    def _draw_curves(self, rates: list[float], trips: list[float]) -> None:
        self.query_one("#commits", Sparkline).data = rates
        self.query_one("#trips", Sparkline).data = trips
        rate = f"{rates[-1]:.0f}" if rates else NONE
        trip = f"{trips[-1]:.1f} ms" if trips and trips[-1] else NONE
        self.query_one("#rate", Static).update(f"commits/s {rate}", layout=False)
        self.query_one("#trip", Static).update(f"heartbeats p99 (1s) {trip}", layout=False)

    def action_help(self) -> None:
        """List the keys that work now."""
        keys = [("↑ ↓ k j", "select a node or a link"), ("tab", "go to the next table")]
        active = (
            each.binding for each in self.active_bindings.values() if each.binding in self.BINDINGS
        )
        keys += [(each.key_display or each.key, each.tooltip) for each in active if each.tooltip]
        self.push_screen(Help(keys))

    def action_log(self) -> None:
        """Open the log of the selected node."""
        if self._status and (node := self._selected_node()):
            self.push_screen(NodeLog(node, Path(self._status["directory"], node, "log")))

    def action_act(self, action: str) -> None:
        """Act on the selected node or link."""
        link, node = self._selected_link(), self._selected_node()
        if action == "cut" and link:
            text, call = f"cut {link}", partial(self._client.link, [link], blocked=True)
        elif node:
            text = action if action == "heal" else f"{action} {node}"
            call = partial(ACTIONS[action], self._client, node)
        else:
            return

        def proceed(agreed: bool | None) -> None:
            if agreed:
                self._run_action(text, call)

        if action in HARMFUL:
            self.push_screen(Question(text), proceed)
        else:
            proceed(agreed=True)

    def _selected_node(self) -> str:
        """The node under the cursor; "" = there are none yet."""
        nodes = self.query_one("#nodes", DataTable)
        return str(nodes.get_cell_at(Coordinate(nodes.cursor_row, 0))) if nodes.row_count else ""

    def _selected_link(self) -> str:
        """The link under the cursor, if the table of links has the focus; "" = none."""
        links = self.query_one("#links", DataTable)
        row, column = links.cursor_coordinate
        if not links.has_focus or not links.row_count or column == 0 or row == column - 1:
            return ""
        sender = links.get_cell_at(Coordinate(row, 0))
        return f"{sender}:{links.ordered_columns[column].label}"

    @work(thread=True)
    def _run_action(self, text: str, call: Callable[[], Any]) -> None:
        try:
            answer = call()
        except ClusterError as error:
            self._show_notification(f"{text}: {error.message}", "error")
            return
        failed = "; ".join(answer.get("failed", {}).values())
        self._show_notification(f"{text}: {failed or 'done'}", "error" if failed else "information")

    def _show_notification(self, text: str, severity: SeverityLevel) -> None:
        """Show a notification, whose text may come from the supervisor."""
        self.call_from_thread(self.notify, printable(text), severity=severity, markup=False)


def redraw(table: DataTable[Text], rows: Sequence[Sequence[Text]]) -> None:
    """Update the cells that have changed, and keep the cursor."""
    while table.row_count > len(rows):
        table.remove_row(table.ordered_rows[-1].key)
    for at, row in enumerate(rows):
        if at >= table.row_count:
            table.add_row(*row)
            continue
        for column, cell in enumerate(row):
            place = Coordinate(at, column)
            before = table.get_cell_at(place)
            if before != cell or before.style != cell.style:
                wider = cell.cell_len > before.cell_len  # which redraws the whole screen
                table.update_cell_at(place, cell, update_width=wider)
