"""Lists and reads the reports of past drills for the dashboard. No other file can be read."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from conclave.cluster.host.ownership import read_found
from conclave.cluster.host.places import parse_json
from conclave.cluster.host.reports import REPORT, REPORT_BYTES_MAX
from conclave.cluster.model.errors import BadRequest, NotRunning
from conclave.cluster.model.hints import command

SHOWN_MAX: Final = 50
WARNINGS_MAX: Final = 3
TEXT_MAX: Final = 200
FILES: Final = {
    "report.html": "text/html; charset=utf-8",
    "report.json": "application/json",
    "replay.json": "application/json",
}
COPIED: Final = ("name", "title", "outcome", "exit_code", "began", "duration_ms", "nodes", "seed")


class Reports:
    """The reports in a folder with one folder per run."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._summaries: dict[str, dict[str, Any]] = {}
        self.older = 0
        """The number of reports that the last call of `newest` has left out."""

    def newest(self) -> list[dict[str, Any]]:
        """Summaries of the newest reports, newest first."""
        runs = sorted(self._root.glob(f"*/{REPORT}"), key=lambda path: path.parent.name)
        shown = [path.parent.name for path in reversed(runs[-SHOWN_MAX:])]
        self.older = len(runs) - len(shown)
        for run in shown:
            if run not in self._summaries:  # reports never change
                with suppress(OSError, ValueError, TypeError, AttributeError, KeyError):
                    path = self._root / run / REPORT
                    report = parse_json(read_found(path, REPORT_BYTES_MAX, any_owner=True))
                    self._summaries[run] = {"run": run, **summarise(report)}
        self._summaries = {run: self._summaries[run] for run in shown if run in self._summaries}
        return list(self._summaries.values())

    def runs(self) -> set[str]:
        """The names of all runs, also of those that have no report yet."""
        return {path.name for path in self._root.glob("*")}

    def read(self, path: str) -> tuple[str, bytes]:
        """The type and content of a file, by `RUN/FILE`.

        Raises:
            BadRequest: reports have no such file.
            NotRunning: it cannot be read.
        """
        run, _, name = path.partition("/")
        if name not in FILES:
            raise BadRequest(f"unknown report file {name!r}: use one of {', '.join(FILES)}")
        try:
            if run not in os.listdir(self._root):
                raise NotRunning(f"report {run!r} not found", hint=command("drill.reports"))
            content = read_found(self._root / run / name, REPORT_BYTES_MAX, any_owner=True)
            return FILES[name], content
        except OSError as error:
            raise NotRunning(f"cannot read {path}: {error.strerror}") from error


def summarise(report: dict[str, Any]) -> dict[str, Any]:
    """The row of a report. `unavailable_max_ms` is the longest outage of clients, as the budget
    has judged it (None = there was no write). Older reports have only that of each fault.
    `services` has the longest outage of each service with a probe. `reason` is the headline.
    `cluster` is the name of the cluster that the drill ran on, if the report has it."""
    writes = any(
        each["kind"] == "write" for key in ("load", "windows") for each in report.get(key, ())
    )
    outages = [failover["unavailable_ms"] for failover in report.get("failovers", ()) if writes]
    probed = [each for each in report.get("services", ()) if each.get("probes")]
    warnings = report.get("warnings", ())
    return {
        **{key: report.get(key) for key in COPIED},
        "cluster": (report.get("before") or {}).get("name"),
        "reason": _shortened(next(iter(report.get("reasons", ())), "")),
        "warnings": [_shortened(text) for text in warnings[:WARNINGS_MAX]],
        "more_warnings": len(warnings[WARNINGS_MAX:]),
        "unavailable_max_ms": report.get("longest_outage_ms", max(outages, default=None)),
        "services": {each["name"]: each["unavailable_max_ms"] for each in probed},
    }


def _shortened(text: object) -> str:
    whole = str(text)
    return whole if len(whole) <= TEXT_MAX else f"{whole[: TEXT_MAX - 1]}…"
