"""Gives a command that runs drills its result, however it ends: reports, a JUnit file and an exit
code that agree.

    the command ends                       report                    exit code
    after its runs                         one for each              that of the worst one
    with an error or a signal in a run     aborted                   13
    with a refusal, before a run begins    only with --report-dir    that of the refusal
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from shlex import quote
from threading import current_thread, main_thread
from typing import TYPE_CHECKING, Any, Final, cast

import click

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command
from conclave.tools.cli.framework.errors import failure_behind, interruption_behind
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.launch_progress import tilde
from conclave.tools.settings.click_types import PathType
from conclave.tools.terminal.signals import ENDING, Terminated

if TYPE_CHECKING:
    from types import FrameType

    from conclave.tools.drill.report.document import Report
    from conclave.tools.drill.run.batch import Batch

Ended = Sequence[tuple[Path, "Report"]]
"""Reports, each with its folder."""
REFUSALS: Final = frozenset({Exit.USAGE, Exit.NOT_RUNNING, Exit.DEGRADED, Exit.CONFLICT})
INTERRUPTIONS: Final = (KeyboardInterrupt, Terminated, click.Abort, BrokenPipeError)
NAME_MAX: Final = 60
NO_RESULT: Final = "the command has ended without the result of a drill"


def _clear_junit(ctx: click.Context, _: click.Parameter, path: Path | None) -> Path | None:
    """Replace an earlier result at once, so that it outlasts neither a usage error nor a kill."""
    if path and not ctx.resilient_parsing and (path.is_file() or not path.exists()):
        write_junit(path, [], NO_RESULT)
    return path


junit_option = click.option(
    "--junit",
    type=PathType(dir_okay=False, path_type=Path),
    is_eager=True,
    callback=_clear_junit,
    help="Write a JUnit XML file for CI.",
)


def check_passed(ended: Ended) -> None:
    """Check that all drills passed.

    Raises:
        Failure: with the worst headline, and the exit code of the worst outcome.
    """
    from conclave.tools.drill.report.archive import handle
    from conclave.tools.drill.report.document import SEVERITY
    from conclave.tools.drill.report.gravity import run_order

    failed = [run for run in ended if run[1].exit_code]
    if failed:
        folder, worst = min(failed, key=lambda run: run_order(run[1]))
        text = worst.reasons[0] if worst.reasons else worst.outcome
        if len(ended) > 1:
            text = f"{len(failed)} of {len(ended)} runs did not pass: {worst.name}: {text}"
        code = max((report.exit_code for _, report in failed), key=SEVERITY.index)
        raise Failure(text, code=Exit(code), hint=command("drill.report", handle(folder)))


def reported(
    session: Session,
    name: str,
    options: Mapping[str, Any],
    work: Callable[[Batch], None],
    conclude: Callable[[Ended], None] | None = None,
) -> None:
    """Do the work of a command, and give it its result.

    Args:
        name: the drill, as the user has typed it.
        conclude: prints the result of work that was completed, and raises if it is a failure.
            None = the reports are the result, also on stdout.

    Raises:
        Failure: the command did not succeed.
    """
    gate, batch = _SignalGate(), None
    with gate:
        try:
            batch = _new_batch(name, options)
            gate.open()
            work(batch)
            gate.is_open, error = False, None
        except BaseException as caught:
            gate.is_open, error = False, caught  # first, because any call may raise the next one
        if batch is None or options.get("dry_run"):
            text = None if error is None else NO_RESULT
            if isinstance(error, Failure | ClusterError):
                text = _text_of(failure_behind(error, session))
            write_junit(options["junit"], [], text)
            if error is not None:
                raise error
            return
        failure = None if error is None else _end_early(session, batch, error, conclude is None)
        ended = _load(batch)
        try:
            if conclude is None and session.json and any(_is_run(it, failure) for _, it in ended):
                session.result(runs_document(ended, batch), [])
            if failure is not None:
                raise failure from error
            is_aborted = any(report.exit_code == Exit.ABORTED for _, report in ended)
            is_cut_short = error is not None and (is_aborted or bool(batch.waiting))
            (check_passed if is_cut_short or conclude is None else conclude)(ended)
        except (Failure, click.exceptions.Exit, OSError) as ending:
            write_junit(options["junit"], [report for _, report in ended], _text_of(ending))
            raise
        write_junit(options["junit"], [report for _, report in ended])


class _SignalGate:
    """Lets SIGINT, SIGTERM and SIGHUP raise their exception only while it is open. One that arrives
    before it opens waits. After one has arrived, they stay ignored, because the process is about to
    exit with the result."""

    def __init__(self) -> None:
        self.is_open = False
        self._arrived: int | None = None
        handlers = {number: signal.getsignal(number) for number in ENDING}
        is_main = current_thread() is main_thread()
        self._handlers = {key: each for key, each in handlers.items() if is_main and callable(each)}

    def __enter__(self) -> None:
        for number in self._handlers:
            signal.signal(number, self._handle)

    def __exit__(self, *_: object) -> None:
        for number, handler in self._handlers.items():
            signal.signal(number, handler if self._arrived is None else signal.SIG_IGN)

    def open(self) -> None:
        """Let signals pass, beginning with one that has waited."""
        self.is_open = True
        if self._arrived is not None:
            self._handle(self._arrived, None)

    def _handle(self, number: int, frame: FrameType | None) -> None:
        self._arrived = number
        if self.is_open:
            self._handlers[signal.Signals(number)](number, frame)


def _new_batch(name: str, options: Mapping[str, Any]) -> Batch:
    from conclave.tools.drill.run.batch import Batch

    stem = "".join(filter(str.isprintable, Path(name).name.partition(".")[0]))[:NAME_MAX]
    return Batch(stem or "drill", options.get("report_dir"), options.get("run_dir"))


def _end_early(session: Session, batch: Batch, error: BaseException, shows: bool) -> Failure | None:
    """Write the report of the run that an error has ended. Return the failure of the command;
    None = the reports decide."""
    from conclave.tools.drill.judge.judge import INTERRUPTED
    from conclave.tools.drill.report.document import Outcome

    is_interrupted = isinstance(interruption_behind(error), INTERRUPTIONS)
    failure = Failure(INTERRUPTED) if is_interrupted else failure_behind(error, session)
    is_reported = batch.folder is None and any(
        INTERRUPTED in report.reasons for _, report in _load(batch)[-1:]
    )
    if is_reported or not batch.waiting:
        return None if is_interrupted else failure
    is_refused = failure.code in REFUSALS and not batch.has_begun
    if is_refused and not batch.is_collected:
        return failure
    outcome = Outcome.VOID if failure.code == Exit.VOID else Outcome.ABORTED
    failure.code = failure.code if is_refused else Exit(outcome)
    try:
        batch.abort([*filter(None, (failure.message, failure.cause))], outcome)
    except (ClusterError, OSError) as unwritten:
        session.warn([] if is_refused else [f"this run has no report: {unwritten}"])
        return failure
    ended = _load(batch)
    with suppress(OSError):  # the terminal may be gone
        if shows and not (is_refused or session.json):
            session.done({}, summary(session, *ended[-1]))
        elif not (is_refused or session.json):
            session.note(summary(session, *ended[-1])[-1])
    is_worse = any(report.exit_code == Exit.VIOLATED for _, report in ended)
    return None if is_interrupted or is_worse else failure


def _is_run(report: Report, failure: Failure | None) -> bool:
    """Whether a report is that of a run, and not that of a refusal."""
    return report.is_measured or failure is None or failure.code not in REFUSALS


def _load(batch: Batch) -> Ended:
    from conclave.tools.drill.report.archive import load_report

    return [(folder, load_report(folder)) for folder in batch.ended]


def _text_of(ending: Exception) -> str:
    if isinstance(ending, click.exceptions.Exit):
        return f"the command exited with code {ending.exit_code}"
    return "\n".join(filter(None, (str(ending), getattr(ending, "cause", None))))


def write_junit(path: Path | None, reports: Sequence[Report], failure: str | None = None) -> None:
    """Write the result of a command, which has a failing case exactly if the command has failed.

    Args:
        failure: why it has failed; None = it has succeeded.

    Raises:
        Failure: the file cannot be written.
    """
    if path is None:
        return
    with writing(path), path.open("w", encoding="utf-8") as file:
        from conclave.tools.drill.view.junit import command_xml

        file.write(command_xml(reports, failure))


@contextmanager
def writing(path: Path | str) -> Iterator[None]:
    """Turn an OSError into a failure that names the file.

    Raises:
        Failure: the file cannot be written.
    """
    try:
        yield
    except OSError as error:
        raise Failure(
            f"cannot write {path}",
            cause=error.strerror or str(error),
            hint="choose a path in an existing, writable directory",
        ) from error


def summary(session: Session, folder: Path, report: Report) -> list[str]:
    """The report for a terminal, and the path of the complete one."""
    from conclave.tools.drill.report.archive import handle
    from conclave.tools.drill.view.text import report_lines

    path = str(folder / "report.html")
    where = tilde(path) if quote(path) == path else quote(path)
    replay = f"    {command('drill.replay', handle(folder), c=session.cluster)}"
    return [*report_lines(report, session.out), f"report: {where}{replay if report.plan else ''}"]


def report_document(report: Report) -> dict[str, Any]:
    """The content of report.json."""
    import msgspec

    found = msgspec.to_builtins(report)
    return cast("dict[str, Any]", found)


def runs_document(ended: Ended, batch: Batch) -> dict[str, Any]:
    """The report of one drill, or a list with the memory, files and threads of the cluster."""
    rows = [{**report_document(report), "folder": str(folder)} for folder, report in ended]
    if len(rows) == 1:
        return rows[0]
    growth = dict(zip(("first", "last"), batch.footprints, strict=True))
    return {"schema": "conclave/drill-runs.v1", "runs": rows, "footprint": growth}
