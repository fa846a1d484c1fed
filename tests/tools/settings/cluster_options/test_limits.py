"""The options of `up` that etcd has as flags."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click
import pytest

from conclave.tools.settings.cluster_options.limits import (
    chosen_settings,
    chosen_ticks,
    limit_options,
)

TICK_TIMES: list[tuple[str, dict[str, int] | None]] = [
    ("--heartbeat-interval=100", {"heartbeat_ticks": 10}),
    ("--heartbeat-interval=20ms", {"heartbeat_ticks": 2}),
    ("--election-timeout=1000", {"election_ticks": 100}),
    ("--election-timeout=2s", {"election_ticks": 200}),
    ("--heartbeat-interval=5", None),
]


@pytest.mark.parametrize(("argument", "chosen"), TICK_TIMES, ids=str)
def test_times_of_raft_are_whole_ticks(argument: str, chosen: dict[str, int] | None) -> None:
    options = parse(argument)

    if chosen is None:
        with pytest.raises(click.BadParameter, match="the minimum is 10 ms"):
            chosen_ticks(options, 10)
    else:
        assert chosen_ticks(options, 10) == chosen


def parse(*arguments: str) -> dict[str, Any]:
    """The options as click hands them over."""
    return click.Command("up", params=limit_options()).make_context("up", [*arguments]).params


JWT = "jwt,sign-method=HS256"
# One row for each way to read a value.
GIVEN: list[tuple[str, dict[str, Any]]] = [
    ("--quota-backend-bytes=8589934592", {"quota_backend_bytes": 8 << 30}),
    ("--quota-backend-bytes=8GiB", {"quota_backend_bytes": 8 << 30}),
    ("--quota-backend-bytes=-1", {"quota_backend_bytes": -1}),
    ("--auto-compaction-mode=revision", {"auto_compaction_mode": "revision"}),
    (f"--auth-token={JWT},priv-key=/k", {"auth_token": f"{JWT},priv-key=/k"}),
    (f"--auth-token={JWT},priv-key=k", {"auth_token": f"{JWT},priv-key={Path.cwd()}/k"}),
    ("--metrics=extensive", {"metrics": "extensive"}),
    ("--max-txn-ops=4096", {"max_txn_ops": 4_096}),
    ("--auth-token-ttl=1m", {"auth_token_ttl_ms": 60_000}),
    ("--corrupt-check-time=0", {"corrupt_check_time_ms": 0}),
]


@pytest.mark.parametrize(("argument", "chosen"), GIVEN, ids=[argument for argument, _ in GIVEN])
def test_option_is_a_setting(argument: str, chosen: dict[str, Any]) -> None:
    assert chosen_settings(parse(argument)) == chosen


UNREADABLE = [
    "--quota-backend-bytes=much",
    "--auth-token=jwt",
    "--auto-compaction-mode=hourly",
    "--max-txn-ops=many",
    "--corrupt-check-time=5",
    "--heartbeat-interval=often",
    "--election-timeout=-5",
]


@pytest.mark.parametrize("argument", UNREADABLE)
def test_what_cannot_be_read_is_refused_by_name(argument: str) -> None:
    with pytest.raises(click.BadParameter) as refused:
        parse(argument)

    assert argument.partition("=")[0] in refused.value.format_message()


def test_nothing_given_is_nothing_chosen() -> None:
    assert chosen_settings(parse()) == {}
