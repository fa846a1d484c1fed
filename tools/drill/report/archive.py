"""Keeps each run in a folder named by time and drill, and finds them again.

    drills/20260131-092107-leader-kill/report.json

Runs on a user's cluster are below its data directory, and stay when its data is deleted. Runs on a
drill's own cluster are in the folder `drills` beside the clusters.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from shlex import quote
from typing import Final

import msgspec

from conclave.cluster.directories.known_clusters import known_clusters
from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.ownership import Untrusted, make_folder, read_found
from conclave.cluster.host.places import data_root
from conclave.cluster.host.reports import DRILLS, REPORT, REPORT_BYTES_MAX, RUN
from conclave.cluster.model.hints import Hint, command, either
from conclave.tools.drill.report.document import Report, decode_report
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.terminal.view.event_view import parse_time

UNFINISHED_S: Final = 3_600.0
"""A run without a report counts as unfinished after this time without a write to its folder."""
STAMP_LENGTH: Final = len("20260131-092107")
ELSEWHERE: Final = either(command("drill.run", report_dir="DIR"), "make that directory writable")


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """A run as listed by `conclave drill reports`."""

    run: str
    """The name of its folder."""
    cluster: str | None
    """The cluster; None = the drill had its own."""
    name: str
    outcome: str
    """As in the report; "unfinished" = the run was killed before it had one."""
    exit_code: int | None
    began: str
    duration_ms: float | None
    size_bytes: int
    folder: str
    warnings: tuple[str, ...] = ()
    """As in the report."""


class _Head(msgspec.Struct, frozen=True):
    """The fields of a report that a list shows."""

    name: str
    outcome: str
    exit_code: int
    began: str
    duration_ms: float
    warnings: tuple[str, ...] = ()


_decode_head: Final = msgspec.json.Decoder(_Head).decode


def standalone_reports() -> Path:
    """Return the folder for reports of drills that had their own cluster."""
    return data_root() / DRILLS


def new_folder(root: Path, name: str, began: datetime) -> Path:
    """Create the folder of a run.

    Raises:
        BadDrill: the folder cannot be created.
    """
    try:
        str(root).encode()
    except UnicodeEncodeError:
        raise BadDrill(
            f"cannot store reports in {root}: the path is not valid UTF-8",
            hint=ELSEWHERE,
        ) from None
    stem = f"{began:%Y%m%d-%H%M%S}-{name}"
    for number in range(1, 1_000):
        folder = root / (stem if number == 1 else f"{stem}-{number}")
        try:
            make_folder(root)
            folder.mkdir(mode=0o700)
        except FileExistsError:
            continue
        except OSError as error:
            raise BadDrill(
                f"cannot store reports in {root}: {error.strerror}",
                hint=ELSEWHERE,
            ) from error
        return folder
    raise BadDrill(f"{root} already has 1,000 runs with this name and timestamp")


def roots() -> dict[Path, str | None]:
    """Return the folders that hold runs, each with its cluster; None = drills with their own
    cluster."""
    owners = {path: path.parent.name for path in data_root().glob(f"*/{DRILLS}")}
    owners |= {cluster.directory / DRILLS: cluster.name for cluster in known_clusters()}
    return {**owners, standalone_reports(): None}


def folders() -> list[Path]:
    """Return the folders of all runs that have a report, oldest first."""
    return [folder for folder in _runs_in(roots()) if (folder / REPORT).is_file()]


def _runs_in(places: Iterable[Path]) -> list[Path]:
    """Return the runs in some folders, oldest first, also those without a report."""
    runs = {
        folder
        for place in places
        for folder in place.glob("*")
        if os.path.isfile(folder / REPORT) or (RUN.fullmatch(folder.name) and folder.is_dir())
    }
    return sorted(runs, key=_age)


def _age(folder: Path) -> tuple[str, float]:
    """The name has the second of the start. Within it, the time of the last file decides."""
    if not RUN.fullmatch(folder.name):
        return folder.name, 0.0
    try:
        return folder.name[:STAMP_LENGTH], folder.stat().st_mtime
    except FileNotFoundError:
        return folder.name, 0.0


def _with_report(folder: Path) -> Path:
    """Return the newest run if it has a report. An earlier result must not pass for its own.

    Raises:
        BadDrill: it has none.
    """
    if not (folder / REPORT).is_file():
        raise BadDrill(
            f"the latest run, {folder.name}, has no report: it is still running, or was killed",
            hint=Hint("name an earlier run: ", command("drill.reports")),
        )
    return folder


def summaries(cluster: str | None = None) -> list[Summary]:
    """Return all runs that have ended, oldest first. `cluster` limits them to one cluster."""
    runs = [
        summary
        for root, owner in roots().items()
        if cluster in (None, owner)
        for folder in root.glob("*")
        if (summary := _summary(folder, owner)) is not None
    ]
    return sorted(runs, key=lambda summary: summary.run)


def _summary(folder: Path, cluster: str | None) -> Summary | None:
    """Return None if the folder is no run, or its run still continues."""
    if not RUN.fullmatch(folder.name) or not folder.is_dir():
        return None
    try:
        head = _decode_head(read_found(folder / REPORT, REPORT_BYTES_MAX, any_owner=True))
    except (OSError, msgspec.MsgspecError):
        head = None
    try:
        files = [path.lstat() for path in folder.iterdir()]
        changed_s = max(file.st_mtime for file in [folder.stat(), *files])
    except FileNotFoundError:
        return None
    if head is None and time.time() - changed_s < UNFINISHED_S:
        return None
    return Summary(
        run=folder.name,
        cluster=cluster,
        name=head.name if head else drill_of(folder),
        outcome=head.outcome if head else "unfinished",
        exit_code=head.exit_code if head else None,
        began=head.began if head else rfc3339(datetime.fromtimestamp(changed_s, UTC)),
        duration_ms=head.duration_ms if head else None,
        size_bytes=sum(file.st_size for file in files),
        folder=str(folder),
        warnings=head.warnings if head else (),
    )


def surplus(
    runs: Sequence[Summary], now: datetime, keep: int | None, older_than_ms: float | None
) -> list[Summary]:
    """Return the runs to delete: not among the newest `keep`, and older than `older_than_ms`.

    None = no such condition. Without any condition, nothing is deleted. Pure.
    """
    if keep is None and older_than_ms is None:
        return []
    chosen = runs[: max(0, len(runs) - (keep or 0))]
    if older_than_ms is None:
        return list(chosen)
    before = now - timedelta(milliseconds=older_than_ms)
    return [run for run in chosen if (parse_time(run.began) or now) < before]


def delete(runs: Iterable[Summary]) -> None:
    """Delete the folders of runs.

    Raises:
        BadDrill: a folder cannot be deleted.
    """
    for run in runs:
        try:
            shutil.rmtree(run.folder)
        except OSError as error:
            where = error.filename or run.folder
            raise BadDrill(
                f"cannot delete {where}: {error.strerror}", hint=f"ls -ld {quote(run.folder)}"
            ) from error


def find(text: str) -> Path:
    """Find a run by its path, its name, or the name of its drill (the newest); "" = the newest run.

    Raises:
        BadDrill: no run matches.
    """
    path = Path(text or ".")
    if text and (path / REPORT).is_file():
        return path
    if text and path.is_file():
        return path.parent
    known = _runs_in(roots())
    matches = [folder for folder in known if _is_named(folder, text)]
    if not matches and not (text and path.is_dir()):
        matches = [folder for folder in known if text in folder.name]
    if not matches:
        raise BadDrill(f"no report found for {text or 'any drill'}", hint=command("drill.run"))
    return _with_report(matches[-1])


def _is_named(folder: Path, text: str) -> bool:
    """Return whether a text is the name of a run or of its drill. Of the runs of a drill that began
    in one second, all but the first have a number."""
    stem, _, number = folder.name.rpartition("-")
    is_numbered = number.isdecimal() and bool(stem) and folder.with_name(stem).is_dir()
    return text in (folder.name, drill_of(folder.with_name(stem) if is_numbered else folder))


def load_own(folder: Path) -> Report | None:
    """Load the report of a run on a cluster of this user. None = it is from elsewhere, or another
    account can have made or changed it.

    Raises:
        BadDrill: the folder has no valid report.
    """
    path = folder.resolve() / REPORT
    if path.parent.parent not in [root.resolve() for root in roots()]:
        return None
    try:
        return decode_report(read_found(path, REPORT_BYTES_MAX))
    except Untrusted:
        return None
    except (OSError, msgspec.MsgspecError) as error:
        raise BadDrill(f"{path} is not a valid report: {error}") from error


def handle(folder: Path) -> str:
    """Return the argument for `find` that names a run: its name, or its path if it is elsewhere."""
    return folder.name if folder.parent in roots() else str(folder)


def find_all(text: str) -> list[Path]:
    """Find the runs in a folder such as that of `--report-dir`, or the run that `find` finds.

    Raises:
        BadDrill: no run matches.
    """
    path = Path(text or ".")
    inside = [] if not text or (path / REPORT).is_file() else _runs_in([path])
    if not inside:
        return [find(text)]
    _with_report(inside[-1])
    return [folder for folder in inside if (folder / REPORT).is_file()]


def drill_of(folder: Path) -> str:
    """Return the name of the drill from the folder's name."""
    return folder.name.split("-", 2)[-1]


def load_report(folder: Path) -> Report:
    """Load the report of a run.

    Raises:
        BadDrill: the folder has no valid report.
    """
    path = folder / REPORT
    try:
        return decode_report(read_found(path, REPORT_BYTES_MAX, any_owner=True))
    except (OSError, msgspec.MsgspecError) as error:
        raise BadDrill(f"{path} is not a valid report: {error}") from error
