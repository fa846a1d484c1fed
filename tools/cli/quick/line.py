"""Reads the usual command lines of the quick commands, without click.

This is a shortcut and no second parser: it reports no mistake. A line, variable or setting that is
not plainly one of those in `FORMS` is left to click.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import Any

from conclave.cluster.model.names import NAME
from conclave.duration import parse_duration
from conclave.tools.cli.catalogue import SECTIONS
from conclave.tools.cli.framework.exit import UsageMistake
from conclave.tools.cli.framework.session import QUIET, Session
from conclave.tools.cli.framework.settings import load_settings, settings_paths, working_directory
from conclave.tools.cli.quick import CREDENTIALS, EXTERNAL
from conclave.tools.terminal.signals import held_signals

Options = Mapping[str, tuple[str, Callable[[str], object] | None, object]]
"""Option → its parameter, the reader of its value (None = a flag), and its default."""
COMMON_VARIABLES = [
    f"CONCLAVE_{name}" for name in ("JSON", "COLOR", "VERBOSE", "QUIET", "VERSION", "HELP")
]


class Unusual(ValueError):
    """Click has to read this line. The readers of values raise ValueError for that, too."""


def one_of(*choices: str) -> Callable[[str], str]:
    """A reader of one of these words."""
    return lambda text: choices[choices.index(text)]


def count(text: str) -> int:
    """Read a number that is not negative."""
    if not text.isdecimal():
        raise Unusual
    return int(text)


def flags(*options: str) -> Options:
    """Flags whose parameters are named after them."""
    return {option: (option[2:].replace("-", "_"), None, False) for option in options}


def counts(*options: str) -> Options:
    """Options with a number, whose parameters are named after them."""
    return {option: (option[2:].replace("-", "_"), count, 0) for option in options}


COMMON: Options = {
    **dict.fromkeys(("-c", "--cluster"), ("cluster", str, None)),
    **dict.fromkeys(("-q", "--quiet"), ("quiet", None, False)),
    "--json": ("json", None, False),
    "--color": ("colour", one_of("auto", "always", "never"), "auto"),
}
STATUS: Options = dict.fromkeys(("-o", "--output"), ("output", one_of("table", "wide"), "table"))
HEALTH: Options = {"--heartbeat-max": ("heartbeat_max", parse_duration, None), **flags("--strict")}
FORMAT = one_of("fields", "json", "protobuf", "simple")
KV: Options = {
    **dict.fromkeys(("-w", "--write-out"), ("write_out", FORMAT, None)),
    "--hex": ("in_hex", None, False),
    "--endpoints": ("endpoints", str, None),
    "--timeout": ("timeout", parse_duration, 5_000.0),
}
GET: Options = {
    **KV,
    **flags("--prefix", "--from-key", "--stream", "--keys-only", "--count-only"),
    **flags("--print-value-only", "--skip-hash-check"),
    **counts("--rev", "--limit", "--min-create-rev", "--max-create-rev"),
    **counts("--min-mod-rev", "--max-mod-rev"),
    "--order": ("order", one_of("ASCEND", "DESCEND"), None),
    "--sort-by": ("sort_by", one_of("KEY", "VERSION", "CREATE", "MODIFY", "VALUE"), None),
    "--consistency": ("consistency", one_of("l", "s"), "l"),
}
PUT: Options = {
    **KV,
    **flags("--prev-kv", "--ignore-value", "--ignore-lease"),
    "--lease": ("lease", str, "0"),
}


class Form:
    """The lines of one command that are read here.

    Args:
        arguments: their parameters. Only the first one is required.
        unset: the parameters of options that are left to click.
    """

    def __init__(
        self, options: Options, arguments: Sequence[str] = (), unset: Sequence[str] = ()
    ) -> None:
        self.options = options
        self.arguments = arguments
        self.unset = unset


FORMS: Mapping[tuple[str, ...], Form] = {
    ("status",): Form(STATUS, unset=["watch", *EXTERNAL]),
    ("health",): Form(HEALTH, unset=EXTERNAL),
    ("leader",): Form({}, unset=EXTERNAL),
    ("kv", "get"): Form(
        GET, ["key", "range_end"], [*CREDENTIALS, "at", "snapshot", "history", "identity"]
    ),
    ("kv", "put"): Form(PUT, ["key", "value"], CREDENTIALS),
}
"""The first word names a module of this package, and the last one its function."""


class QuickCommand:
    """A line that was read. `options` equals the parameters of the click command."""

    def __init__(self, line: Sequence[str]) -> None:
        """Raises ValueError if click has to read the line."""
        words = list(line)
        given: dict[str, Any] = {}
        while words and words[0].startswith("-"):
            _take_option(words, COMMON, given)
        self._name = _take_name(words)
        form = FORMS[self._name]
        arguments = []
        while words:
            if words[0].startswith("-") and words[0] != "-":
                _take_option(words, {**COMMON, **form.options}, given)
            else:
                arguments.append(words.pop(0))
        if len(arguments) > len(form.arguments) or (form.arguments and not arguments):
            raise Unusual
        given.update(zip(form.arguments, arguments, strict=False))
        defaults = dict.fromkeys((*form.arguments, *form.unset)) | _defaults(form.options)
        self.options = {name: given.get(name, default) for name, default in defaults.items()}
        self.session = _session(self._name[0], _defaults(COMMON) | given)

    def run(self) -> int | None:
        """Run the command, and return its exit code; None = nothing was sent, because of a mistake
        in the options, which click has to report."""
        try:
            module = import_module(f"{__package__}.{self._name[0]}")
            code = getattr(module, self._name[-1])(self.session, self.options)
            self.session.print_guess()
            return int(code)
        except UsageMistake:
            return None
        except BaseException as error:
            with held_signals():  # an import may wrap or swallow their exception
                from conclave.tools.cli.framework.errors import exit_code_after

            return int(exit_code_after(error, self.session))


def quick_command(line: Sequence[str]) -> QuickCommand | None:
    """Read a command line; None = click has to."""
    try:
        return QuickCommand(line)
    except ValueError:
        return None


def _defaults(options: Options) -> dict[str, Any]:
    return {parameter: default for parameter, _, default in options.values()}


def _take_name(words: list[str]) -> tuple[str, ...]:
    """Remove the name of a command from the start of `words`."""
    for name in FORMS:
        if tuple(words[: len(name)]) == name:
            del words[: len(name)]
            return name
    raise Unusual


def _take_option(words: list[str], known: Options, given: dict[str, Any]) -> None:
    """Move an option with its value from the start of `words` to `given`."""
    word = words.pop(0)
    option, joined, value = word.partition("=") if word.startswith("--") else (word, "", "")
    if option not in known:
        raise Unusual
    parameter, read, _ = known[option]
    if read is None and not joined:
        given[parameter] = True
    elif read is not None and joined:
        given[parameter] = read(value)
    elif read is not None and words and not words[0].startswith("-"):
        given[parameter] = read(words.pop(0))
    else:
        raise Unusual


def _session(command: str, given: Mapping[str, Any]) -> Session:
    """The session of a line. Of all variables and settings, only the cluster's name is read."""
    own = (f"CONCLAVE_{command.upper()}_", "_CONCLAVE_")
    if any(name in COMMON_VARIABLES or name.startswith(own) for name in os.environ):
        raise Unusual
    usual = _cluster_of_settings(command)
    usual = os.environ.get("CONCLAVE_CLUSTER") or usual
    session = Session(json=given["json"], cluster=usual)
    if given["cluster"] is not None:
        session.cluster = given["cluster"]
    session.colour = given["colour"]
    session.verbosity = QUIET if given["quiet"] else 0
    return session


def _cluster_of_settings(command: str) -> str | None:
    """The cluster that the settings files name. Their other keys must be for other commands."""

    def give_up(_: object) -> None:
        raise Unusual

    settings = load_settings(settings_paths(os.environ, working_directory()), give_up, give_up)
    cluster = settings.pop("cluster", None)
    others = {name for names in SECTIONS.values() for name in names} | {"services"}
    others -= {command, "service", "version"}  # every command checks the last two
    if not settings.keys() <= others:
        raise Unusual
    if cluster is None or (isinstance(cluster, str) and NAME.fullmatch(cluster)):
        return cluster
    raise Unusual
