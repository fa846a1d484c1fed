"""What the peers' metrics say about a member that does not respond."""

import pytest

from conclave.cluster.engine.external.description import ExternalCluster, ExternalMember
from conclave.cluster.engine.external.evidence import Evidence, Read
from conclave.cluster.engine.external.links import KEEP_ALIVE_S, links
from conclave.cluster.engine.external.verdict import is_blind, since, verdict_of
from conclave.cluster.observe.metrics import Metrics
from conclave.cluster.observe.observation import ListedMember, Observation

LEADER, FOLLOWER, HIDDEN = 1, 2, 3
NOW_S = 10.0


def cluster(*responding, size=3):
    members = (ExternalMember(name=f"m{n}", id=n, endpoint=f"m{n}:1") for n in range(1, size + 1))
    evidence = Evidence(ExternalCluster(members=tuple(members)), 0.0)
    for each in map(evidence.members.get, responding):
        each.responds = True
        observe(each, NOW_S)
        evidence.take_read(each, Read(NOW_S, NOW_S, LEADER, 0.0), 2)
    return evidence


def observe(member, asked_s):
    member.observation = Observation(member_id=member.id, leader=LEADER, asked_s=asked_s)


def read_metrics(evidence, member, *, messages=(0, 0, 0), keep_alives=(0, 0, 0), **more):
    """Add readings with the totals of HIDDEN's messages, and of all peers' keep-alives."""
    peers = frozenset(evidence.members.keys() - {member})
    for step, (sent, alive) in enumerate(zip(messages, keep_alives, strict=True)):
        evidence.members[member].metrics.append(
            Metrics(
                asked_s=6.0 + 2 * step,
                is_leader=member == LEADER,
                active_peers=peers,
                sent_bytes=dict.fromkeys(peers, step),
                received_bytes={HIDDEN: sent, 0: alive},
                **more,
            )
        )


def verdict(evidence, member=HIDDEN):
    found = verdict_of(evidence.members[member], evidence, NOW_S)
    return found.state.value, found.reason and found.reason[0]


@pytest.mark.parametrize(
    ("witness", "metrics", "is_port_closed", "expected"),
    [
        (LEADER, {"messages": (1, 2, 3)}, True, ("running", None)),
        (LEADER, {"messages": (1, 2, 2)}, True, ("exited", "down")),
        (LEADER, {"messages": (1, 2, 2)}, False, ("unknown", "silent")),
        (FOLLOWER, {"keep_alives": (0, 2, 4)}, False, ("running", None)),
        (FOLLOWER, {"keep_alives": (0, 1, 4)}, False, ("running", None)),
        (FOLLOWER, {"keep_alives": (0, 2, 3)}, False, ("unknown", "unseen")),
        (FOLLOWER, {"keep_alives": (0, 1, 2)}, False, ("unknown", "silent")),
        (FOLLOWER, {"messages": (0, 1, 1)}, False, ("running", "out-of-touch")),
        (FOLLOWER, {"has_leader": False}, False, ("unknown", "unreachable")),
    ],
)
def test_witness_decides_about_a_silent_member(witness, metrics, is_port_closed, expected):
    evidence = cluster(witness)
    evidence.members[HIDDEN].is_port_closed = is_port_closed
    read_metrics(evidence, witness, **metrics)

    assert verdict(evidence) == expected


def test_messages_from_before_the_silence_do_not_count():
    evidence = cluster(LEADER)
    read_metrics(evidence, LEADER, messages=(1, 2, 3))
    evidence.members[HIDDEN].changed_s = NOW_S - 1

    assert verdict(evidence) == ("unknown", "unseen")


@pytest.mark.parametrize(("asked_s", "reason"), [(7.0, None), (9.0, "unseen")])
def test_contact_from_before_the_question_is_not_health(asked_s, reason):
    evidence = cluster(LEADER)
    read_metrics(evidence, LEADER, messages=(1, 2, 3))
    member = evidence.members[HIDDEN]

    found = since(member, verdict_of(member, evidence, NOW_S), asked_s)

    assert (found.reason and found.reason[0], bool(found.witness)) == (reason, not reason)


def test_read_through_a_load_balancer_is_newer_contact_than_metrics():
    evidence = cluster(LEADER)
    read_metrics(evidence, LEADER, messages=(1, 2, 3))
    member = evidence.members[HIDDEN]
    observe(member, NOW_S - 0.1)
    assert verdict_of(member, evidence, NOW_S).contact_s == 8.0  # it may just have been cut off

    evidence.take_read(member, Read(9.5, 9.6, LEADER, 0.0), 2)

    assert verdict_of(member, evidence, NOW_S).contact_s == 9.5


@pytest.mark.parametrize("is_balanced", [False, True])
def test_load_balancer_may_choose_a_member_that_hangs_several_times(is_balanced):
    evidence = cluster()
    evidence.is_balanced = is_balanced
    observe(evidence.members[LEADER], NOW_S - 3)

    assert is_blind(evidence, NOW_S) is not is_balanced


