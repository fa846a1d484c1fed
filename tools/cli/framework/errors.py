"""Turns the exception that ended a command into a report on stderr and an exit code."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import click
from click.core import ParameterSource

from conclave.cluster.directories.known_clusters import known_clusters, recorded_directory
from conclave.cluster.host.refusal import KNOWN, limit_behind, refusal
from conclave.cluster.host.stack_trace import log_excerpt
from conclave.cluster.model.errors import ClusterError, NotRunning, Unreachable
from conclave.cluster.model.hints import Hint, command, either, separated
from conclave.tools.cli.framework.chosen_cluster import DEFAULT
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import DEBUG, Session, discard, write, write_bytes
from conclave.tools.cli.framework.settings import origin, working_directory
from conclave.tools.terminal.signals import Terminated

PROGRAM = "conclave"
LOG_LINES_SHOWN = 8


def exit_code_after(error: BaseException, session: Session) -> int:
    """Report the exception that ended a run, and return the exit code.

    This is the only place that catches all exceptions. Users never get a traceback without `-vv`.
    """
    error = interruption_behind(error)
    match error:
        case click.exceptions.Exit():
            return error.exit_code
        case SystemExit():
            return error.code if isinstance(error.code, int) else Exit.FAILED
        case KeyboardInterrupt() | click.Abort():
            session.note("")
            return Exit.INTERRUPTED
        case BrokenPipeError():
            discard(sys.stdout)
            return Exit.PIPE_CLOSED
        case _:
            failure = with_limit(failure_behind(error, session))
            if failure.code == Exit.NOT_RUNNING and session.mistake is not None:
                # The setting with the mistake may be the name of the cluster.
                failure, session.mistake = session.mistake, None
            session.fail(failure)
            if session.verbosity >= DEBUG:
                traceback.print_exception(error, file=sys.stderr)
            return failure.code


def interruption_behind(error: BaseException) -> BaseException:
    """The interruption during which an `OSError` arose, as on a closed terminal; else `error`."""
    before = error.__context__
    interrupted = isinstance(before, KeyboardInterrupt | Terminated)
    return before if isinstance(error, OSError) and interrupted and before else error


def failure_behind(error: BaseException, session: Session) -> Failure:
    """Convert an exception to a `Failure`."""
    if isinstance(error, Failure):
        if isinstance(error.__cause__, ClusterError) and not error.socket_code:
            error.socket_code = error.__cause__.code
        return error
    if isinstance(error, click.UsageError):
        return usage_failure(error)
    if isinstance(error, click.ClickException):
        return Failure(error.format_message())
    if isinstance(error, ClusterError):
        return failure_from(error, session)
    if isinstance(error, FileNotFoundError) and working_directory() is None:
        return Failure(
            "the working directory was deleted, so a relative path cannot be resolved",
            hint="change to an existing directory, or use an absolute path",
        )
    if isinstance(error, OSError) and concerns_output(error):
        discard(sys.stdout)
        return Failure(
            f"cannot write the output: {error.strerror}", hint="redirect the output elsewhere"
        )
    if isinstance(error, OSError) and error.filename and error.errno in KNOWN:
        return failure_from(refusal(error, Path(os.fsdecode(error.filename))), session)
    return Failure(
        f"unexpected {type(error).__name__}: {error}",
        cause="this is a bug in conclave",
        hint="rerun with -vv to get a traceback for a bug report",
    )


def concerns_output(error: OSError) -> bool:
    """Whether an error arose in a write to stdout. It names no file, so the traceback decides."""
    writers = write.__code__, write_bytes.__code__, click.echo.__code__
    return any(frame.f_code in writers for frame, _ in traceback.walk_tb(error.__traceback__))


def failure_from(error: ClusterError, session: Session) -> Failure:
    """An error of the supervisor as a failure of the command."""
    if isinstance(error, NotRunning) and not isinstance(error, Unreachable):
        name = session.chosen or session.cluster or DEFAULT
        return absence_failure(name, error.message, error.data)
    return Failure(
        error.message,
        code=Exit(error.exit_code),
        cause=cause_of(error),
        hint=error.advice,
        data=error.data,
        socket_code=error.code,
    )


def absence_failure(name: str, cause: str, data: Mapping[str, object] | None = None) -> Failure:
    """The failure of a command whose cluster does not run, or does not exist.

    An unknown name may be that of a production etcd, which another machine or account knows. `up`
    would start an empty cluster of that name, which then looks healthy. So it comes last.
    """
    message, hint = f"cluster {name!r} is not running", command("ls")
    with suppress(OSError):  # the cause may be that no file can be opened
        names = [each.name for each in known_clusters()]
        is_known = name in names or recorded_directory(name) is not None
        is_first_use = name == DEFAULT and not names
        if is_known or is_first_use:
            hint = either(command("up"), command("ls"))
        else:
            external = Hint("for an external etcd: ", command("connect", endpoints="URL"))
            local = Hint("for a new, empty cluster: ", command("up"))
            hint = separated("; ", command("ls"), external, local)
            if name != DEFAULT:
                message = f"no cluster named {name!r} is known"
    return Failure(
        message,
        code=Exit.NOT_RUNNING,
        cause=cause,
        hint=hint.on(name),
        data=data,
        socket_code=NotRunning.code,
    )


def cause_of(error: ClusterError) -> str:
    """The cause that an error of the supervisor contains: a text, or the end of a log."""
    log = error.data.get("log")
    if isinstance(log, list) and log:
        return "\n".join(["last log lines:", *log_excerpt([*map(str, log)], LOG_LINES_SHOWN)])
    return str(error.data.get("cause", ""))


def with_limit(failure: Failure) -> Failure:
    """Add the cause and the remedy if a limit of the shell (`ulimit`) is behind a failure."""
    limit = limit_behind(failure.message)
    if limit is not None and "(ulimit " not in failure.message + failure.cause:
        failure.cause, failure.advice = limit.text, Hint(limit.remedy)
    return failure


def usage_failure(error: click.UsageError) -> Failure:
    """A usage error of click, with the usage line and a hint to `--help`."""
    path = error.ctx.command_path if error.ctx is not None else PROGRAM
    form = " ".join(error.ctx.get_usage().split()[1:]) if error.ctx is not None else ""
    # Click's own guess for an unknown option is often an unrelated one.
    guesses = isinstance(error, click.NoSuchOption)
    message = (error.message if guesses else error.format_message()).rstrip(".")
    if message[1:2].islower():  # not a name such as KEY
        message = message[0].lower() + message[1:]
    cause = f"usage: {form}" if form else ""
    if isinstance(error, click.BadParameter) and error.ctx and error.param:
        source = error.ctx.get_parameter_source(str(error.param.name))
        if source in (ParameterSource.ENVIRONMENT, ParameterSource.DEFAULT_MAP):
            cause = f"the value comes from {origin(error.ctx, error.param)}"
    return Failure(message, code=Exit.USAGE, cause=cause, hint=f"{path} --help")
