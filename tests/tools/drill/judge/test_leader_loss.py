"""Each election belongs to a fault, or is unexplained."""

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.leader_loss import leader_losses, unexplained_elections
from tests.tools.drill.judge.test_failover import event, killed
from tests.tools.drill.row import fault

AT = 9_000
ELECTION = [event(AT, "leader.lost", "n1"), event(AT + 100, "leader.elected")]
OURS, UNKNOWN = [killed(AT, "n1", request="a")], [killed(AT, "n1")]


def step(at_ms, ended_ms=None, number=1, request="a", verb="kill"):
    return replace(fault(at_ms, ended_ms, number), request=request, verb=verb)


TABLE = {
    "the ID decides, whatever the times": (OURS, [step(AT + 900)], 1),
    "the first of two kills": (OURS, [step(AT - 9), step(AT - 5, None, 2, "b")], 1),
    "a kill by another drill": (OURS, [step(AT - 5, request="b")], None),
    "a kill by hand during a slow disk": (UNKNOWN, [step(AT - 5, verb="slow")], None),
    "a kill by hand before ours": (UNKNOWN, [step(AT + 2)], None),
    "a supervisor without IDs": (UNKNOWN, [step(AT - 5)], 1),
    "a recording with an estimated clock": (UNKNOWN, [step(AT + 2, request="")], 1),
    "during a partition": ([], [step(0, verb="partition")], 1),
    "just after a partition": ([], [step(0, AT - 500, verb="partition")], 1),
    "long after a kill": (
        [killed(5, "n1", request="a"), event(900, "node.starting", "n1")],
        [step(0, 900)],
        None,
    ),
    "a repair stops the leader": (
        OURS,
        [step(0, request="b"), replace(step(AT - 5, number=2, verb="recover"), harmful=False)],
        1,
    ),
    "without a fault": ([], [], None),
}


@pytest.mark.parametrize(("before", "faults", "cause"), TABLE.values(), ids=TABLE)
def test_election_has_its_cause_or_is_listed(before, faults, cause):
    events = [*before, *ELECTION]

    losses = leader_losses(faults, events)
    listed = unexplained_elections(events, losses, 2 * AT)

    assert [each.injection for each in losses] == ([cause] if cause else [])
    assert [each.at_ms for each in listed] == ([] if cause else [AT + 100])
