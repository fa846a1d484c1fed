"""Keeps the recording of a run beside its report, and judges it again.

    python -m conclave.tools.drill.run.rejudge FOLDER…

writes new reports for recorded runs, for example after a change of the checks. Recorded operations
are compressed with gzip; plain text is read as well.
"""

from __future__ import annotations

import gzip
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.host.ownership import read_found
from conclave.cluster.host.reports import REPORT_BYTES_MAX
from conclave.cluster.host.trace_file import TRACE, read_trace
from conclave.cluster.model.hints import Hint, command
from conclave.tools.check import load_history
from conclave.tools.drill.explain.excerpt import explained
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.judge.weakness import with_finding
from conclave.tools.drill.library.weakness import fault_of
from conclave.tools.drill.probe.handle import HISTORY
from conclave.tools.drill.report.document import SEVERITY, Report
from conclave.tools.drill.usage.command_file import CommandFacts
from conclave.tools.drill.view.directory import write_report
from conclave.tools.scenario.errors import BadDrill

RUN: Final = "run.json"
COMPRESSED: Final = f"{HISTORY}.gz"
CHUNK_BYTES: Final = 1 << 20


class _SavedTrial(msgspec.Struct, frozen=True):
    """The part of a saved `Run` that a replay needs."""

    trial: Trial | None = None


def judge_recorded(run: Run, folder: Path) -> Report:
    """Save a run to the folder that has its history, and judge it."""
    (folder / RUN).write_bytes(msgspec.json.encode(run))
    return judge_again(folder)


def judge_again(folder: Path) -> Report:
    """Judge the run in a folder.

    Raises:
        OSError, msgspec.MsgspecError, HistoryInvalid: the folder has no valid run.
    """
    run = msgspec.json.decode((folder / RUN).read_bytes(), type=Run)
    plain = folder / HISTORY
    report = judge_run(run, load_history(plain if plain.exists() else folder / COMPRESSED))
    return explained(report, run, read_trace(folder / TRACE))


def with_exit(run: Run, facts: CommandFacts) -> Run:
    """Return a run with the exit of the command of `conclave run`, if that has exited. Pure."""
    if facts.exited_ns is None:
        return run
    return msgspec.structs.replace(
        run,
        command_exited_ms=run.recording.at_ms(facts.exited_ns),
        command_exit_code=facts.exit_code,
        command_interrupted=facts.is_interrupted,
    )


def save_late_failure(facts: CommandFacts, folder: Path) -> Report | None:
    """Add the failure of a command that has outlasted its drill to the saved run. Save and return
    the new report; None = it has not changed."""
    if not (facts.exit_code and (folder / RUN).is_file()):
        return None
    run = msgspec.json.decode((folder / RUN).read_bytes(), type=Run)
    if run.command_exited_ms is not None:
        return None
    report = judge_recorded(with_exit(run, facts), folder)
    write_report(report, folder)
    return report


def save_trial(trial: Trial, report: Report, folder: Path) -> Report:
    """Add what a drill has looked for to its saved run. Save and return the report with the
    finding."""
    run = msgspec.json.decode((folder / RUN).read_bytes(), type=Run)
    run = msgspec.structs.replace(run, trial=trial)
    (folder / RUN).write_bytes(msgspec.json.encode(run))
    report = explained(with_finding(report, trial), run, read_trace(folder / TRACE))
    write_report(report, folder)
    return report


def load_trial(report: Report, folder: Path) -> Trial | None:
    """Return what a run of `conclave drill service` has looked for; None = another kind of run.

    Raises:
        BadDrill: the saved run is missing or invalid.
    """
    fault = fault_of(report.name, report.title)
    if not fault:
        return None
    try:
        content = read_found(folder / RUN, REPORT_BYTES_MAX, any_owner=True)
        trial = msgspec.json.decode(content, type=_SavedTrial).trial
    except (OSError, msgspec.MsgspecError) as error:
        raise BadDrill(
            f"cannot read the checks of this run from {folder / RUN}: {error}",
            hint=Hint(
                "copy the whole directory, or: ", command("drill.service", "NAME", faults=fault)
            ),
        ) from error
    return trial if trial and trial.fault == fault else None


def save_run(report: Report, folder: Path) -> None:
    """Write the report, and compress the recorded operations to about a tenth."""
    write_report(report, folder)
    plain, compressed = folder / HISTORY, folder / COMPRESSED
    try:
        with open(plain, "rb") as source, gzip.open(compressed, "wb", compresslevel=1) as target:
            shutil.copyfileobj(source, target, CHUNK_BYTES)
        shutil.copymode(plain, compressed)
        plain.unlink()
    except OSError:  # if the disk is full, keep the plain file
        if plain.exists():
            compressed.unlink(missing_ok=True)


def main(folders: Sequence[str]) -> int:
    """Judge the runs in `folders`, write their reports, and return the worst exit code."""
    from conclave.tools.drill.view.text import report_lines

    codes = [0]
    for folder in map(Path, folders):
        report = judge_again(folder)
        save_run(report, folder)
        print(*report_lines(report), sep="\n")
        codes.append(report.exit_code)
    return max(codes, key=SEVERITY.index)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
