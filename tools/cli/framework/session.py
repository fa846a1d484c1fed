"""The common options of one run of `conclave`, and its output.

Results go to stdout, everything else to stderr. With `--json`, stdout is one JSON document, or one
per line for commands that stream. An error is then one JSON object on stderr.
"""

from __future__ import annotations

import errno
import json
import os
import sys
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import IO, Any, Concatenate, ParamSpec, TextIO

from conclave.cluster.model.hints import Command, Hint
from conclave.cluster.model.names import NAME
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.settings import load_settings, settings_paths, working_directory
from conclave.tools.terminal.view.colour import Choice, Paint
from conclave.tools.terminal.view.table import printable

Options = ParamSpec("Options")
QUIET = -1
STEPS = 1
DEBUG = 2
HOME = "\x1b[H"
LINE_CLEAR = "\x1b[K"
REST_CLEAR = "\x1b[J"


class Session:
    """Filled while the command line is parsed, and read by the command."""

    def __init__(self, *, json: bool = False, cluster: str | None = None) -> None:
        self.json = json
        self.cluster = cluster
        self.arguments: tuple[str, ...] = ()
        """The command line as it was typed, without the program. It may have a password."""
        self.chosen = ""
        """The cluster on which the command acts; "" = none so far."""
        self.call_login: tuple[str, str] | None = None
        """`ClusterClient.call_login` for the clients of this command."""
        self.is_implied = False
        """The command has chosen that cluster without `-c`."""
        self._guess = ""
        """The note about a guessed cluster, while it waits for the end of a command with JSON."""
        self.colour: Choice = "auto"
        self.verbosity = 0
        self.mistake: Failure | None = None
        """The first mistake in the settings files. The setting concerned is ignored."""
        self.services: dict[str, object] = {}
        """The table `services` of the settings files, which `up` starts."""
        self.notices: list[str] = []
        """Messages to print before the command starts."""

    @property
    def out(self) -> Paint:
        """Paint for stdout."""
        return Paint.for_stream(sys.stdout, self.colour)

    @property
    def err(self) -> Paint:
        """Paint for stderr."""
        return Paint.for_stream(sys.stderr, self.colour)

    @property
    def draws(self) -> bool:
        """Whether stderr is a terminal that may show a progress bar."""
        return sys.stderr.isatty() and not self.json and self.verbosity >= 0

    def result(self, document: Mapping[str, object], lines: Iterable[str]) -> None:
        """Print the result of a command: the document with `--json`, else the lines."""
        if self.json:
            self.line(encode(document))
        else:
            self.line("\n".join(lines))

    def source(self, document: Mapping[str, object], lines: Iterable[str]) -> None:
        """Print a result that a shell or file takes. Control characters stay, except on a tty."""
        if self.json or sys.stdout.isatty():
            self.result(document, lines)
        else:
            write("\n".join(lines))

    def done(self, document: Mapping[str, object], lines: Iterable[str]) -> None:
        """Print the result of a command that changes something, unless `-q` is given."""
        if self.json or self.verbosity > QUIET:
            self.result(document, lines)

    def line(self, text: str) -> None:
        """Print a line on stdout, and flush."""
        write(self.out.clean(text))

    def redraw(self, lines: Iterable[str]) -> None:
        """Overwrite the terminal. Clearing it first would flicker."""
        shown = "\n".join(self.out.clean(line) + LINE_CLEAR for line in lines)
        write(f"{HOME}{shown}{REST_CLEAR}")

    def note(self, text: str, level: int = 0) -> None:
        """Print a line on stderr, unless `--json` or `-q` is given."""
        if not self.json and self.verbosity >= level:
            write_error(self.err.clean(text))

    def warn(self, warnings: Iterable[str]) -> None:
        """Print warnings about data, also with `-q`. A JSON document has them as a field."""
        for text in () if self.json else warnings:
            label = self.err("warning:", "yellow", "bold")
            write_error(f"{label} {printable(text)}")

    def name_guess(self, text: str) -> None:
        """Print a note about a guessed cluster, also with `-q`. With `--json` it waits for the end
        of the command, because an error must be the only object on stderr."""
        self._guess = "\n".join(filter(None, (self._guess, text)))
        if not self.json:
            self.print_guess()

    def print_guess(self) -> None:
        """Print the note of `name_guess`, once."""
        text, self._guess = self._guess, ""
        if text:
            lines = "\n".join(map(printable, text.split("\n")))
            write_error(f"{self.err('note:', 'yellow')} {lines}")

    def ignore_setting(self, mistake: Failure) -> None:
        """Ignore a setting with a mistake. The first mistake is reported after the command."""
        self.mistake = self.mistake or mistake

    def require_settings(self) -> None:
        """Check that the settings files have no mistake.

        Raises:
            Failure: the first mistake.
        """
        if self.mistake is not None:
            mistake, self.mistake = self.mistake, None  # report it once
            raise mistake

    def print_notices(self) -> None:
        """Print the notices, once."""
        notices, self.notices = self.notices, []
        for notice in notices:
            self.note(f"{self.err('note:', 'yellow')} {notice}")

    def print_mistake(self) -> None:
        """Print a warning about ignored settings, after the command."""
        if self.mistake is not None:
            label = self.err("warning:", "yellow", "bold")
            message = f"ignored settings: {self.mistake.message}"
            self.note("\n".join(report_lines(label, message, self.mistake, self.err)))

    def addressed(self, hint: Hint) -> Hint:
        """The hint for the cluster of this command, so that it reaches no other, and keeps data.

        Before a cluster is chosen, that is the one that the user has named, if any.
        """
        name = self.chosen or self.cluster
        if not hint.commands or name is None or not NAME.fullmatch(name):
            return hint
        # Imported here: most commands succeed.
        from conclave.cluster.directories.known_clusters import named_hint

        if self.is_implied and (name != "default" or has_rival(name)):
            hint = hint.repeating_on(name)
        hint = named_hint(hint, name)
        if any(map(needs_file, hint.commands)):
            from conclave.cluster.backups.catalogue import name_backup  # its import is slow

            return name_backup(hint, name)
        return hint

    def fail(self, failure: Failure) -> None:
        """Print a failure on stderr. This is where its hint gets the cluster, and becomes text."""
        if failure.choices:
            failure.advice = Hint(failure.choices[0])
        else:
            failure.advice = self.addressed(failure.advice)
        failure.cause, self._guess = "\n".join(filter(None, (failure.cause, self._guess))), ""
        if self.json:
            text = encode(error_document(failure))
        else:
            text = "\n".join(error_lines(failure, self.err))
        write_error(text)


