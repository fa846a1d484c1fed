"""Events become incidents, and samples explain them."""

import pytest

from conclave.cluster.diagnosis.hindsight import Hindsight
from conclave.cluster.diagnosis.incident import NOTES_MAX, TERMS_MAX, Timeline, moment_text
from conclave.cluster.diagnosis.sample import Durations, Measurements, MemberSample, Process, Sample

START = 1_800_000_000
HEALTHY = (0, "health.healthy")
ELECTION = [(10, "leader.lost", "n1"), (11, "leader.elected", "n2", {"term": 3})]
DOWN = {"presence": "down", "exit": "SIGKILL"}


def event(at, kind, node=None, facts=()):
    return {"ts": moment_text(START + at), "type": kind, "node": node, **dict(facts)}


def timeline_of(*rows):
    timeline = Timeline()
    for row in rows:
        timeline.take(event(*row))
    return timeline


def incidents_of(*rows):
    periods = timeline_of(*rows).periods
    return [each.document([]) for each in periods if each.counts(START + 1_000)]


def sample(at, **changes):
    calm = {"syncs": Durations(20, 40), "lateness": Durations(10, 5), "process": Process()}
    members = {n: MemberSample(**calm | changes.get(n, {})) for n in ("n1", "n2", "n3")}
    return Sample(at=START + at, seconds=1, leader="n1", term=2, members=members)


def judged(rows, until, changes_at=lambda at: {}):
    """Judge the last incident each second, with the last minute of samples."""
    timeline, samples, hindsight, rows = Timeline(), [], None, list(rows)
    for at in range(1, until):
        while rows and rows[0][0] <= at:
            timeline.take(event(*rows.pop(0)))
        samples = [*samples[-59:], sample(at, **changes_at(at))]
        if timeline.periods:
            if hindsight is None or hindsight.period is not timeline.periods[-1]:
                hindsight = Hindsight(timeline.periods[-1])
            hindsight.judge(Measurements(cluster="c", samples=samples))
    return hindsight


def causes_of(hindsight):
    return [(each["cause"], each["node"]) for each in hindsight.causes("c")]


def test_start_and_stop_are_no_incidents():
    start = [(0, "leader.elected", "n1", {"term": 2}), (1, "health.degraded")]
    stop = [(9, "cluster.stopping"), (9, "leader.lost", "n1"), (9, "health.unavailable")]

    assert incidents_of(*start, (1.2, "health.healthy"), *stop) == []


def test_cluster_that_starts_degraded_has_an_incident():
    (found,) = incidents_of((1, "health.degraded", None, {"reasons": "n3 is down"}))

    assert (found["ended"], found["summary"]) == (None, "n3 is down")


def test_election_and_degraded_period_that_overlap_are_one_incident():
    (found,) = incidents_of(
        HEALTHY,
        (9.9, "node.exited", "n1", {"signal": "SIGKILL"}),
        (10, "leader.lost", "n1", {"cause": "n1 killed (fsync 400ms)"}),
        (10, "health.unavailable"),
        (11, "leader.elected", "n2", {"term": 3}),
        (11, "health.degraded"),
        (15, "health.healthy"),
        (16, "health.degraded"),
        (17, "health.healthy"),
    )

    assert (found["began"], found["ended"]) == (moment_text(START + 10), moment_text(START + 17))
    assert (found["state"], found["terms"]) == ("unavailable", [3])
    assert found["summary"] == "n1 exited (SIGKILL); n2 was elected in term 3"


@pytest.mark.parametrize(
    ("before", "is_intended"),
    [
        ((9.9, "raft.campaign", "n2", {"detail": "transfer"}), True),
        ((5, "node.stopping", "n1"), True),
        ((9.9, "member.removed", "n1"), True),
        ((9.9, "node.stopping", "n3"), False),
        ((2, "raft.campaign", "n2", {"detail": "transfer"}), False),
        ((9.9, "raft.campaign", "n2", {"detail": "election"}), False),
        ((9.9, "fault.set", "n1"), False),
    ],
)
def test_summary_says_whether_an_election_was_intended(before, is_intended):
    (found,) = incidents_of(HEALTHY, before, *ELECTION)

    assert found["summary"].startswith("intended: ") is is_intended


def test_transfer_that_is_reported_after_its_election_is_intended():
    timeline = timeline_of(HEALTHY, *ELECTION)

    timeline.take_transfer(START + 11.1)

    assert timeline.periods[0].is_intended


def test_slow_period_ends_when_its_cause_has():
    timeline = timeline_of(HEALTHY)

    timeline.take_slowness(START + 10, START + 11)
    timeline.take_slowness(None, START + 30)

    assert [(e.began, e.ended, e.state) for e in timeline.periods] == [
        (START + 10, START + 30, "slow")
    ]


def test_endless_elections_make_a_bounded_incident():
    lost, elected = "leader.lost", "leader.elected"
    rows = [r for n in range(1, 500) for r in ((n, lost, "n1"), (n, elected, "n1", {"term": n}))]

    (period,) = timeline_of(HEALTHY, *rows).periods

    assert len(period.terms) == len(period.losses) == TERMS_MAX
    assert period.document([])["summary"].count(";") == NOTES_MAX


def test_malformed_events_raise_nothing():
    timeline = timeline_of(HEALTHY, (1, "leader.lost", 7, {"ago_ms": 1e300}))

    timeline.take({"ts": "yesterday", "type": "health.degraded"})
    timeline.take(event(2, "leader.elected", None, {"term": "x"}))

    assert [(e.began, e.ended, e.terms) for e in timeline.periods] == [(START + 1, START + 2, [])]


