"""The options of scheduled backups, which `conclave up` and `conclave connect` share."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from shlex import join
from typing import Any

import click

from conclave.cluster.model.backup import recipients_in
from conclave.cluster.settings.backups import KEEP_MAX
from conclave.cluster.settings.config import OF_BACKUPS, ClusterConfig
from conclave.tools.settings.click_types import Location, click_type, whole_duration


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
            type=click_type("count", _parse_keep),
            metavar="N",
            help="Number of scheduled backups to keep, or `auto`: hourly ones for a day, daily "
            "ones for a week, and weekly ones for five weeks.  [default: auto]",
        ),
        click.Option(
            ["--backup-to"],
            type=Location(file_okay=False, resolve_path=True),
            metavar="DIR",
            help="Directory for scheduled backups, outside of the data directory, or a URL: "
            "s3://BUCKET/PREFIX or az://CONTAINER/PREFIX.",
        ),
        click.Option(
            ["--backup-lag", "backup_lag_ms"],
            type=whole_duration,
            metavar="TIME",
            help="How long a write may stay unsaved.  [default: 1s, or 10s for S3]",
        ),
        click.Option(
            ["--backup-encrypt-to"],
            metavar="KEY",
            multiple=True,
            callback=_joined_keys,
            help="Encrypt the backups to this public key of age or SSH, or `none`. Repeatable.",
        ),
    ]


def _parse_keep(text: str) -> int:
    """0 is refused, because it reads as keeping none."""
    if text == "auto":
        return 0
    if not str(text).isdecimal() or not int(text):
        raise ValueError(f"use 1 to {KEEP_MAX}, or auto")
    return int(text)


def _joined_keys(_ctx: click.Context, _option: click.Parameter, keys: Sequence[str]) -> str | None:
    """An empty value, usually from an unset variable, does not turn the encryption off."""
    if not all(map(recipients_in, keys)):
        raise click.BadParameter("the key is empty; for no encryption, use none")
    return "" if keys == ("none",) else ",".join(recipients_in(",".join(keys))) or None


def backup_arguments(options: Mapping[str, Any]) -> str:
    """The options that were given, for a hint."""
    words = []
    for option in backup_options():
        if (value := options[name := str(option.name)]) is not None:
            empty = {"backup_keep": "auto", "backup_encrypt_to": "none"}.get(name)
            words += [option.opts[0], f"{value}ms" if name.endswith("_ms") else str(value or empty)]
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
            "the other backup options require --backup-every, such as --backup-every 1h"
        )
    return {name: getattr(base, name) for name in OF_BACKUPS} | given
