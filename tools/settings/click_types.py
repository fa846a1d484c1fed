"""Types of command line arguments: quantities such as `30s`, `64KiB` and `5%`, and files."""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Callable
from typing import TypeVar

import click

from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import command, then
from conclave.cluster.model.location import is_object_url
from conclave.cluster.settings.backups import absolute_location, check_object_url
from conclave.duration import parse_duration
from conclave.tools.settings.quantity import parse_offset, parse_share, parse_size, parse_throughput

T = TypeVar("T")
KEY_FROM_STDIN = "conclave.key_from_stdin"
"""In the `meta` of a context whose `--identity` has used up stdin."""


class PathType(click.Path):
    """A path. An empty one, usually from an unset variable, does not mean the working directory.

    `-` is a file of that name, unless `allow_dash` says that it stands for a standard stream.
    `~` is the home directory, unless the path exists as it is written. No shell expands it in a
    settings file, or in `--option=~/path`.
    """

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        """Check the path as click does."""
        if not os.fspath(value):
            self.fail("the path is empty", param, ctx)
        if value == "-" and not self.allow_dash and sys.stderr.isatty():
            click.echo("warning: '-' is treated as the file ./-, not as stdin or stdout", err=True)
        if not os.path.lexists(value):
            value = os.path.expanduser(value)
        return super().convert(value, param, ctx)


class Location(PathType):
    """A path, or an S3 URL."""

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        """Check a path as click does. The message for a bad URL does not repeat it."""
        if is_object_url(url := absolute_location(value)):
            check_object_url(url)
            return url.rstrip("/")
        return super().convert(value, param, ctx)


class NewFile(Location):
    """A `Location` that is to become one file."""

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        """A URL keeps the `/` at its end, for which it is refused later."""
        converted = super().convert(value, param, ctx)
        return value if is_object_url(value) else converted


class SnapshotPath(Location):
    """A `Location`, or `latest`."""

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        """Check a path as click does."""
        is_pipe = os.path.exists(value) and stat.S_ISFIFO(os.stat(value).st_mode)
        if is_pipe and self.resolve_path:  # for the supervisor, which remembers its path
            restore = then(command("up"), command("snapshot.restore", "-", yes=True))
            raise BadRequest("a cluster cannot be created from a pipe", hint=restore)
        return value if means_latest(value) else super().convert(value, param, ctx)


class KeyFile(PathType):
    """The path of a private key. A pipe is read at once."""

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        """Check a path as click does, whose message would repeat a key."""
        from conclave.cluster.settings.age_keys import HELD, STDIN, identity_file  # rarely needed

        if ctx and ctx.resilient_parsing:  # a completion must not wait for a pipe
            return value
        if ctx and value in STDIN:
            ctx.meta[KEY_FROM_STDIN] = True
        if os.fspath(value) and HELD.fullmatch(path := identity_file(os.path.expanduser(value))):
            return path
        return super().convert(value, param, ctx)


def means_latest(file: object) -> bool:
    """Whether an argument stands for the cluster's scheduled backups."""
    return file == LATEST and not os.path.lexists(LATEST)


FILE = PathType(exists=True, dir_okay=False, resolve_path=True)
KEY_FILE = KeyFile(exists=True, dir_okay=False, resolve_path=True)


def click_type(name: str, parse: Callable[[str], T]) -> Callable[[str], T]:
    """Turn the ValueError of `parse` into a usage error; `--help` shows `name` in capitals."""

    def convert(text: str) -> T:
        try:
            return parse(text)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error

    convert.__name__ = name
    return convert


duration = click_type("duration", parse_duration)
"""Milliseconds."""
whole_duration = click_type("duration", lambda text: round(parse_duration(text)))
"""Whole milliseconds, as the supervisor takes time limits."""
offset = click_type("offset", parse_offset)
"""Milliseconds with a sign."""
size = click_type("size", parse_size)
"""Bytes."""
share = click_type("percent", parse_share)
"""A number from 0 to 1."""
throughput = click_type("throughput", parse_throughput)
"""Bytes per second."""
