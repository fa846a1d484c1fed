"""The revision at which new stores continue."""

import pytest

from conclave.cluster.methods.data import RestoreSnapshot
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.recovery import BUMP
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores.contents import revisions
from conclave.cluster.stores.contents.revisions import bumped


@pytest.fixture
def paths(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    made = ClusterPaths(tmp_path / "data", tmp_path / "run")
    made.saved.mkdir(parents=True)
    return made


@pytest.mark.parametrize(
    ("seen", "bump", "expected"),
    [
        (70, "auto", 70 + BUMP),
        (3, "auto", 10 + BUMP),
        (70, 100, 110),
        (70, 60, 70 + BUMP),
        (70, 0, 0),
    ],
)
def test_bump_passes_the_highest_known_revision(seen, bump, expected):
    assert bumped(10, seen, bump) == expected


def test_unknown_revision_is_passed_by_the_clock(paths):
    first = bumped(10, 0)

    assert 10 + BUMP < first <= bumped(10, 0) < 10**14


@pytest.mark.parametrize("is_lasting", [True, False])
def test_revision_ahead_of_the_clock_is_remembered_beyond_a_lasting_cluster(paths, is_lasting):
    revisions.record(paths, high := 1 << 60, is_lasting=is_lasting)

    assert revisions.highest_seen(paths, [5]) == high
    assert (bumped(10, 0) > high) == is_lasting


def test_revision_leaves_room_for_writes():
    with pytest.raises(BadRequest, match="too high"):
        bumped(10, 5, revisions.REVISION_MAX)


def test_options_choose_the_bump():
    assert RestoreSnapshot(path="/s", keep_revisions=False).bump == "auto"
    assert RestoreSnapshot(path="/s", keep_revisions=True).bump == 0
    assert RestoreSnapshot(path="/s", bump_revision=7, keep_revisions=False).bump == 7
    with pytest.raises(BadRequest, match="mutually exclusive"):
        _ = RestoreSnapshot(path="/s", bump_revision=7, keep_revisions=True).bump
