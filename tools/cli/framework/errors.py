"""Turns the exception that ended a command into a report on stderr and an exit code."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Mapping, Sequence
from pathlib import Path

import click
from click.core import ParameterSource

from conclave.cluster.host.refusal import KNOWN, limit_behind, refusal
from conclave.cluster.model.errors import ClusterError
from conclave.tools.cli.framework.chosen_cluster import failure_from
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import DEBUG, Session, concerns_output, discard
from conclave.tools.cli.framework.settings import settings_paths
from conclave.tools.terminal.signals import Terminated

PROGRAM = "conclave"
ORIGINS: Mapping[ParameterSource | None, str] = {
    ParameterSource.ENVIRONMENT: "the value comes from the environment (env | grep CONCLAVE_)",
    ParameterSource.DEFAULT_MAP: "the value comes from conclave.toml or config.toml",
}
"""The `cause` of a usage error, by the source of a wrong value that the user has not typed."""


def working_directory() -> Path | None:
    """The working directory; None = it was deleted."""
    try:
        return Path.cwd()
    except OSError:
        return None


def exit_code_after(error: BaseException, session: Session, arguments: Sequence[str] = ()) -> int:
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
            session.fail(with_lookalike(failure, arguments))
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


def with_limit(failure: Failure) -> Failure:
    """Add the cause and the remedy if a limit of the shell (`ulimit`) is behind a failure."""
    limit = limit_behind(failure.message)
    if limit is not None and "(ulimit " not in failure.message + failure.cause:
        failure.cause, failure.hint = limit.text, limit.remedy
    return failure


def with_lookalike(failure: Failure, arguments: Sequence[str]) -> Failure:
    """Add the cause if a message quotes a word with an invisible or look-alike character.

    Its place is searched in the files that the command line names, and in the settings files.
    """
    if (failure.message.isascii() and "\\" not in failure.message) or "(U+" in failure.message:
        return failure
    from conclave.tools.cli.framework.quoted_word import lookalike_in

    named = (Path(word.rpartition("=")[2]) for word in arguments)
    files = [*named, *settings_paths(os.environ, working_directory())]
    if cause := lookalike_in(failure.message, files):
        failure.cause = f"{cause}\n{failure.cause}".rstrip()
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
        cause = ORIGINS.get(source, cause)
    return Failure(message, code=Exit.USAGE, cause=cause, hint=f"{path} --help")
