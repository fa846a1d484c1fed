"""Options of `conclave up` that etcd has as flags, under etcd's names.

Most of them follow from `node.options.settings`. Sizes are bytes as in etcd, or have a unit
(`8GiB`). Durations need a unit, except for `--heartbeat-interval` and `--election-timeout`, whose
plain numbers are milliseconds as in etcd.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from conclave.cluster.settings.limits import ClusterLimits
from conclave.duration import write_duration
from conclave.node.errors import ConfigError
from conclave.node.options.settings import SETTINGS, flag_of
from conclave.node.options.token_option import parse
from conclave.tools.settings.click_types import duration, size

TICKS = {"heartbeat_interval": "heartbeat_ticks", "election_timeout": "election_ticks"}
MIB = 1 << 20


def byte_count(text: str) -> int:
    """Bytes: a whole number, which may be negative, or a size with a unit."""
    text = str(text).strip()
    return int(text) if text.removeprefix("-").isdecimal() else size(text)


def tick_time(text: str) -> float:
    """Milliseconds: a plain number as in etcd, or a duration with a unit."""
    text = str(text).strip()
    return float(text) if text.isdecimal() else duration(text)


def token_kind(text: str) -> str:
    """The value of etcd's `--auth-token`, with absolute paths of key files."""
    try:
        return str(parse(str(text)).within(Path.cwd()))
    except ConfigError as error:
        raise click.BadParameter(str(error)) from error


def limit_options() -> list[click.Parameter]:
    """New instances of the options."""
    return [
        click.Option(
            ["--heartbeat-interval"],
            type=tick_time,
            metavar="MS",
            help="Time between heartbeats.  [default: 50; etcd: 100]",
        ),
        click.Option(
            ["--election-timeout"],
            type=tick_time,
            metavar="MS",
            help="Time without a heartbeat before a follower starts an election.  [default: 500; "
            "etcd: 1000]",
        ),
        *map(_option, SETTINGS),
    ]


def _option(name: str) -> click.Option:
    setting, default = SETTINGS[name], getattr(ClusterLimits(), name)
    kind: Any = None
    metavar, text = setting.metavar or None, str(default)
    if setting.choices:
        kind = click.Choice(setting.choices)
    elif name == "auth_token":
        kind = token_kind
    elif name.endswith("_ms"):
        kind, metavar, text = duration, "TIME", write_duration(default / 1_000)
    elif name.endswith("_bytes"):
        kind, metavar, text = byte_count, "SIZE", f"{default / MIB:g}MiB"
    elif isinstance(default, int):
        kind, metavar = int, "N"
    return click.Option(
        [f"--{flag_of(name)}", name],
        type=kind,
        metavar=metavar,
        help=f"{setting.help}  [default: {setting.default_text or text}]",
    )


def chosen_settings(options: Mapping[str, Any]) -> dict[str, Any]:
    """The options that were given, as fields of `ClusterLimits`."""
    return {
        name: round(value) if name.endswith("_ms") else value
        for name, value in options.items()
        if name in SETTINGS and value is not None
    }


def chosen_ticks(options: Mapping[str, Any], tick_ms: int) -> dict[str, int]:
    """Heartbeat interval and election timeout in ticks, if they were given.

    Raises:
        click.BadParameter: a time is shorter than a tick.
    """
    chosen = {}
    for name, field in TICKS.items():
        given = options.get(name)
        if given is None:
            continue
        if given < tick_ms:
            raise click.BadParameter(
                f"{given:g} ms is too short: the minimum is {tick_ms} ms",
                param_hint="--" + name.replace("_", "-"),
            )
        chosen[field] = round(given / tick_ms)
    return chosen
