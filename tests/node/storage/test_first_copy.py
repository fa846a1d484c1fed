"""A new member refuses a copy that lacks it, or that may be corrupt."""

from __future__ import annotations

import pytest

from conclave.node.machine.envelope import RequestKind
from conclave.node.proto import rpc
from conclave.node.storage.first_copy import check_state
from conclave.store.donor import Unsuitable
from tests.support.member_cluster import Call, MemberCluster

DONOR, NEW, OTHER = 1, 2, 3


def state_with_alarm(member: int, alarm: str):
    cluster = MemberCluster()
    request = rpc.AlarmRequest(action="ACTIVATE", memberID=member, alarm=alarm)
    done = Call()
    cluster.elect().member.propose(RequestKind.ALARM, request.SerializeToString(), done)
    cluster.until(lambda: done.done)
    cluster.converge()
    return cluster[DONOR].process.store.view.read_snapshot()


@pytest.mark.parametrize("member", [DONOR, 0], ids=["donor", "cluster"])
def test_corrupt_state_is_refused(member):
    with pytest.raises(Unsuitable, match="CORRUPT"):
        check_state(NEW, DONOR, state_with_alarm(member, "CORRUPT"))


@pytest.mark.parametrize(("member", "alarm"), [(OTHER, "CORRUPT"), (DONOR, "NOSPACE")])
def test_state_with_another_alarm_is_refused_only_by_a_member_that_it_lacks(member, alarm):
    state = state_with_alarm(member, alarm)

    check_state(NEW, DONOR, state)
    with pytest.raises(Unsuitable, match="before this member was added"):
        check_state(4, DONOR, state)
