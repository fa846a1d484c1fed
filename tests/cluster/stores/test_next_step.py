"""The step of a recovery or a restore in each state in which an interruption can leave it."""

import pytest

from conclave.cluster.stores.placement import Actual
from conclave.cluster.stores.replacement import Step, next_step

TABLE = {
    "the old nodes still serve": ("ready", Step.STOP),
    "the old nodes have no quorum": ("hopeless", Step.STOP),
    "a node runs before the new IDs are recorded": ("moved starting", Step.STOP),
    "stopped, or some stores moved": ("held hopeless", Step.MOVE),
    "all stores moved": ("held moved hopeless", Step.START),
    "a new supervisor has not started its nodes": ("moved adopted", Step.WAIT),
    "a majority serves": ("moved adopted ready starting", Step.WAIT),
    "all nodes serve": ("moved adopted ready", Step.FINISH),
    "the last node takes too long": ("moved adopted ready starting hopeless", Step.FINISH),
    "a majority fails": ("moved adopted hopeless", Step.FAIL),
}


@pytest.mark.parametrize(("facts", "step"), TABLE.values(), ids=TABLE)
def test_step_follows_from_the_actual_state(facts, step):
    assert next_step(Actual(**{f"is_{fact}": True for fact in facts.split()})) is step