def test_heartbeats_of_the_former_leader_are_not_requests_for_votes():
    evidence = cluster(FOLLOWER)
    read_metrics(evidence, FOLLOWER, messages=(1, 2, 3))

    evidence.take_read(evidence.members[FOLLOWER], Read(NOW_S + 1, NOW_S + 1, FOLLOWER, 0.0), 3)

    assert verdict(evidence) == ("unknown", "unseen")


def test_one_silent_peer_among_several_hidden_members_is_not_named():
    evidence = cluster(FOLLOWER, size=5)
    read_metrics(evidence, FOLLOWER, keep_alives=(0, 3, 6))

    assert {verdict(evidence, each) for each in (3, 4, 5)} == {("unknown", "unseen")}


def test_read_at_a_follower_shows_that_the_leader_runs():
    assert verdict(cluster(FOLLOWER), LEADER) == ("running", None)


def test_closed_port_proves_nothing_while_no_member_responds():
    evidence = cluster()
    evidence.members[HIDDEN].is_port_closed = True

    assert verdict(evidence) == ("unknown", "unreachable")


@pytest.mark.parametrize(("delay_s", "reason"), [(0.0, "out-of-touch"), (0.5, None)])
def test_slow_link_to_the_supervisor_allows_an_older_read(delay_s, reason):
    evidence = cluster(FOLLOWER)
    member = evidence.members[FOLLOWER]
    member.delay_s = delay_s
    observe(member, NOW_S + 2)

    assert verdict(evidence, FOLLOWER) == ("running", reason)


@pytest.mark.parametrize(("other_end", "works"), [((0, 1, 2), False), ((0, 2, 4), True)])
def test_link_is_cut_only_if_both_ends_miss_a_peer(other_end, works):
    evidence = cluster(LEADER, FOLLOWER, HIDDEN)
    read_metrics(evidence, FOLLOWER, keep_alives=(0, 1, 2))
    read_metrics(evidence, HIDDEN, keep_alives=other_end)

    assert links(evidence, NOW_S) == {frozenset({"m2", "m3"}): works}


@pytest.mark.parametrize(("peer_bytes", "works"), [(1, True), (0, False)])
def test_keep_alives_at_half_the_rate_are_counted_over_a_longer_time(peer_bytes, works):
    """One peer's keep-alives arrive in the periods in which the member sends none."""
    evidence = cluster(LEADER, FOLLOWER, HIDDEN)
    for member in (FOLLOWER, HIDDEN):
        peers = frozenset(evidence.members.keys() - {member})
        evidence.members[member].metrics.extend(
            Metrics(
                asked_s=step * KEEP_ALIVE_S,
                active_peers=peers,
                sent_bytes=dict.fromkeys(peers, step // 2),
                received_bytes={0: step // 2 + peer_bytes * ((step + 1) // 2)},
            )
            for step in range(13)
        )

    assert links(evidence, 12 * KEEP_ALIVE_S) == {frozenset({"m2", "m3"}): works}


def test_member_without_a_usable_name_is_named_by_its_id():
    evidence = cluster(size=0)
    names = ["ip-10-0-0-1.example", "twice", "twice", "", "leader", "../x"]

    evidence.take_members([ListedMember(10 + n, e) for n, e in enumerate(names)], 0.0, 0.0)

    assert [each.name for each in evidence.members.values()] == [*names[:2], *"cdef"]


@pytest.mark.parametrize(("commit", "is_outvoted"), [(4, True), (501, False)])
def test_list_of_a_member_with_a_shorter_log_removes_no_member(commit, is_outvoted):
    evidence = cluster()
    for member, index in ((LEADER, commit), (FOLLOWER, 500)):
        seen = Observation(member_id=member, asked_s=NOW_S, commit=index)
        evidence.members[member].observation = seen

    assert evidence.is_outvoted(LEADER, [ListedMember(LEADER)], NOW_S) == is_outvoted


def test_name_in_the_target_file_passes_only_to_a_member_with_its_peer_url():
    evidence = Evidence(ExternalCluster(peer_urls={"a": "http://a:1", "b": "http://b:1"}), 0.0)

    listed = [
        ListedMember(10, "host", peer_urls=("http://a:1",)),
        ListedMember(17, "b", peer_urls=("http://elsewhere:1",)),
        ListedMember(12, "other", peer_urls=("http://other:1",)),
    ]
    evidence.take_members(listed, NOW_S, NOW_S)

    assert [each.name for each in evidence.members.values()] == ["a", "11", "other"]


def test_removed_member_in_the_metrics_cuts_no_link():
    evidence = cluster(LEADER, FOLLOWER, HIDDEN)
    for own, other in ((FOLLOWER, HIDDEN), (HIDDEN, FOLLOWER)):
        for step in range(4):
            reading = Metrics(
                asked_s=3.0 + step * KEEP_ALIVE_S,
                active_peers=frozenset({LEADER, other, 99}),
                sent_bytes={other: step},
                received_bytes={0: 2 * step},
            )
            evidence.take_metrics(evidence.members[own], reading, apart_s_min=0.0)

    assert links(evidence, NOW_S) == {frozenset({"m2", "m3"}): True}
