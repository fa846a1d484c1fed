"""Whether a connected cluster continues its history."""

import pytest
from msgspec.structs import replace

from conclave.cluster.engine.external.description import ExternalCluster, ExternalMember
from conclave.cluster.engine.external.evidence import Evidence
from conclave.cluster.engine.external.history import (
    History,
    Position,
    Record,
    Request,
    removal,
    setback,
)
from conclave.cluster.engine.external.history_file import NAME, HistoryFile
from conclave.cluster.observe.metrics import Metrics
from conclave.cluster.observe.observation import ListedMember, MemberList, Observation

REACHED = Position(revision=100, commit=120, term=3, spare_entries=20)
RECORD = Record(
    reached=REACHED, voters={1: "m1", 2: "m2", 3: "m3"}, leader=1, term=3, started_at={1: 50.0}
)


def status(revision, commit, term=3, member=1, at_s=0.0, **more):
    numbers = {"revision": revision, "commit": commit, "applied": commit, "term": term}
    return Observation(member_id=member, asked_s=at_s, **(numbers | more))


def member_list(*ids, term=4, at_s=0.0):
    members = tuple(map(ListedMember, ids))
    return MemberList(member_id=ids[0], cluster_id=7, term=term, members=members, ended_s=at_s)


class Polls:
    """A cluster of three, of which some members respond."""

    def __init__(self, *responding):
        members = tuple(ExternalMember(name=f"m{n}", id=n, endpoint="") for n in (1, 2, 3))
        self.evidence = Evidence(ExternalCluster(members=members), 0.0)
        self.history = History(RECORD, self.evidence)
        for each in responding:
            self.evidence.members[each].responds = True

    def read(self, at_s, revisions, connected_s=0.0):
        """Poll the members that have these revisions."""
        for number, revision in revisions.items():
            member = self.evidence.members[number]
            member.observation = status(revision, revision + 20, member=number, at_s=at_s)
            request = Request(at_s, connected_s, self.history.record.reached)
            self.history.take_read(member, request, at_s + 0.1)
        return self.history.record

    def rejects_m1_alone(self, at_s, connected_s, is_direct=True):
        request = Request(at_s, connected_s, REACHED)
        return self.history.rejects(member_list(1, at_s=at_s), request, 1, is_direct=is_direct)


@pytest.mark.parametrize(
    ("seen", "text"),
    [
        (status(100, 120), None),
        (status(500, 530, term=9), None),
        (status(0, 120), None),
        (status(100, 120, term=2, applied=90), None),
        (status(99, 130), "the revision went back from 100 to 99"),
        (status(9000, 8), "the Raft log went back from index 120 to 8"),
        (status(200, 220, term=2), "the Raft term went back from 3 to 2"),
        (status(500, 505), "too short to continue the earlier one (the revision was 100, and is"),
    ],
)
def test_setback_names_the_number_that_went_back(seen, text):
    found = setback(REACHED, seen)

    assert found is None if text is None else text in found


@pytest.mark.parametrize(
    ("members", "leader", "started_at", "expected"),
    [
        (member_list(1, 2, 3), 2, 99.0, "orderly"),
        (member_list(2, 3), 2, None, "orderly"),
        (member_list(1, term=3), 1, None, "orderly"),
        (member_list(1), 1, 51.0, "orderly"),
        (member_list(1, 4, 5), 4, 50.0, "orderly"),
        (member_list(1), 1, None, "unknown"),
        (member_list(1), 1, 99.0, "forced"),
        (member_list(1, 4, 5), 4, 99.0, "forced"),
        (member_list(3, term=3), 3, None, "forced"),
        (member_list(4), 4, None, "forced"),
    ],
)
def test_removal_is_orderly_if_two_voters_remain_or_one_kept_running(
    members, leader, started_at, expected
):
    assert removal(RECORD, members, leader, started_at) == expected


def test_member_that_is_down_when_the_others_go_back_is_noted_until_it_serves():
    polls = Polls(1, 2)

    polls.read(10, {1: 40, 2: 40})
    assert polls.read(11, {1: 40, 2: 40}).absent == {3}
    assert polls.read(12, {3: 40}).absent == set()


def test_quorum_below_the_record_is_a_change_that_stays():
    polls = Polls(1, 2, 3)

    assert polls.read(10, {1: 40, 2: 40}).change is None
    assert polls.history.is_in_doubt(10.5)
    polls.read(11, {1: 40, 2: 40})
    polls.read(12, {1: 500, 2: 500, 3: 500})

    assert polls.history.record.change == "at m1 and m2, the revision went back from 100 to 40"


def test_members_that_catch_up_are_no_change():
    polls = Polls(1, 2, 3)

    polls.read(10, {1: 40, 2: 40, 3: 40})
    record = polls.read(11, {1: 100, 2: 100, 3: 100})

    assert record.change is None
    assert not polls.history.is_in_doubt(11.5)


def test_status_of_a_new_connection_may_lag():
    polls = Polls(1, 2, 3)

    polls.read(10, {1: 100, 2: 100, 3: 100})

    assert polls.read(11, {1: 40, 2: 40, 3: 40}, connected_s=10.5).change is None


@pytest.mark.parametrize("wrong", [5, 9000])
def test_one_member_with_another_revision_changes_nothing(wrong):
    polls = Polls(1, 2, 3)

    for at_s in (10, 11, 12):
        record = polls.read(at_s, {1: wrong, 2: 110, 3: 110})

    assert (record.change, record.reached.revision) == (None, 110)


def test_only_member_in_reach_decides():
    polls = Polls(2)

    polls.read(10, {2: 40})

    assert polls.read(11, {2: 40}).change == "at m2, the revision went back from 100 to 40"


@pytest.mark.parametrize(
    ("connected_s", "is_direct", "is_rejected"),
    [(0.0, True, False), (10.5, True, True), (0.0, False, True)],
)
def test_lasting_connection_shows_that_a_member_kept_running(connected_s, is_direct, is_rejected):
    polls = Polls(1)
    polls.read(10, {1: 100})

    assert polls.rejects_m1_alone(11, connected_s, is_direct) == is_rejected


@pytest.mark.parametrize(("responding", "is_change"), [((1,), True), ((1, 2, 3), False)])
def test_forced_list_is_a_change_once_the_others_are_gone(responding, is_change):
    polls = Polls(*responding)

    assert polls.rejects_m1_alone(10, 9)
    assert polls.history.record.change is None
    polls.evidence.members[1].metrics.append(Metrics(asked_s=10.5, started_at=99.0))
    assert polls.rejects_m1_alone(11, 9)

    assert ("m1 serves without m2 and m3" in str(polls.history.record.change)) == is_change


def test_metrics_from_before_a_forced_list_do_not_excuse_it():
    polls = Polls(1)
    polls.evidence.members[1].metrics.append(Metrics(asked_s=9.0, started_at=50.0))

    assert polls.rejects_m1_alone(10, 9.5)
    assert polls.rejects_m1_alone(20, 9.5)
    assert polls.history.record.change is not None


def test_file_counts_only_for_its_cluster_and_history(tmp_path):
    cluster, record = ExternalCluster(cluster_id=2**64 - 1), replace(RECORD, change="it went back")

    HistoryFile(tmp_path, cluster).save(record)

    assert HistoryFile(tmp_path, cluster).record == record
    assert HistoryFile(tmp_path, replace(cluster, history=1)).record == Record()
    assert HistoryFile(tmp_path, replace(cluster, cluster_id=8)).record == Record()
    (tmp_path / NAME).write_bytes(b"")
    assert HistoryFile(tmp_path, cluster).record == Record()
