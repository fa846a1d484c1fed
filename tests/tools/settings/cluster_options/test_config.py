"""The settings that `up` and `kube up` would start a cluster with."""

import json
from datetime import UTC, datetime, timedelta

import click
import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.config import (
    OF_SEED_STATE,
    ClusterConfig,
    Identity,
    load,
    save,
    settle,
)
from conclave.tools.api.cluster import Cluster
from conclave.tools.settings.cluster_options.config import cluster_config, config_from, up_options


@pytest.mark.e2e
def test_ephemeral_cluster_of_a_program_can_be_used_by_commands():
    with Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        config = config_from(cluster.client.name, [])

    assert config.nodes == 1
    assert not config.unsafe_no_fsync


def stored_in(directory, **settings):
    config = ClusterConfig(name="seeded", directory=str(directory), **settings)
    save(directory / "cluster.json", config, Identity.draw(config.names))
    return config


def test_duration_of_at_counts_from_the_command(tmp_path):
    before = datetime.now(UTC)

    config = config_from("seeded", ["--from-snapshot", str(tmp_path), "--at", "10m"])

    moment = datetime.fromisoformat(config.seed_at)
    assert before <= moment + timedelta(minutes=10) <= datetime.now(UTC)


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("--rev 3", "require --from-snapshot"),
        ("--from-snapshot . --rev 3 --at 1m", "mutually exclusive"),
        ("--from-snapshot . --at 13.48", "not a valid time"),
    ],
)
def test_state_that_is_not_named_clearly_is_refused(options, text):
    with pytest.raises(BadRequest, match=text):
        config_from("seeded", options.split())


def test_typed_revision_replaces_a_preset_time():
    line = ["--from-snapshot", ".", "--at", "1m", "--rev", "3"]
    options = click.Command("up", params=up_options()).make_context("up", line).params

    assert cluster_config("seeded", options, preset={"seed_at"}).seed_state == (None, 3, None)


def test_cluster_keeps_the_state_that_it_was_created_with(tmp_path):
    stored = stored_in(
        tmp_path, seed_path="/backups", seed_at="2026-01-01T00:00Z", seed_history="a"
    )

    wanted = config_from("seeded", ["--data", str(tmp_path), "--rev", "3"])

    assert wanted.seed_state == (None, 3, None)
    assert settle(wanted, stored) == stored == config_from("seeded", ["--data", str(tmp_path)])


def test_settings_without_these_fields_open(tmp_path):
    stored, path = stored_in(tmp_path, seed_path="/backups"), tmp_path / "cluster.json"
    document = json.loads(path.read_text())
    for name in OF_SEED_STATE:
        del document["config"][name]
    path.write_text(json.dumps(document))

    assert load(path)[0] == stored