def needs_file(suggested: Command) -> bool:
    """Whether a command has the placeholder FILE, for which a backup may be known."""
    return "FILE" in (*suggested.arguments, *(value for _, value in suggested.options))


def has_rival(name: str) -> bool:
    """Whether a command without `-c` may reach another cluster than this one."""
    from conclave.cluster.directories.known_clusters import known_clusters

    with suppress(OSError):  # the failure may be that no file can be opened
        paths = settings_paths(os.environ, working_directory())
        usual = load_settings(paths, lambda _: None, lambda _: None).get("cluster", name)
        if (os.environ.get("CONCLAVE_CLUSTER") or usual) != name:
            return True
        return any(each.state == "running" and each.name != name for each in known_clusters())
    return True


def write(text: str) -> None:
    """Write a line to stdout, and flush.

    Raises:
        BrokenPipeError: the reader has ended, or the terminal was closed.
    """
    _write_and_flush(sys.stdout, text + "\n")


def write_bytes(content: bytes) -> None:
    """Write bytes to stdout, and flush. Raises like `write`."""
    _write_and_flush(sys.stdout.buffer, content)


def _write_and_flush(stream: IO[Any], content: str | bytes) -> None:
    try:
        stream.write(content)
        stream.flush()
    except OSError as error:
        if error.errno == errno.EIO:
            raise BrokenPipeError(error.errno, error.strerror) from error
        raise


def pass_session(command: Callable[Concatenate[Session, Options], None]) -> Callable[Options, None]:
    """Decorate a click command, which then gets the session as its first argument."""
    import click  # `tools.cli.quick` uses this module without it

    return click.make_pass_decorator(Session)(command)


def write_error(text: str) -> None:
    """Write a line to stderr. The command continues if that fails."""
    try:
        sys.stderr.write(text + "\n")
        sys.stderr.flush()
    except OSError:
        discard(sys.stderr)


def discard(stream: TextIO) -> None:
    """Redirect a stream without a reader to /dev/null.

    Otherwise, Python would print an error when it flushes the stream at exit.
    """
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def encode(document: object) -> str:
    """One line of JSON in ASCII, which is valid in all locales. `##` is escaped, because CI systems
    take `##…[` for a command, also within a line."""
    return json.dumps(document).replace("##", "#\\u0023")


def error_document(failure: Failure) -> dict[str, object]:
    """A failure as JSON, schema `conclave/error.v1`."""
    return {
        "schema": "conclave/error.v1",
        "exit": int(failure.code),
        "code": failure.code.name.lower(),
        "socket_code": failure.socket_code or None,
        "message": failure.message,
        "cause": failure.cause or None,
        "hint": failure.hint or None,
        "data": failure.data,
    }


def error_lines(failure: Failure, paint: Paint) -> list[str]:
    """A failure as text: message, cause and next command."""
    return report_lines(paint("error:", "red", "bold"), failure.message, failure, paint)


def report_lines(label: str, message: str, failure: Failure, paint: Paint) -> list[str]:
    """A label and a message, then the cause and the next command, if there are any."""
    lines = [f"{label} {one_line(message)}"]
    if failure.cause:
        causes = map(printable, failure.cause.expandtabs(4).splitlines())
        lines += [f"  {paint('cause:', 'dim')} {line}" for line in causes]
    hints = failure.choices or filter(None, [failure.hint])
    return [*lines, *(f"  {paint('try:', 'dim')} {one_line(hint)}" for hint in hints)]


def one_line(text: str) -> str:
    """Text on one line, so that a text from a server cannot look like a cause or next command."""
    return printable(" ".join(line.strip() for line in text.expandtabs(1).splitlines()))
