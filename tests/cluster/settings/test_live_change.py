"""Which settings can change while a cluster runs."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest

from conclave.cluster.settings.config import OF_BACKUPS, ClusterConfig
from conclave.cluster.settings.engine_defaults import leader_loss_settings
from conclave.cluster.settings.live_change import (
    WAYS,
    Way,
    needs_restart,
    option_of,
    refusal,
)
from conclave.cluster.settings.tls import ClusterTls
from conclave.tools.settings.cluster_options.config import up_options

OLD = ClusterConfig()


def test_every_field_has_a_row() -> None:
    assert set(WAYS) == {field.name for field in fields(ClusterConfig)}


def test_changeable_settings_are_named_like_their_options() -> None:
    options = {flag for each in up_options() for flag in each.opts}
    named = {f"--{option_of(name)}" for name, way in WAYS.items() if isinstance(way, Way)}

    assert named - options == {"--tick"}  # only Python sets it


@pytest.mark.parametrize(
    "settings",
    [
        {"quota_backend_bytes": 8 << 30},
        {"max_request_bytes": 10 << 20},
        {"election_ticks": 100},
        {"election_ticks": 25},
        leader_loss_settings("conclave", "etcd"),
    ],
)
def test_setting_of_the_nodes_needs_their_restart(settings: dict[str, Any]) -> None:
    new = replace(OLD, **settings)

    assert (refusal(OLD, new), needs_restart(OLD, new)) == (None, True)


def test_settings_of_the_supervisor_need_no_restart() -> None:
    backups = dict(zip(OF_BACKUPS, (60_000, 3, "/backups", 500, "age1key"), strict=True))
    new = replace(OLD, restart_policy="always", **backups)

    assert (refusal(OLD, new), needs_restart(OLD, new)) == (None, False)


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"tls": ClusterTls(own=True)}, "same TLS settings"),
        ({"auth_token": "jwt,sign-method=HS256,priv-key=/key"}, "each other's tokens"),
        ({"port_base": 14_000}, "ports cannot change"),
        ({"engine": "etcd", "port_base": 14_000}, "engine cannot change"),
        ({"nodes": 5}, "membership change"),
        ({"election_ticks": 101}, "timeout of 500 ms could miss"),
        ({"tick_ms": 4}, "timeout of 200 ms could miss"),
        ({"election_ticks": 100, "heartbeat_ticks": 20}, "timeout of 500 ms could miss"),
    ],
)
def test_refusal_has_its_reason(settings: dict[str, Any], words: str) -> None:
    new = replace(OLD, **settings)

    assert words in str(refusal(OLD, new))
    assert refusal(new, OLD) is not None
