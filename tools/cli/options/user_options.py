"""`--user NAME[:PASSWORD]` and `--password`, as in etcdctl.

All users of a machine can read command lines in `ps`, but not the variables of a process. So
CONCLAVE_PASSWORD can hold the password for all commands.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping
from typing import Any

import click
from click.core import ParameterSource

from conclave.tools.cli.framework.command import option_group
from conclave.tools.cli.framework.session import Session

PASSWORD = "CONCLAVE_PASSWORD"  # noqa: S105 (the name of a variable)


def warn_about_ps(variable: str) -> Callable[[click.Context, click.Parameter, Any], Any]:
    """A callback that recommends the variable if a password was typed on a terminal."""

    def warn(ctx: click.Context, option: click.Parameter, value: str | None) -> str | None:
        name = option.name or ""
        typed = ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE
        holds = value is not None and (name.endswith("password") or ":" in value)
        session = ctx.ensure_object(Session)
        if typed and holds and session.draws and not ctx.resilient_parsing:
            session.note(f"hint: `ps` shows this password to all users; set {variable} instead")
        return value

    return warn


user_options = option_group(
    click.option(
        "--user",
        metavar="NAME[:PASSWORD]",
        callback=warn_about_ps(PASSWORD),
        help=f"etcd user name. If the password is omitted, it is read from {PASSWORD} or prompted "
        "for.",
    ),
    click.option(
        "--password",
        metavar="TEXT",
        callback=warn_about_ps(PASSWORD),
        help=f"Password for --user. Visible in `ps`; prefer {PASSWORD}.",
    ),
)


def read_login(options: Mapping[str, Any], variable: str = PASSWORD) -> tuple[str, str] | None:
    """Name and password; None = no user.

    Args:
        variable: the environment variable for the password. Without it, a terminal prompts.

    Raises:
        click.UsageError: the name or the password is missing.
    """
    user, password = options["user"], options["password"]
    if user is None:
        if password is not None:
            raise click.UsageError("--password requires --user")
        return None
    name, colon, typed = (user, "", "") if password is not None else user.partition(":")
    if not name:
        raise click.UsageError("--user is missing a name: use NAME or NAME:PASSWORD")
    if password is None:
        password = typed if colon else os.environ.get(variable)
    if password is None:
        if not sys.stdin.isatty():
            raise click.UsageError(f"no password for user {name}: set {variable}")
        password = click.prompt("Password", hide_input=True, err=True)
    return name, str(password)
