"""The options of scheduled backups, which `conclave up` and `conclave connect` share."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import join
from typing import Any

import click

from conclave.cluster.settings.config import OF_BACKUPS, ClusterConfig
from conclave.tools.settings.click_types import PathType, whole_duration


def backup_options() -> list[click.Parameter]:
    """New instances of the options."""
    return [
        click.Option(
            ["--backup-every", "backup_every_ms"],
            type=whole_duration,
            metavar="TIME",
            help="Time between scheduled backups, such as 1h; 0 for none.  [default: 0]",
        ),
        click.Option(
            ["--backup-keep"],
            type=int,
            metavar="N",
            help=f"Number of scheduled backups to keep.  [default: {ClusterConfig().backup_keep}]",
        ),
        click.Option(
            ["--backup-to"],
            type=PathType(file_okay=False, resolve_path=True),
            metavar="DIR",
            help="Directory for scheduled backups, outside of the data directory.",
        ),
    ]


def backup_arguments(options: Mapping[str, Any]) -> str:
    """The options that were given, for a hint."""
    words = []
    for option in backup_options():
        if (value := options[name := str(option.name)]) is not None:
            words += [option.opts[0], f"{value}ms" if name.endswith("_ms") else str(value)]
    return join(words)


def chosen_backups(options: Mapping[str, Any], base: ClusterConfig) -> dict[str, Any]:
    """The fields of scheduled backups: from the options that were given, and else from `base`.

    Raises:
        click.UsageError: the options would have no effect, so the user would rely on no backups.
    """
    given = {name: options[name] for name in OF_BACKUPS if options.get(name) is not None}
    changes = any(value != getattr(base, name) for name, value in given.items())
    if changes and "backup_every_ms" not in given and not base.backup_every_ms:
        raise click.UsageError(
            "--backup-to and --backup-keep require --backup-every, such as --backup-every 1h"
        )
    return {name: getattr(base, name) for name in OF_BACKUPS} | given
