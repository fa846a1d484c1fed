"""`conclave kv restore`: shows the plan of `cluster.operations.keys`, asks, and applies it."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from datetime import datetime
from typing import Any, cast

from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.restored_keys import RestoredKeys, RevisionAt
from conclave.cluster.operations.keys.moment import parse_moment
from conclave.cluster.operations.keys.request import Request, as_bytes, check_arguments
from conclave.cluster.operations.keys.restore import KeyRestore, check_permitted
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import chosen_name, connect, status_after_election
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import QUIET, STEPS, Session, write_error
from conclave.tools.cli.options.connection import connected
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.signals import Terminated, held_signals
from conclave.tools.terminal.view import restore_view

SCHEMA = "conclave/kv.restore.v1"
FILES = {"cacert": "--cacert", "cert": "--cert", "key_file": "--key"}


def restore_keys(session: Session, options: Mapping[str, Any]) -> None:
    """Run the command."""
    check_arguments(*(options[name] for name in ("key", "prefix", "rev", "at", "snapshot")))
    if not options["endpoints"]:
        chosen_name(session, writes=not options["dry_run"])
    at = None if options["at"] is None else _revision_at(session, options)
    status: StatusDocument | None = None
    if not options["endpoints"]:
        status = status_after_election(session, options["timeout"] / 1_000)
        check_permitted(status)
    request = Request(
        key=as_bytes(options["key"]),
        prefix=options["prefix"],
        revision=at["revision"] if at else options["rev"] or 0,
        snapshot=_path(options["snapshot"]),
        until=options["until"] or 0,
        delete_extras=options["delete_extras"],
        skip_hash_check=options["skip_hash_check"],
        connection=_connection(options, status),
    )
    with (
        connected(session, options) as client,
        closing(KeyRestore(client, request, status, at)) as restore,
    ):
        with WorkBar("comparing the keys", shown=session.draws):
            plan = restore.make_plan()
        session.warn(plan["warnings"])
        keys = restore.planned_keys() if session.verbosity >= STEPS else None
        lines = restore_view.plan_lines(plan, keys)
        if options["dry_run"] or not plan["transactions"]:
            document = {"schema": SCHEMA, **plan, "dry_run": options["dry_run"]}
            if session.json:
                session.result(document, ())
            elif options["dry_run"] or session.verbosity > QUIET:
                _print(session, lines)
                if not plan["transactions"]:
                    session.note(_advice(request))
            return
        if not session.json and (session.verbosity > QUIET or not options["yes"]):
            for line in lines:  # beside the prompt, also if stdout is redirected
                write_error(session.err.clean(line))
        place = status["cluster"] if status else options["endpoints"]
        question = f"{restore_view.writes_text(plan)} in {place}"
        confirm(session, question, options["yes"], no="nothing was changed")
        _apply(session, restore, plan)


def _apply(session: Session, restore: KeyRestore, plan: RestoredKeys) -> None:
    def show(report: RestoredKeys) -> None:
        """The data of an error has the same with `--json`."""
        if not session.json:
            _print(session, restore_view.result_lines(report, plan))
        session.warn(text for text in report["warnings"] if text not in plan["warnings"])

    try:
        with WorkBar("writing the keys", shown=session.draws):
            report = restore.apply(held_signals)
    except ClusterError:
        show(restore.report())
        raise
    except (KeyboardInterrupt, Terminated) as interruption:
        report = restore.report()
        with suppress(BrokenPipeError):  # the terminal is closed
            show(report)
        unknown = f", and {report['unknown']} may have been" if report["unknown"] else ""
        failure = Failure(
            f"interrupted: {report['remaining']} of the keys were not written{unknown}",
            code=Exit(getattr(interruption, "code", Exit.INTERRUPTED)),
            hint=f"to complete it: {restore.completion()}",
            data=report,
        )
        session.fail(failure)
        raise
    if session.json:
        session.result({"schema": SCHEMA, **report}, ())
    elif session.verbosity > QUIET:
        show(report)
    else:
        session.warn(text for text in report["warnings"] if text not in plan["warnings"])


def _print(session: Session, lines: Iterable[str]) -> None:
    for line in lines:
        session.line(line)


def _advice(request: Request) -> str:
    """The next step after a plan without writes."""
    first = "" if request.prefix else "For all keys that begin with KEY, add --prefix. "
    return first + request.source_advice()


def _revision_at(session: Session, options: Mapping[str, Any]) -> RevisionAt:
    """Ask the supervisor. Its time zone may differ from this command's."""
    moment = parse_moment(options["at"])
    if options["endpoints"]:
        raise Failure(
            "--at does not work with --endpoints",
            code=Exit.USAGE,
            cause="etcd does not record the times of revisions; only a supervisor does",
            hint="use --rev N or --from SNAPSHOT; for the next time: conclave connect NAME",
        )
    text = moment.isoformat() if isinstance(moment, datetime) else options["at"]
    return cast("RevisionAt", connect(session).call("kv.revision", at=text))


def _path(snapshot: str | None) -> str:
    if snapshot is None or (snapshot == LATEST and not os.path.lexists(snapshot)):
        return snapshot or ""
    return "/dev/stdin" if snapshot == "-" else os.path.abspath(snapshot)


def _connection(options: Mapping[str, Any], status: StatusDocument | None) -> tuple[str, ...]:
    """The options for a hint, without a password."""
    words = ["-c", status["cluster"]] if status else ["--endpoints", options["endpoints"]]
    if (user := options["user"]) is not None:
        words += ["--user", user.partition(":")[0] if options["password"] is None else user]
    for name, option in FILES.items():
        words += [option, os.path.abspath(options[name])] if options[name] else []
    return tuple(words)
