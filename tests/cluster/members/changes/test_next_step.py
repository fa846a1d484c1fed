"""The step of a membership change in each state in which an interruption can leave it."""

import pytest

from conclave.cluster.members.changes.change import Change, Changes
from conclave.cluster.members.changes.next_step import Actual, Step, has_begun, next_step
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity, load, save

OLD, NEW = 2, 22
ADD, ADD_LEARNER = Change("add", "n2"), Change("add", "n2", learner=True)
REMOVE, REPLACE = Change("remove", "n2", OLD), Change("replace", "n2", OLD)
WITHOUT = {1: False, 3: False}
BEFORE, JOINED, AFTER = (WITHOUT | more for more in ({OLD: False}, {NEW: True}, {NEW: False}))
TABLE = {
    "replace: at first": (REPLACE, Actual(BEFORE, OLD), Step.REMOVE, False),
    "replace: member removed": (REPLACE, Actual(WITHOUT, OLD), Step.RETIRE, True),
    "replace: node gone": (REPLACE, Actual(WITHOUT), Step.JOIN, True),
    "replace: member added": (REPLACE, Actual(JOINED, 0, NEW), Step.JOIN, True),
    "replace: node registered": (REPLACE, Actual(JOINED, NEW, NEW), Step.START, True),
    "replace: started": (REPLACE, Actual(JOINED, NEW, 0, "catching-up"), Step.CATCH_UP, True),
    "replace: new node killed": (REPLACE, Actual(JOINED, NEW, 0, "down"), Step.BLOCKED, True),
    "replace: caught up": (REPLACE, Actual(JOINED, NEW, 0, "has-data"), Step.PROMOTE, True),
    "replace: promoted": (REPLACE, Actual(AFTER, NEW, 0, "down"), Step.DONE, True),
    "replace: etcdctl removed the new member": (REPLACE, Actual(WITHOUT, NEW), Step.RETIRE, True),
    "add: at first": (ADD, Actual(WITHOUT), Step.JOIN, False),
    "add: member added": (ADD, Actual(JOINED, 0, NEW), Step.JOIN, True),
    "add: caught up": (ADD, Actual(JOINED, NEW, 0, "has-data"), Step.PROMOTE, True),
    "add: learner caught up": (ADD_LEARNER, Actual(JOINED, NEW, 0, "has-data"), Step.DONE, True),
    "remove: at first": (REMOVE, Actual(BEFORE, OLD), Step.REMOVE, False),
    "remove: member removed": (REMOVE, Actual(WITHOUT, OLD), Step.RETIRE, True),
    "remove: node gone": (REMOVE, Actual(WITHOUT), Step.DONE, True),
    "remove: member without a node": (REMOVE, Actual(BEFORE), Step.REMOVE, True),
    "remove: a recovery has renewed the node": (REMOVE, Actual(AFTER, NEW), Step.DONE, True),
}


@pytest.mark.parametrize(("change", "actual", "step", "begun"), TABLE.values(), ids=TABLE)
def test_step_follows_from_the_actual_state(change, actual, step, begun):
    assert (next_step(change, actual), has_begun(change, actual)) == (step, begun)


def test_cancelled_change_brings_back_the_one_whose_place_it_took(tmp_path):
    paths = ClusterPaths(tmp_path, tmp_path)
    changes = Changes(paths)
    changes.record(REPLACE)
    changes.record(REMOVE)
    assert str(Changes(paths).by_node["n2"]) == "remove n2"

    changes.cancel(REMOVE)
    assert str(Changes(paths).by_node["n2"]) == "replace n2"

    changes.record(REMOVE)
    changes.finish(REMOVE)
    assert Changes(paths).by_node == {}


def test_member_list_that_could_not_be_read_is_not_written(tmp_path):
    path, config = tmp_path / "cluster.json", ClusterConfig()
    identity = Identity.draw(config.names)
    save(path, config, identity)

    with pytest.raises(ValueError, match="members must be"):
        save(path, config.resized(4), identity.add("n2", NEW))

    assert load(path) == (config, identity)
