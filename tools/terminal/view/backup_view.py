"""Output about scheduled backups: their list, a state from them, and their verification."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import timedelta

from conclave.cluster.model.backup import (
    BackupState,
    ListedSnapshot,
    Period,
    SnapshotList,
    SnapshotRow,
    UnreadableFile,
    Verification,
)
from conclave.tools.terminal.view.event_view import parse_time
from conclave.tools.terminal.view.table import columns, printable
from conclave.wording import counted, format_bytes

HEADINGS = ("TIME", "CLUSTER", "HISTORY", "REVISION", "KEYS", "SIZE", "FILE")
ROUNDED_UP = timedelta(milliseconds=999)
"""The second that begins a period has to be in it."""
UNREADABLE_HEADINGS = ("NEEDED FROM", "TO", "FILE", "REASON")
UNREADABLE_ROWS_MAX = 50
PERIOD_HEADINGS = ("FROM", "TO", "CLUSTER", "HISTORY", "REVISIONS", "CHANGES")


def list_lines(found: SnapshotList) -> list[str]:
    """The tables of snapshots and periods. The sizes are those of the files."""
    rows, directory = found["snapshots"], printable(found["directory"])
    unreadable = _unreadable(found["unreadable"], found["directory"])
    if not rows:
        return [
            f"no {'readable' if unreadable else 'scheduled'} backups in {directory}",
            *unreadable,
        ]
    headings = [*HEADINGS, *(["NOTE"] if any(map(_note, rows)) else [])]
    lines = [f"in {directory}", *columns([headings, *map(_cells, rows)])]
    if kept := sum(bool(each["kept"]) for each in rows):
        lines.append(f"{kept} kept outside of the retention, and not deleted by this schedule")
    parents = {each["history"]: each["parent"] for each in rows if each["parent"]}
    lines += (printable(f"{it} began with the data of {parent}") for it, parent in parents.items())
    if periods := found["periods"]:
        table = columns([PERIOD_HEADINGS, *map(_period_cells, periods)])
        lines += ["", "any moment of these periods can be restored, with --at or --rev:", *table]
    lines += unreadable
    if verified := found["verified"]:
        verdict = "intact"
        if verified["problems"]:
            verdict = counted(len(verified["problems"]), "problem")
        elif verified["unreadable"]:
            verdict = (
                f"no problem, except for {counted(len(verified['unreadable']), 'unreadable file')}"
            )
        if verified["encrypted"]:
            verdict += ", by the checksums of the encrypted files"
        lines += ["", f"verified at {_local(verified['time'])}: {verdict}", *_problems(verified)]
    return lines


def verification_lines(result: Verification) -> list[str]:
    """What was checked, and then the problems."""
    snapshots, files = counted(result["snapshots"], "snapshot"), result["change_files"]
    lines = [
        f"Checked {snapshots} and {counted(files, 'file')} of changes in {result['directory']}"
    ]
    if result["replays"]:
        replays = counted(result["replays"], "snapshot")
        lines.append(f"  compared {replays} with the previous one and its changes")
    for each in result["started"]:
        keys = counted(each["keys"], "key")
        lines.append(f"  started a temporary cluster with {keys} from {state_text(each)}")
    unreadable = _unreadable(result["unreadable"], result["directory"])
    return [*map(printable, lines), *_problems(result), *unreadable]


def backup_text(state: BackupState) -> str:
    """`FILE and 5 changes`."""
    changes = f" and {counted(state['changes'], 'change')}" if state["changes"] else ""
    return printable(state["path"]) + changes


def state_text(state: BackupState) -> str:
    """`FILE and 5 changes: revision 7, of 2027-01-31 14:05:30`."""
    time = f", of {_local(state['time'])}" if state["time"] else ""
    return f"{backup_text(state)}: revision {state['revision']}{time}"


def _problems(result: Verification) -> Iterator[str]:
    return (f"  problem: {printable(each['text'])}" for each in result["problems"])


def _unreadable(files: list[UnreadableFile], directory: str) -> list[str]:
    """The newest files, the times that need each, and the next steps."""
    if not files:
        return []
    shown = sorted(files, key=lambda each: each["first_time"] or "")[-UNREADABLE_ROWS_MAX:]
    rows = [
        [
            _local(each["first_time"]),
            _local(each["last_time"]),
            printable(each["path"].removeprefix(f"{directory}/")),
            printable(each["reason"]),
        ]
        for each in shown
    ]
    lines = [
        "",
        f"{counted(len(files), 'file')} cannot be read:",
        *columns([UNREADABLE_HEADINGS, *rows]),
    ]
    if len(files) > len(shown):
        lines.append(f"and {len(files) - len(shown)} older ones, which --json lists")
    hints = dict.fromkeys(each["hint"] for each in files)
    return [*lines, *(f"to read a file, {printable(each)}" for each in hints)]


def _cells(row: SnapshotRow) -> list[str]:
    return [
        _local(row["time"]),
        printable(row["cluster"]),
        printable(row["history"]),
        str(row["revision"]),
        str(row["keys"]),
        format_bytes(row["file_bytes"]),
        printable(os.path.basename(row["path"])),
        _note(row),
    ]


def _period_cells(period: Period) -> list[str]:
    first, last = _local(period["first_time"], ROUNDED_UP), _local(period["last_time"])
    return [
        *([first, last] if first <= last else ["-", "-"]),
        printable(period["cluster"]),
        printable(period["history"]),
        f"{period['first_revision']} to {period['last_revision']}",
        format_bytes(period["file_bytes"]),
    ]


def _note(row: ListedSnapshot) -> str:
    return f"kept: {row['kept']}" if row["kept"] else "" if row["quorum"] else "without a quorum"


def _local(time: str | None, added: timedelta = timedelta()) -> str:
    moment = parse_time(time) if time else None
    return (moment + added).astimezone().strftime("%Y-%m-%d %H:%M:%S") if moment else "-"
