"""`conclave kv restore`: gets the plan, asks, and has it applied."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple, cast

from msgspec.structs import replace

from conclave.cluster.client.interruption import response_to
from conclave.cluster.entry.operations import Operations
from conclave.cluster.keys import jobs
from conclave.cluster.methods.data import RestoreKeys, key_params
from conclave.cluster.model.errors import ClusterError, error_from
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.restored_keys import ListedKey, RestoredKeys
from conclave.tools.cli.backup.source import check_time, snapshot_param, state_params
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import connect, status_after_election
from conclave.tools.cli.framework.exit import Exit, Failure, UsageMistake
from conclave.tools.cli.framework.session import QUIET, STEPS, Session, write_error
from conclave.tools.cli.options.user_options import read_login
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.signals import Terminated, held_signals
from conclave.tools.terminal.view import restore_view

SCHEMA = "conclave/kv.restore.v1"
GOES_ON = Hint(command("events", type="keys.restored"), " has the command that undoes it")


class Route(NamedTuple):
    """The way to the keys: through the supervisor, or for `--endpoints` from this process."""

    place: str
    restore: Callable[[RestoreKeys], RestoredKeys]
    directory: Callable[[], Path]
    """Returns a temporary directory in which `restore` can write."""


def restore_keys(session: Session, options: Mapping[str, Any]) -> None:
    """Run the command."""
    params = _params(options)
    params.checked_key()
    lists_all = session.verbosity >= STEPS and not session.json
    with _route(session, options) as route:
        plan = None
        if params.dry_run or lists_all or not options["yes"]:
            plan, keys = _make_plan(session, route, params, lists_all=lists_all)
            lines = restore_view.plan_lines(plan, keys)
            session.warn(plan["warnings"])
            if params.dry_run or not plan["transactions"]:
                _show_plan(session, {**plan, "dry_run": params.dry_run}, lines)
                return
            _note_plan(session, lines)
            question = f"{restore_view.writes_text(plan)} in {route.place}"
            confirm(session, question, options["yes"], no="nothing was changed")
            params = params.for_plan(plan)
        _apply(session, partial(route.restore, params), plan)


@contextmanager
def _route(session: Session, options: Mapping[str, Any]) -> Iterator[Route]:
    if options["endpoints"]:
        from conclave.tools.cli.backup.access import accessing  # loads etcd's messages

        with accessing(session, options) as access, ExitStack() as files:
            yield Route(
                options["endpoints"],
                partial(jobs.restore_keys, access, uninterrupted=held_signals),
                lambda: Path(files.enter_context(TemporaryDirectory())),
            )
        return
    client = connect(session, writes=not options["dry_run"])
    client.call_login = read_login(options)
    status_after_election(session, options["timeout"] / 1_000)
    with Operations(client) as operations:
        yield Route(client.name, operations.restore_keys, operations.directory)


def _make_plan(
    session: Session, route: Route, params: RestoreKeys, *, lists_all: bool
) -> tuple[RestoredKeys, Iterator[ListedKey] | None]:
    """The plan names only its first keys. A file has all of them, because they may be millions."""
    path = str(route.directory() / "keys.jsonl") if lists_all else None
    with WorkBar("comparing the keys", shown=session.draws):
        plan = route.restore(replace(params, dry_run=True, list_to=path))
    return plan, _listed_in(path) if path else None


def _apply(session: Session, apply: Callable[[], RestoredKeys], plan: RestoredKeys | None) -> None:
    """`plan` is the one that was shown. With --yes, a single call makes it and applies it."""

    def show(report: RestoredKeys) -> None:
        """The data of an error has the same with `--json`."""
        if not session.json:
            _print(session, restore_view.result_lines(report, plan))
        _warn(session, report, plan)

    try:
        with WorkBar("restoring the keys", shown=session.draws):
            report = apply()
    except ClusterError as error:
        if "undo" in error.data:
            show(cast("RestoredKeys", error.data))
        raise
    except (KeyboardInterrupt, Terminated) as interruption:
        end = _end_of(response_to(interruption))
        if "undo" in end.data:
            with suppress(BrokenPipeError):  # the terminal is closed
                show(cast("RestoredKeys", end.data))
        code = Exit(getattr(interruption, "code", Exit.INTERRUPTED))
        session.fail(Failure(end.message, code=code, hint=end.advice, data=end.data))
        raise
    if plan is not None:
        report["at"] = plan["at"]  # its revision was applied
    else:
        plan = report  # all of it was applied
        session.warn(plan["warnings"])
        if not report["undo"]:
            _show_plan(session, plan, restore_view.plan_lines(plan))
            return
        if session.verbosity > QUIET:
            _note_plan(session, restore_view.plan_lines(plan))
    if session.json:
        session.result({"schema": SCHEMA, **report}, ())
    elif session.verbosity > QUIET:
        show(report)
    else:
        _warn(session, report, plan)


def _end_of(response: Mapping[str, Any]) -> ClusterError:
    """What has become of an interrupted restore."""
    if "error" in response:
        return error_from(response["error"])
    if "result" in response:
        return ClusterError("interrupted after the restore had ended", data=response["result"])
    return ClusterError("interrupted, and the restore may go on", hint=GOES_ON)


def _show_plan(session: Session, plan: RestoredKeys, lines: Iterable[str]) -> None:
    """Print a plan as the command's result."""
    if session.json:
        session.result({"schema": SCHEMA, **plan}, ())
    elif plan["dry_run"] or session.verbosity > QUIET:
        _print(session, lines)
        if not plan["transactions"]:
            session.note(plan["advice"])


def _note_plan(session: Session, lines: Iterable[str]) -> None:
    """Print a plan beside the prompt, also if stdout is redirected."""
    for line in () if session.json else lines:
        write_error(session.err.clean(line))


def _print(session: Session, lines: Iterable[str]) -> None:
    for line in lines:
        session.line(line)


def _warn(session: Session, report: RestoredKeys, plan: RestoredKeys | None) -> None:
    session.warn(text for text in report["warnings"] if not plan or text not in plan["warnings"])


def _listed_in(path: str) -> Iterator[ListedKey]:
    with open(path, "rb") as file:
        yield from map(json.loads, file)


def _params(options: Mapping[str, Any]) -> RestoreKeys:
    files = {"cacert": options["cacert"], "cert": options["cert"], "cert_key": options["key_file"]}
    same: tuple[str, ...] = ("prefix", "until", "delete_extras", "skip_hash_check", "dry_run")
    same += ("namespace", "kinds", "etcd_prefix")
    if options["key"] is None and options["namespace"] is None and not options["kinds"]:
        raise UsageMistake("give a KEY, --namespace or --kind")
    given: dict[str, Any] = {
        **key_params(options["key"] or ""),
        **{name: options[name] for name in same},
        **{name: os.path.abspath(path) for name, path in files.items() if path},
    }
    given |= state_params(options)
    check_time(options)
    return RestoreKeys(
        snapshot=snapshot_param(options),
        request_timeout_ms=round(options["timeout"]),
        **given,
    )
