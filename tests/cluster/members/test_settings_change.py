"""The intent of a change of settings."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from conclave.cluster.members.reconfiguration import SettingsChange
from conclave.cluster.model.errors import Conflict
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths

OLD = ClusterConfig()
NEW = {"max_txn_ops": 7, "snapshot_count": 100}


@pytest.fixture
def paths(tmp_path: Path) -> ClusterPaths:
    paths = ClusterPaths(tmp_path, tmp_path)
    SettingsChange(paths, OLD).record(OLD, NEW)
    return paths


def test_next_supervisor_finds_the_intent(paths: ClusterPaths) -> None:
    assert SettingsChange(paths, OLD).settings == NEW


def test_value_that_up_has_set_since_wins(paths: ClusterPaths) -> None:
    assert SettingsChange(paths, replace(OLD, max_txn_ops=9)).settings == {"snapshot_count": 100}


def test_fulfilled_intent_does_not_return_with_the_old_values(paths: ClusterPaths) -> None:
    SettingsChange(paths, replace(OLD, **NEW))

    assert SettingsChange(paths, OLD).settings == {}


@pytest.mark.parametrize("text", ["", "[]", '{"fields": {"size": [1, 2]}}'])
def test_corrupt_intent_is_refused_with_a_way_out(paths: ClusterPaths, text: str) -> None:
    (paths.saved / ".settings.json").write_text(text)

    with pytest.raises(Conflict, match="is corrupt") as refused:
        SettingsChange(paths, OLD)

    assert refused.value.hint.startswith("rm ")
