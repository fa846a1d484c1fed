"""Only settings that have worked are remembered."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from conclave.cluster.daemon.trial import Trial, may_begin_again, roll_back
from conclave.cluster.directories.lock import claim
from conclave.cluster.resources.ports import recall, remember
from conclave.cluster.resources.served_nodes import create_record
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity, load, save
from conclave.cluster.settings.tls import ClusterTls
from conclave.transport.claim import Claim

OLD = ClusterConfig(max_txn_ops=7)
NEW = replace(OLD, max_txn_ops=8, port_base=5_000, tls=ClusterTls(own=True))
IDENTITY = Identity.draw(OLD.names)


@pytest.fixture
def paths(tmp_path: Path) -> ClusterPaths:
    return ClusterPaths(tmp_path, tmp_path / "run")


@pytest.fixture
def lock(paths: ClusterPaths) -> Iterator[Claim]:
    with closing(claim(paths.lock, paths.data)) as held:
        yield held


@pytest.fixture
def trial(paths: ClusterPaths, lock: Claim) -> Trial:
    save(paths.config, OLD, IDENTITY)
    remember(paths.ports, [2_000])
    trial = Trial(paths)
    trial.begin(NEW, moves_ports=True)
    remember(paths.ports, [5_000])
    trial.save(NEW, IDENTITY)
    return trial


def test_settings_that_have_worked_stay(trial: Trial, paths: ClusterPaths) -> None:
    trial.confirm()
    trial.end()

    assert load(paths.config, falls_back=True) == (NEW, IDENTITY)
    assert recall(paths.ports) == [5_000]


def test_failed_start_restores_settings_and_ports(trial: Trial, paths: ClusterPaths) -> None:
    assert load(paths.config) == (NEW, IDENTITY)

    trial.end()

    assert (load(paths.config), recall(paths.ports)) == ((OLD, IDENTITY), [2_000])


def test_settings_of_a_killed_supervisor_do_not_count(
    trial: Trial, paths: ClusterPaths, lock: Claim
) -> None:
    lock.close()

    assert load(paths.config) == (OLD, IDENTITY)
    roll_back(paths)
    assert recall(paths.ports) == [2_000]


def test_members_that_change_during_a_trial_stay(trial: Trial, paths: ClusterPaths) -> None:
    recovered = IDENTITY.remove("n3")
    save(paths.config, NEW.resized(2), recovered)

    trial.end()

    assert load(paths.config) == (OLD.resized(2), recovered)


@pytest.mark.parametrize(("is_refused", "digest"), [(False, "ab"), (True, "")])
def test_failed_first_start_keeps_the_source_of_its_data(
    paths: ClusterPaths, lock: Claim, is_refused: bool, digest: str
) -> None:
    trial = Trial(paths)
    first = replace(NEW, seed_path="/backup", seed_revision=7, seed_digest="ab")
    trial.begin_first(first)
    trial.save(first, IDENTITY)

    if is_refused:
        trial.refuse_snapshot()
    trial.end()

    usual = ClusterConfig(port_base=5_000, seed_path="/backup", seed_revision=7, seed_digest=digest)
    assert load(paths.config) == (usual, IDENTITY)


def test_cluster_without_data_takes_another_state_of_its_source(paths: ClusterPaths) -> None:
    create_record(paths, OLD.names)
    stored = replace(OLD, seed_path="/backup", seed_revision=7)

    assert may_begin_again(replace(stored, seed_revision=6), stored, paths)


def test_cluster_without_data_takes_other_options_for_its_source(paths: ClusterPaths) -> None:
    create_record(paths, OLD.names)
    stored = replace(OLD, seed_path="/backup")

    assert may_begin_again(replace(stored, keep_revisions=True), stored, paths)


@pytest.mark.parametrize(("digest", "is_read_again"), [("", True), ("ab", False)])
def test_only_a_refused_file_may_be_replaced(
    paths: ClusterPaths, digest: str, is_read_again: bool
) -> None:
    create_record(paths, OLD.names)
    (file := paths.data / "backup.db").touch()
    stored = replace(OLD, seed_path=str(file), seed_digest=digest)

    assert may_begin_again(stored, stored, paths) is is_read_again


def test_only_a_cluster_without_data_takes_another_size(paths: ClusterPaths) -> None:
    create_record(paths, OLD.names)
    assert may_begin_again(OLD.resized(5), OLD, paths)

    paths.database("n2").mkdir(parents=True)

    assert not may_begin_again(OLD.resized(5), OLD, paths)
