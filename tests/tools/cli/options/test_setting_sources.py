"""An error of `up` says where its settings come from, and a preset size follows a resize."""

from __future__ import annotations

from pathlib import Path

import click
import pytest

from conclave.cluster.model.errors import StartFailed
from conclave.cluster.settings.config import ClusterConfig, Identity, paths_of, save
from conclave.tools.cli.options.setting_sources import sources
from conclave.tools.settings.cluster_options.config import cluster_config, up_options
from tests.support.command import RunConclave


def store(config: ClusterConfig, identity: Identity | None = None) -> Path:
    path = paths_of(config).config
    path.parent.mkdir(parents=True)
    save(path, config, identity or Identity.draw(config.names))
    return path


def parse(*arguments: str) -> click.Context:
    return click.Command("up", params=up_options()).make_context("up", list(arguments))


def test_error_names_the_file_or_the_variable(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = home / "config" / "conclave" / "config.toml"
    path.parent.mkdir(parents=True, mode=0o700)
    path.write_text("[up]\nelection_timeout = 60\n")
    path.chmod(0o600)

    assert f"--election-timeout comes from table [up] of {path};" in run("up").stderr
    monkeypatch.setenv("CONCLAVE_UP_ELECTION_TIMEOUT", "60")
    assert "the environment variable CONCLAVE_UP_ELECTION_TIMEOUT;" in run("up").stderr


def test_error_names_a_remembered_setting(run: RunConclave) -> None:
    path = store(ClusterConfig(heartbeat_ticks=100, election_ticks=1_000, max_txn_ops=7))

    said = run("up", "--election-timeout", "500").stderr

    assert f"--heartbeat-interval is remembered in {path}; to change it: conclave up --" in said
    assert "--election-timeout comes from the command line" in said
    assert "max-txn-ops" not in said


def test_failed_start_without_a_named_setting_lists_the_new_ones(home: Path) -> None:
    store(ClusterConfig(max_txn_ops=7))
    ctx = parse("--max-txn-ops", "7", "--snapshot-count", "500")

    lines = sources(ctx, "default", StartFailed("n1 exited"), "0 of 3 nodes are serving")

    assert lines[1:] == ["--snapshot-count comes from the command line"]


@pytest.mark.parametrize(
    ("is_resized", "preset", "nodes"), [(True, {"nodes"}, 4), (True, (), 3), (False, {"nodes"}, 3)]
)
def test_only_a_preset_size_yields_to_a_resize(
    home: Path, is_resized: bool, preset: set[str], nodes: int
) -> None:
    config = ClusterConfig(nodes=4)
    drawn = Identity.draw(config.names)
    store(config, Identity(drawn.cluster_id, drawn.members, changed=is_resized))

    assert cluster_config("default", parse("-n", "3").params, preset=preset).nodes == nodes


def test_typed_size_overrides_a_preset_one(home: Path) -> None:
    assert cluster_config("default", parse("5", "-n", "3").params, preset={"nodes"}).nodes == 5
