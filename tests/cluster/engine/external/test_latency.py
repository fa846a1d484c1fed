"""Heartbeat latency, as estimated over the supervisor's own link."""

import pytest

from conclave.cluster.engine.external import latency
from conclave.cluster.engine.external.evidence import PolledMember, Read


@pytest.mark.parametrize(
    ("link_s", "read_s", "probe_s", "is_late"),
    [
        pytest.param(0.001, 0.2, 0.001, True, id="a new delay between the members"),
        pytest.param(0.4, 0.8, 0.001, False, id="a response in two slow packets"),
        pytest.param(0.4, 0.6, 0.2, True, id="a delay behind a slow link"),
        pytest.param(0.4, 0.41, 1.0, False, id="an old pause in etcd's average"),
    ],
)
def test_only_a_delay_between_the_members_is_late(link_s, read_s, probe_s, is_late):
    leader = PolledMember(id=1, name="a", responds=True, probes_s={2: probe_s})
    member = PolledMember(id=2, name="b", responds=True, delay_s=link_s, fastest_s=link_s)
    for sent_s in range(3):
        leader.reads.append(Read(sent_s, sent_s, 1, 0.0))
        member.reads.append(Read(sent_s, sent_s + read_s, 1, latency.wait_s(read_s, link_s)))

    assert bool(latency.heartbeats(member, leader).lateness(100)) is is_late
