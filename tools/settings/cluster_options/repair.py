"""The option `--auto-repair`, which `conclave up` and `conclave connect` share."""

from __future__ import annotations

import click


def repair_option() -> click.Option:
    """A new instance of the option."""
    return click.Option(
        ["--auto-repair/--no-auto-repair"],
        default=None,
        help="Let the supervisor run `conclave repair`, except for what a command or a drill did.",
    )
