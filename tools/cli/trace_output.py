"""Prints traces with the cluster's events between their records, and follows them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import islice
from math import inf
from pathlib import Path
from typing import Final, Self, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.event import is_event, read_events
from conclave.cluster.host.places import parse_json
from conclave.cluster.host.trace_file import TraceReader, settled
from conclave.cluster.model.document import Event
from conclave.cluster.model.trace import Record
from conclave.cluster.settings.variables import KUBE_FOLDER
from conclave.tools.cli.framework.session import Session, encode, write, write_error
from conclave.tools.scenario.run.cluster_secrets import (
    credentials_of,
    inherited_credentials,
    read_secrets,
)
from conclave.tools.scenario.run.secret import hidden
from conclave.tools.terminal.view.log_view import Tail
from conclave.tools.terminal.view.trace_lines import (
    Item,
    LiveFolding,
    TraceLines,
    merged_rows,
    record_document,
)
from conclave.tools.terminal.view.trace_marks import around, marks_of, time_ms_of

T = TypeVar("T")
POLL_S: Final = 0.1
EVENT_DELAY_MS: Final = 300.0
"""An event is written at once, a record up to 0.1 s later. Events wait for the earlier records."""
RECORD_DELAY_MS: Final = 2_000.0
"""A request is in its trace after this time, at least as `pending`."""
LINES_AT_ONCE: Final = 500


class TraceOutput:
    """Reads and prints the traces of one cluster.

    Args:
        directory: the cluster's data directory.
        paths: the trace of each service.
        shown: returns a record as it may be printed, apart from secrets.
        aside: print on stderr.
    """

    def __init__(
        self,
        session: Session,
        client: ClusterClient,
        directory: Path,
        paths: Mapping[str, Path],
        shown: Callable[[Record], Record] = lambda record: record,
        *,
        aside: bool = False,
    ) -> None:
        self._secrets = inherited_credentials() | credentials_of(client)
        if (directory / KUBE_FOLDER).is_dir():
            self._secrets |= read_secrets(client)
        self._session = session
        self._shown = shown
        self._events_path = directory / "events.jsonl"
        self._files = ExitStack()
        self._readers: dict[str, TraceReader] = {}
        self._write = write_error if aside else write
        self._lines = TraceLines(self._readers, session.err if aside else session.out)
        self._events = Tail("", self._events_path, from_end=True)
        self._seq = 0
        """That of the last event that was read."""
        self._waiting: list[Event] = []
        self._open(paths)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._files.close()

    def print_past(self, since_ms: float = -inf, lines: int | None = None) -> None:
        """Print the requests that were sent since a time, or only the last lines of them."""
        everything = self._new_records()
        records = [each for each in everything if each.time_ms >= since_ms]
        if not records and self._readers:
            self._explain_silence(earlier=bool(everything))
        if self._session.json:
            self._print_records(_last(records, lines))
            return
        events = list(read_events(self._events_path))
        self._seq = events[-1]["seq"] if events else 0
        if records:
            events = around(events, self._readers, records[0].time_ms, since_ms)
            self._print_items(_last(merged_rows(records, marks_of(events, self._readers)), lines))

    def follow(self, find: Callable[[], Mapping[str, Path]]) -> None:
        """Print new records until the command is interrupted. Call `print_past` first.

        Args:
            find: returns traces to follow too.
        """
        folding = LiveFolding()
        try:
            while True:
                time.sleep(POLL_S)
                self._open(find())
                now_ms, records = time.time() * 1e3, self._new_records()
                if self._session.json:
                    self._print_records(records)
                    continue
                until_ms = max([now_ms - EVENT_DELAY_MS, *(each.time_ms for each in records[-1:])])
                marks = marks_of(self._new_events(until_ms), self._readers)
                self._print_items(folding.add(records, marks))
                self._print_items(folding.end(now_ms - RECORD_DELAY_MS))
        except (KeyboardInterrupt, SystemExit):
            with suppress(BrokenPipeError):  # Ctrl-C has ended the whole pipeline
                self._print_items(folding.end())
            raise

    def _open(self, paths: Mapping[str, Path]) -> None:
        for name, path in paths.items():
            if name not in self._readers:
                self._readers[name] = self._files.enter_context(TraceReader(path))

    def _new_records(self) -> list[Record]:
        records = settled(each for reader in self._readers.values() for each in reader.read())
        return [self._without_secrets(self._shown(each)) for each in records]

    def _without_secrets(self, record: Record) -> Record:
        """A program may have copied one into a key or a value. Other records keep all fields."""
        shown = hidden(record, self._secrets.hide)
        return record if shown == hidden(record, str) else shown

    def _new_events(self, until_ms: float) -> list[Event]:
        for line in self._events.raw_lines():
            with suppress(ValueError):
                if is_event(event := parse_json(line)) and event["seq"] > self._seq:
                    self._waiting.append(event)
                    self._seq = event["seq"]
        due = [event for event in self._waiting if time_ms_of(event) <= until_ms]
        self._waiting = [event for event in self._waiting if time_ms_of(event) > until_ms]
        return due

    def _explain_silence(self, *, earlier: bool) -> None:
        names = ", ".join(self._readers)
        cause = "A program must read its endpoints from ETCDCTL_ENDPOINTS or CONCLAVE_ENDPOINT_URLS"
        if (self._events_path.parent / KUBE_FOLDER).is_dir():
            cause += ", or from KUBECONFIG"
        period = " in this period" if earlier else ""
        self._session.note(f"note: the trace of {names} has no requests{period}. {cause}")

    def _print_records(self, records: Iterable[Record]) -> None:
        self._print(encode(record_document(each)) for each in records)

    def _print_items(self, items: Iterable[Item]) -> None:
        self._print(map(self._lines.line, items))

    def _print(self, lines: Iterable[str]) -> None:
        rest = iter(lines)
        while some := list(islice(rest, LINES_AT_ONCE)):
            self._write("\n".join(some))


def _last(items: Sequence[T], count: int | None) -> Sequence[T]:
    return items if count is None else items[max(0, len(items) - count) :]