def test_stall_before_an_election_is_its_cause():
    stall = {"n1": {"silence_ms": 900}}

    hindsight = judged([HEALTHY, *ELECTION], 18, lambda at: stall if at == 9 else {})

    assert causes_of(hindsight) == [("cpu", "n1")]
    assert hindsight.period.losses[0].cause["node"] == "n1"


def test_calm_seconds_do_not_hide_a_short_cause():
    slow = {"n2": {"syncs": Durations(2, 120)}}
    rows = [HEALTHY, (10, "health.degraded"), (19, "health.healthy")]

    hindsight = judged(rows, 25, lambda at: slow if at in (10, 11, 12) else {})

    assert causes_of(hindsight) == [("disk", "n2")]


def test_election_without_a_cause_is_undecided():
    (cause,) = judged([HEALTHY, *ELECTION], 18).causes("c")

    assert cause["cause"] == "undecided"
    assert "the log of n1" in cause["next"]


def test_transfer_has_no_cause():
    transfer = (9.9, "raft.campaign", "n2", {"detail": "transfer"})

    assert causes_of(judged([HEALTHY, transfer, *ELECTION], 18)) == []


def test_previous_incident_is_not_the_cause():
    rows = [HEALTHY, (6, "health.degraded"), (7.5, "health.healthy"), *ELECTION]

    hindsight = judged(rows, 18, lambda at: {"n3": DOWN} if at in (7, 8) else {})

    assert causes_of(hindsight) == [("undecided", None)]


def test_long_incident_keeps_each_cause_and_its_first_samples():
    def changes_at(at):
        slow = {"n2": {"syncs": Durations(3, 900)}} if 100 < at < 110 else {}
        return {"n3": DOWN, **slow} if at > 10 else {}

    hindsight = judged([HEALTHY, (10, "health.degraded")], 300, changes_at)

    assert causes_of(hindsight) == [("down", "n3"), ("disk", "n2")]
    assert hindsight.samples[0].at == START + 8


def test_member_that_has_long_been_down_does_not_explain_an_election():
    election = [(90, "leader.lost", "n1"), (91, "leader.elected", "n2", {"term": 3})]

    hindsight = judged([HEALTHY, (10, "health.degraded"), *election], 99, lambda _: {"n3": DOWN})

    assert hindsight.period.losses[0].cause is None


@pytest.mark.parametrize("presence", ["down", "paused"])
@pytest.mark.parametrize(
    ("back", "until", "tense"), [(10.5, 12, "was"), (50, 55, "was"), (50, 45, "is")]
)
def test_member_is_absent_only_while_its_incident_lasts(presence, back, until, tense):
    rows = [HEALTHY, (10, "health.degraded"), (back, "health.healthy")]
    absent = {"n1": {"presence": presence, "exit": "SIGKILL"}}

    hindsight = judged(rows, until, lambda at: absent if 10 <= at < back + 1 else {})

    (cause,) = hindsight.causes("c")
    assert cause["summary"] == f"n1: it {tense} {presence}"
    assert cause["next"].startswith("conclave resume") is ((tense, presence) == ("is", "paused"))


@pytest.mark.parametrize(("until", "tense"), [(45, "is"), (60, "was")])
def test_database_is_full_only_while_its_incident_lasts(until, tense):
    rows = [HEALTHY, (10, "health.degraded"), (50, "health.healthy")]
    full = {"n1": {"alarms": ["NOSPACE"], "database_bytes": 99, "quota_bytes": 100}}

    (cause,) = judged(rows, until, lambda at: full if 10 <= at < 50 else {}).causes("c")

    assert cause["summary"] == f"the database {tense} full"
    assert "compact" not in cause["next"]  # only the present situation has steps


@pytest.mark.parametrize("until", [40, 100])
def test_cause_elsewhere_does_not_hide_a_silent_member(until):
    def changes_at(at):
        silent = {"n3": {"presence": "silent", "process": None}} if 25 < at < 38 else {}
        return {"n1": {"alarms": ["NOSPACE"]}, **silent}

    hindsight = judged([HEALTHY, (10, "health.degraded")], until, changes_at)

    assert causes_of(hindsight) == [("space", None), ("undecided", "n3")]


def test_slow_restart_of_a_connected_member_is_intended():
    """Its port closes long before its exit, and the polls confirm that only after its start."""
    found = incidents_of(
        HEALTHY,
        (10, "node.stopping", "n3"),
        (11, "health.degraded"),
        (12, "health.healthy"),
        (17, "node.starting", "n3"),
        (17.2, "health.degraded"),
        (17.5, "node.exited", "n3", {"reason": "connection refused"}),
        (18, "node.serving", "n3"),
        (19, "health.healthy"),
    )

    assert [each["summary"] for each in found] == ["intended: n3 was stopped by a command"] * 2


@pytest.mark.parametrize("returned", [[(12, "node.serving", "n3")], []])
def test_restart_does_not_explain_a_later_exit(returned):
    restart = [(10, "node.stopping", "n3"), (11, "node.starting", "n3"), *returned]

    (found,) = incidents_of(HEALTHY, *restart, (40, "node.exited", "n3"), (40, "health.degraded"))

    assert found["summary"] == "n3 went down"


def test_silence_during_a_defragmentation_is_intended():
    silence = [(10, "health.degraded"), (20, "health.healthy"), (20.1, "node.defragmented", "n3")]

    assert incidents_of(HEALTHY, *silence)[0]["summary"] == "intended: n3 was defragmented"


def test_member_without_a_node_is_named_by_its_id():
    added = (10, "member.added", None, {"member": "7f"})

    (found,) = incidents_of(HEALTHY, added, (10, "health.degraded"))

    assert found["summary"] == "intended: member 7f was added"
