"""The settings that etcd has as flags: their bounds, and how they reach the nodes."""

from __future__ import annotations

import json
from dataclasses import fields
from typing import Any

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.resources.node_config import node_limits
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.limits import ClusterLimits
from conclave.node.config import QUOTA_BYTES, Limits
from conclave.node.options.settings import SETTINGS, flag_of

BOUNDS = {name: setting.bounds for name, setting in SETTINGS.items() if any(setting.bounds)}
CHOSEN: list[tuple[dict[str, Any], dict[str, Any]]] = [
    ({}, {"quota_bytes": QUOTA_BYTES}),
    ({"quota_backend_bytes": 8 << 30}, {"quota_bytes": 8 << 30}),
    ({"quota_backend_bytes": -1}, {"quota_bytes": -1}),
    ({"auto_compaction_retention": "30m"}, {"auto_compaction_retention": "30m"}),
    ({"snapshot_count": 10}, {"snapshot_count": 10, "log_entries_kept": 5}),
    ({"snapshot_count": 1_000_000}, {"snapshot_count": 1_000_000, "log_entries_kept": 5_000}),
    ({"cors": "*"}, {"cors": "*"}),
    ({"cors": "https://a.example, http://b:8080"}, {"cors": "https://a.example,http://b:8080"}),
]


@pytest.mark.parametrize(("settings", "wanted"), CHOSEN, ids=str)
def test_nodes_get_the_chosen_settings(settings: dict[str, Any], wanted: dict[str, Any]) -> None:
    limits = node_limits(ClusterConfig(**settings))

    assert {name: getattr(limits, name) for name in wanted} == wanted


def test_without_settings_nodes_have_their_own_defaults() -> None:
    assert node_limits(ClusterConfig()) == Limits()


def config_of(name: str, value: Any) -> ClusterConfig:
    settings: dict[str, Any] = {name: value}
    return ClusterConfig(**settings)


@pytest.mark.parametrize("name", BOUNDS)
def test_both_bounds_of_a_flag_can_be_run_with(name: str) -> None:
    for value in BOUNDS[name]:
        node_limits(config_of(name, value))


@pytest.mark.parametrize("name", BOUNDS)
def test_beyond_the_bounds_of_a_flag_is_refused(name: str) -> None:
    lo, hi = BOUNDS[name]
    for value in (lo - 1, hi + 1):
        with pytest.raises(BadRequest, match=rf"{flag_of(name)} {value}.*: use "):
            config_of(name, value)


def test_every_number_has_bounds() -> None:
    numbers = {name for name in SETTINGS if isinstance(getattr(ClusterLimits(), name), int)}

    assert numbers == set(BOUNDS)


REFUSED: list[tuple[dict[str, Any], str]] = [
    ({"auto_compaction_mode": "hourly"}, "auto-compaction-mode"),
    ({"auth_token": "jwt"}, "invalid auth-token 'jwt': sign-method must be one of"),
    ({"metrics": "all"}, "metrics 'all': use basic or extensive"),
    ({"cors": "example.org"}, "cors 'example.org'"),
    ({"cors": "*,ftp://a.example"}, "cors 'ftp://a.example'"),
    ({"cors": "https://"}, "cors 'https://'"),
    ({"cors": "https://a.example/path"}, "cors 'https://a.example/path'"),
    ({"cors": "https://me@a.example"}, "cors 'https://me@a.example'"),
    ({"cors": "http://a:99999"}, "cors 'http://a:99999'"),
    ({"auto_compaction_retention": "soon"}, "auto-compaction-retention"),
    (
        {"auto_compaction_mode": "revision", "auto_compaction_retention": "10h"},
        "auto-compaction-retention",
    ),
]


@pytest.mark.parametrize(("settings", "flag"), REFUSED, ids=str)
def test_impossible_settings_are_refused_by_name(settings: dict[str, Any], flag: str) -> None:
    with pytest.raises(BadRequest, match=flag):
        ClusterConfig(**settings)


def test_settings_are_remembered() -> None:
    chosen = {field.name: getattr(ClusterLimits(), field.name) for field in fields(ClusterLimits)}
    chosen["quota_backend_bytes"] = 1 << 33
    config = ClusterConfig(**chosen)

    assert ClusterConfig.from_document(json.loads(json.dumps(config.document()))) == config
