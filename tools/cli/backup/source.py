"""The source of a snapshot: a path, stdin, or a state from scheduled backups, with its options."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, TypeVar

import click

from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.location import STDIN
from conclave.cluster.model.moment import with_zone
from conclave.cluster.settings.backups import absolute_location
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.settings.click_types import KEY_FILE, KEY_FROM_STDIN, means_latest

if TYPE_CHECKING:
    from conclave.cluster.methods.data import CheckSnapshot, RestoreSnapshot

Function = TypeVar("Function", bound=Callable[..., Any])
State = TypeVar("State", "CheckSnapshot", "RestoreSnapshot")
identity_option = click.option(
    "--identity",
    type=KEY_FILE,
    metavar="FILE",
    help="The private key of age or SSH, for encrypted backups. It may be a pipe, or `-`.",
)

history_option = click.option(
    "--history",
    metavar="ID",
    help="Choose this history of the backups, which `snapshot ls` lists. Without --at and --rev, "
    "its newest state.",
)


def state_options(function: Function) -> Function:
    """Add the options that choose a state."""
    at = click.option(
        "--at",
        metavar="TIME",
        help="The state at this time: 10m for ten minutes ago, 14:05, or a date and time in ISO "
        "8601. The default zone is the local one.",
    )
    revision = click.option(
        "--rev", type=click.IntRange(1, 2**63 - 1), metavar="N", help="The state at this revision."
    )
    return at(revision(history_option(identity_option(function))))


def state_params(options: Mapping[str, Any]) -> dict[str, Any]:
    """The parameters for `state_options`."""
    at = None if options["at"] is None else with_zone(options["at"])
    return {
        "at": at,
        "revision": options["rev"],
        **{n: options[n] for n in ("history", "identity")},
    }


def snapshot_param(options: Mapping[str, Any]) -> str | None:
    """The parameter for the `--from` of a command on keys."""
    snapshot: str | None = options["snapshot"]
    return snapshot and absolute(STDIN if snapshot == "-" else snapshot)


def check_time(options: Mapping[str, Any]) -> None:
    """Raise `Failure` if a command on keys cannot look up its `--at`."""
    has_source = options["rev"] or options["snapshot"] or options["history"]
    if options["endpoints"] and options["at"] and not has_source:
        raise Failure(
            "--at does not work with --endpoints",
            code=Exit.USAGE,
            cause="etcd does not record the times of revisions; only a supervisor does",
            hint=Hint(
                "use --rev N or --from SNAPSHOT; for the next time: ", command("connect", "NAME")
            ),
        )


def absolute(source: str) -> str:
    """A source as a job takes it."""
    if source in ("-", STDIN) and click.get_current_context().meta.get(KEY_FROM_STDIN):
        text = "the snapshot and the key cannot both come from stdin"
        raise Failure(text, code=Exit.USAGE, hint="use --identity <(COMMAND)")
    return source if means_latest(source) else absolute_location(source)


def with_stream(file: str, params: State) -> tuple[State, IO[bytes] | None]:
    """The parameters, and stdin for `-`; None = the source has a name. An encrypted snapshot is
    read like scheduled backups, by a name.

    Raises:
        Failure: stdin is a terminal, or has to be read more than once.
    """
    if file != "-" or (Path(file).is_file() and _stdin_is_empty()):  # `save -` can create ./-
        return params, None
    if params.at or params.revision or params.history:
        text = "--at, --rev and --history do not work with a snapshot from stdin"
        raise Failure(text, code=Exit.USAGE, hint="name the file")
    if sys.stdin.isatty():
        raise Failure(
            "cannot read a snapshot from a terminal",
            code=Exit.USAGE,
            hint="name a file, or pipe the snapshot into the command",
        )
    from msgspec.structs import replace

    return (replace(params, path=STDIN), None) if params.identity else (params, sys.stdin.buffer)


def _stdin_is_empty() -> bool:
    return sys.stdin.isatty() or not sys.stdin.buffer.peek(1)  # type: ignore[union-attr]
