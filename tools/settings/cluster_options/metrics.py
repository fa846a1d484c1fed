"""The option `--metrics-listen`, which `conclave up` and `conclave connect` share."""

from __future__ import annotations

import click


def metrics_option() -> click.Option:
    """A new instance of the option."""
    return click.Option(
        ["--metrics-listen"],
        metavar="[HOST:]PORT",
        help="Serve the supervisor's /metrics and /health there, without authentication; 0 for "
        "nowhere. The default HOST is 127.0.0.1.",
    )
