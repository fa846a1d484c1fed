"""When a drill has found a weakness of a service."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from conclave.tools.cli.service_drills import cost_text, evidence_lines
from conclave.tools.drill.judge import symptom
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.judge.weakness import Finding, not_testable, verdict, with_finding
from conclave.tools.drill.library.weakness import WEAKNESSES, Subject, service_drill
from conclave.tools.drill.report.document import (
    Failover,
    Outcome,
    ServiceOutage,
    ServicePhase,
    ServiceResult,
    ServiceWrites,
    Window,
)
from conclave.tools.scenario.measure.span import ServiceSpan
from conclave.tools.scenario.plan.file import describe_step, read_drill, write_drill
from conclave.tools.scenario.plan.step import Kill, Link, Partition, Pause, Transfer
from conclave.tools.scenario.plan.validate import validate_drill
from tests.support.drill_report import leader_kill
from tests.tools.drill.row import fault

NODES = ("n1", "n2", "n3")
STRIKE = fault(1_000, 8_000)
ELECTS = "leads replicas"


def report(faults=(STRIKE,), **result):
    """Return the report of a drill of 40 s that passed. By default, its fault lasts 7 s."""
    known = {"outcome": "passed", "unavailable_max_ms": 0, "unavailable_total_ms": 0}
    service = ServiceResult(name="web", probes=100, failed=0, **known | result)
    passed = replace(leader_kill(), exit_code=0, reasons=(), duration_ms=40_000.0, events=())
    passed = replace(passed, windows=(), environment={"load_peak": 1, "probe_late_p99_ms": 1})
    return replace(passed, injections=tuple(faults), failovers=(), services=(service,))


def trial(name, keys="probe", lease_s=3, nodes=NODES, **more):
    return Trial(name, Subject("web", nodes, 1e3 * lease_s, keys.split()), **more)


def outage(began_ms, ended_ms):
    return report(outages=(ServiceOutage(began_ms=began_ms, ended_ms=ended_ms, error="503"),))


def stale(began_ms, ended_ms):
    span = ServiceSpan(kind="stale", replicas=("web",), began_ms=began_ms, ended_ms=ended_ms)
    return report(spans=(span,), stale_max_ms=span.length_ms(40_000))


def elected(*leaders, faults=None):
    """Return the report of two replicas that led at these times; "" = none did."""
    spans = tuple(
        ServiceSpan(
            kind="leader" if name else "no-leader",
            replicas=(name,) if name else (),
            began_ms=began_ms,
            ended_ms=ended_ms,
        )
        for name, began_ms, ended_ms in leaders
    )
    return report(faults or [replace(STRIKE, nodes=("a",))], replicas=("a", "b"), spans=spans)


def with_election(known, length_ms):
    failover = Failover(injection=1, elections=1, detect_ms=length_ms, elect_ms=0.0)
    event = {"type": "leader.elected", "at_ms": 1_000 + length_ms}
    return replace(known, failovers=(failover,), events=(event,))


@pytest.mark.parametrize("effect", [outage, stale])
@pytest.mark.parametrize(
    ("name", "began_ms", "ended_ms", "found"),
    [
        ("pause", 1_000, 5_500, False),
        ("pause", 1_000, 6_500, True),
        ("pause", 3_500, 7_900, True),  # below the limit, but it ends only with the fault
        ("pause", 7_000, 8_200, False),  # it meets the end by chance
        ("isolate", 1_000, 6_500, False),  # etcd itself is that late with "no leader"
        ("isolate", 3_000, 8_000, True),
        ("quorum", 1_000, 14_000, False),
        ("quorum", 1_000, 16_000, True),
        ("quorum", 1_000, None, True),
    ],
)
def test_weakness_is_an_effect_that_others_would_not_have(effect, name, began_ms, ended_ms, found):
    assert verdict(trial(name, "probe fresh"), effect(began_ms, ended_ms)).found is found


@pytest.mark.parametrize(("effect", "found"), [(stale, None), (outage, True)])
def test_short_isolation_cannot_blame_a_watch_that_etcd_has_not_told(effect, found):
    short = Trial("isolate", Subject("web", NODES, 3_000, ["probe", "fresh"], allowed_ms=2_000))
    known = replace(effect(1_000, 3_800), injections=(fault(1_000, 3_800),))

    assert verdict(short, known).found is found


def test_cache_that_polls_is_not_stale_because_of_the_fault():
    spans = tuple(
        ServiceSpan(kind="stale", replicas=("web",), began_ms=at_ms, ended_ms=at_ms + 3_900)
        for at_ms in range(0, 20_000, 4_000)
    )

    assert verdict(trial("cut", "fresh"), report(spans=spans, stale_max_ms=3_900.0)).found is False


def test_lost_quorum_is_over_when_etcd_has_a_leader():
    assert verdict(trial("quorum"), with_election(outage(1_000, 16_000), 9_000)).found is False


def test_outage_may_end_with_the_fault_if_no_other_member_serves():
    assert verdict(trial("pause", nodes=NODES[:2]), outage(3_500, 8_000)).found is False


@pytest.mark.parametrize("effect", [outage, stale])
@pytest.mark.parametrize(
    ("election_ms", "effect_ms", "fault_ms", "found"),
    [
        (1_900, 2_200, 4_700, False),
        (3_500, 3_800, 6_300, False),
        (1_300, 3_200, 4_100, False),  # it needs nearly all of its own 2 s
        (1_300, 3_400, 4_100, True),
        (3_500, 6_300, 6_300, True),  # it waits for the paused leader
        (1_300, 2_700, 2_800, False),
        (2_500, 2_800, 2_800, None),  # the end of the fault may hide a weakness
    ],
)
def test_election_does_not_count_towards_the_allowed_outage(
    effect, election_ms, effect_ms, fault_ms, found
):
    known = with_election(effect(1_000, 1_000 + effect_ms), election_ms)
    known = replace(known, injections=(fault(1_000, 1_000 + fault_ms),))
    strict = Trial("pause", Subject("web", NODES, 0.0, ("probe", "fresh"), allowed_ms=2_000.0))

    assert verdict(strict, known).found is found


def test_slow_election_does_not_excuse_the_outage_of_another_fault():
    known = with_election(outage(20_000, 25_500), 4_000)

    assert verdict(trial("pause"), known).reason == "it was unavailable for 5.50 s"


@pytest.mark.parametrize(("name", "ended_ms"), [("cut", 6_500), ("answer", 14_000)])
@pytest.mark.parametrize("ending", ["leader.elected", "leader.regained"])
def test_time_without_a_leader_is_excused_whatever_its_cause(name, ended_ms, ending):
    known = outage(1_000, ended_ms)
    events = (
        {"type": "leader.lost", "at_ms": ended_ms - 2_000},
        {"type": ending, "at_ms": ended_ms - 300},
    )

    assert verdict(trial(name, "probe writes"), known).found
    assert not verdict(trial(name, "probe writes"), replace(known, events=events)).found


def phases(before, during, after, *, scattered=None, p99_ms=(5.0, 5.0)):
    """Return a report in which so many of 100 requests failed in each phase."""
    usual = {"requests": 100, "p50_ms": p99_ms[0], "p99_ms": p99_ms[0]}
    struck = {"scattered": during if scattered is None else scattered, "p99_ms": p99_ms[1]}
    return report(
        phases=(
            ServicePhase(phase="before", failed=before, **usual),
            ServicePhase(phase="during", injection=1, failed=during, **usual | struck),
            ServicePhase(phase="after", injection=1, failed=after, **usual),
        )
    )


@pytest.mark.parametrize(
    ("known", "found"),
    [
        (phases(0, 30, 0), True),
        (phases(30, 5, 0), False),
        (phases(20, 25, 22), False),  # it always fails that often
        (phases(20, 55, 22), True),
        (phases(30, 30, 0), True),  # the failures of its start hide nothing
        (phases(0, 30, 30), True),  # nor do those that follow the fault
        (phases(0, 30, 0, scattered=0), False),  # one outage, which is short enough
        (with_election(phases(0, 30, 0), 1_500), False),
        (phases(0, 0, 0, p99_ms=(5, 4_000)), True),
        (phases(0, 0, 0, p99_ms=(3_500, 4_000)), False),
    ],
)
def test_fault_is_compared_with_the_time_before_it(known, found):
    assert verdict(trial("slow"), known).found is found


@pytest.mark.parametrize(
    ("name", "stall_ms", "found"),
    [
        ("pause", 1_100, True),
        ("pause", 6_000, None),
        ("quorum", 7_500, True),
        ("quorum", 20_000, None),
    ],
)
def test_outage_of_etcd_itself_is_not_blamed_on_the_service(name, stall_ms, found):
    own = Window(client="failover", kind="write", began_ms=1_000, ended_ms=1_000 + stall_ms)
    known = replace(outage(1_000, 21_000), windows=(own,))

    result = verdict(trial(name), known)

    assert (result.found, result.undecided) == (found, not found)
    assert with_finding(known, trial(name)).outcome == ("budget" if found else "void")


@pytest.mark.parametrize(("p99_ms", "found"), [(5, None), (1_400, False)])
def test_probe_that_needs_no_leader_cannot_show_an_isolated_member(p99_ms, found):
    known = with_election(phases(0, 0, 0, p99_ms=(5, p99_ms)), 1_500)

    assert verdict(trial("isolate"), known).found is found


@pytest.mark.parametrize(("name", "size"), [("kill", 2), ("pause", 1), ("cut", 1)])
def test_member_is_struck_only_if_another_can_serve(name, size):
    assert "member" in not_testable(name, Subject("web", NODES[:size], 0.0), named=True).reason


def test_void_drill_decides_nothing():
    void = replace(outage(1_000, None), exit_code=int(Outcome.VOID), reasons=("too busy",))

    found = verdict(trial("kill"), void)

    assert (found.found, found.undecided, found.reason) == (None, True, "too busy")


def subject(*keys):
    replicas = ("web-1", "web-2")
    return Subject("web", NODES, 3_000.0, keys, voters=NODES, replicas=replicas, can_cut=True)


@pytest.mark.parametrize("name", WEAKNESSES)
@pytest.mark.parametrize("known", [Subject("web", NODES, 5_000.0), subject("leads", "replicas")])
def test_ready_made_drill_is_valid_and_can_be_repeated(name, known):
    drill = service_drill(name, known)

    validate_drill(drill, NODES)

    assert read_drill(write_drill(drill), "x.yaml", {}) == drill
    assert drill.title.startswith("Finds a client that ")
    assert bool(drill.hold_fresh_ms) == (name != "restore")


@pytest.mark.parametrize("name", ["kill", "pause", "isolate"])
def test_each_member_is_struck_as_a_follower_and_one_as_the_leader(name):
    leader, struck = None, []
    for step in service_drill(name, subject("probe")).steps:
        if isinstance(step, Transfer):
            leader = step.to
        elif isinstance(step, Kill | Pause | Partition):
            (node,) = step.groups[0] if isinstance(step, Partition) else step.nodes
            struck.append((node, leader))

    assert struck == [("n1", "n3"), ("n2", "n3"), ("n3", "n1"), ("n1", "n1")]


def test_fault_on_the_leader_lasts_its_whole_time_after_the_election():
    steps = service_drill("pause", subject("probe")).steps

    assert steps[-6:-3] == (Pause(nodes=("n1",)), subject().elected, subject().fault)


def test_link_heals_only_when_every_member_has_compacted():
    steps = [describe_step(step) for step in service_drill("compaction", subject("fresh")).steps]

    assert steps[-4:-1] == ["compact", "wait compacted", "heal"]


STAYS = elected(("a", 0, None))
HANDS_OVER = elected(("a", 0, 4_000), ("", 4_000, 5_000), ("b", 5_000, None))
WAITS = elected(("a", 0, 4_200), ("", 4_200, 8_500), ("b", 8_500, None))


@pytest.mark.parametrize(
    ("name", "keys", "lease_s", "known", "reason", "needs"),
    [
        ("kill", ELECTS, 3, STAYS, "", ""),
        ("quorum", ELECTS, 3, WAITS, "", ""),
        ("kill", f"{ELECTS} writes", 20, STAYS, "it needs --allowed 17s", ""),
        ("kill", ELECTS, 6, WAITS, "its lease of 6 s outlasts the fault", ""),
        ("kill", f"{ELECTS} fresh", 20, STAYS, "", ""),
        ("kill", ELECTS, 0, STAYS, "pass without etcd", "fresh"),
        ("kill", "leads", 3, STAYS, "pass without etcd", "replicas"),
        ("kill", "probe writes", 3, STAYS, "pass without etcd", "fresh"),
        ("compaction", ELECTS, 3, STAYS, "only a leader check", ""),
        ("compaction", "probe", 3, STAYS, "if it serves data from etcd", "fresh"),
        ("compaction", "fresh", 3, STAYS, "it missed no update while disconnected", ""),
        ("compaction", "fresh", 3, stale(1_100, 8_500), "", ""),
        ("answer", "writes", 3, STAYS, "none of its writes lost its response", ""),
        ("lease", ELECTS, 3, HANDS_OVER, "none of its leases expired", ""),
        ("lease", ELECTS, 3, with_election(HANDS_OVER, 500), "renews all leases", ""),
        ("lease", ELECTS, 3, STAYS, "no other replica took over", ""),
        ("leader-cut", ELECTS, 3, STAYS, "no other replica took over", ""),
    ],
)
def test_no_needs_a_fault_that_the_checks_could_notice(name, keys, lease_s, known, reason, needs):
    found = verdict(trial(name, keys, lease_s, blind=True), known)

    assert (found.found, found.needs) == (None if reason else False, needs)
    assert reason in found.reason


def test_member_that_was_struck_only_as_the_leader_is_not_tested():
    known = with_election(report(), 1_000)

    found = verdict(Trial("pause", subject("probe")), known)

    assert (found.found, found.reason) == (None, "no fault was injected into n1 as a follower")


def test_service_without_a_lease_is_not_told_to_add_leads():
    found = not_testable("leader-cut", Subject("web", NODES, 0.0), named=False)

    assert (found.needs, found.reason) == ("", "it holds no lease")


@pytest.mark.parametrize(
    ("known", "expiries_ms", "found"),
    [
        (WAITS, (), True),
        (HANDS_OVER, (3_900,), True),
        (HANDS_OVER, (), False),  # it releases its lock from time to time
        (HANDS_OVER, (30_000,), False),
        (with_election(HANDS_OVER, 1_500), (3_900,), False),
        (STAYS, (3_900,), False),
    ],
)
def test_leader_must_not_lose_its_lease_at_one_struck_member(known, expiries_ms, found):
    assert verdict(trial("pause", ELECTS, expiries_ms=expiries_ms), known).found is found


@pytest.mark.parametrize(("led_again_ms", "found"), [(23_000, False), (29_000, True)])
def test_replica_has_to_take_over_after_it_has_lost_its_lease(led_again_ms, found):
    times = [(1_000, 7_000, "a"), (10_000, 16_000, "a"), (19_000, 27_500, "b")]
    faults = [replace(fault(*each[:2], n), nodes=each[2:]) for n, each in enumerate(times, 1)]
    leaders = [("a", 0, 1_000), ("b", 4_000, 19_000), ("", 19_000, led_again_ms)]
    known = elected(*leaders, ("a", led_again_ms, None), faults=faults)

    result = verdict(trial("lease", ELECTS, expiries_ms=(4_000,)), known)

    assert (result.found, result.remedy) == (found, symptom.CAMPAIGN if found else "")


@pytest.mark.parametrize(
    ("name", "known", "remedy"),
    [
        ("quorum", report(two_leaders_max_ms=3_000.0), symptom.STEP_DOWN),
        ("quorum", outage(1_000, None), WEAKNESSES["quorum"].remedy),
        ("cut", stale(1_000, 8_100), symptom.SWITCH),
        ("cut", stale(1_000, None), symptom.RESUME),
        ("cut", report(outcome="died", reason="it ended"), symptom.SURVIVE),
    ],
)
def test_advice_follows_from_what_was_seen(name, known, remedy):
    assert verdict(trial(name), known).remedy == remedy


def test_advice_for_a_wrong_write_follows_that_for_the_weakness_of_the_row():
    hung = outage(1_000, 8_000).services[0].outages
    writes = ServiceWrites(acked=9, unanswered=0, lost=(), doubled=(7,))
    own = WEAKNESSES["pause"].remedy

    assert verdict(trial("pause"), report(writes=writes)).remedy == symptom.COMPARE
    both = verdict(trial("pause"), report(writes=writes, outages=hung))
    assert both.remedy == f"{own}; {symptom.COMPARE}"


def test_reason_that_the_table_cuts_off_is_printed_below_it():
    reason = f"{'long ' * 40}error: 503"

    assert evidence_lines({"kill": Finding(undecided=True, reason=reason)}) == [f"  kill: {reason}"]
    assert evidence_lines({"kill": Finding(reason="it holds no lease")}) == []


def test_row_quotes_the_last_lines_of_a_service_that_has_exited():
    known = report(
        outcome="died", reason="it exited unexpectedly", log=("panic: \x1b[2Jno leader",)
    )

    reason, quoted = evidence_lines({"kill": verdict(trial("kill"), known)})

    assert reason == "  kill: it exited unexpectedly"
    assert quoted.startswith("    | panic: ")
    assert "\x1b" not in quoted


@pytest.mark.parametrize(
    ("name", "known", "outcome", "service", "reason"),
    [
        ("kill", outage(1_000, 2_000), Outcome.PASSED, "passed", ""),
        ("kill", outage(1_000, 7_000), Outcome.BUDGET, "budget", "web has a weakness: it was un"),
        ("compaction", report(), Outcome.VOID, "passed", "not tested: it needs 'fresh'"),
    ],
)
def test_report_has_the_verdict_of_its_row(name, known, outcome, service, reason):
    final = with_finding(known, trial(name))

    assert (final.exit_code, final.outcome) == (outcome, outcome.name.lower())
    assert final.services[0].outcome == service
    assert "".join(final.reasons).startswith(reason)


def test_cost_says_which_times_count_only_after_the_fault():
    cost = Finding(found=False, outage_ms=200, failed_share=0.48, no_leader_ms=900)

    assert cost_text(cost, lasting=False) == "200 ms outage, no leader 900 ms, 48% failed"
    assert (
        cost_text(cost, lasting=True)
        == "48% failed, after the fault: 200 ms outage, no leader 900 ms"
    )


def test_lost_answers_meet_more_than_the_next_write():
    steps = service_drill("answer", Subject("web", NODES, 0.0)).steps

    assert [step.count for step in steps if isinstance(step, Link)] == [1, 1, 0]


@pytest.mark.parametrize(("ended_ms", "found"), [(8_200, False), (None, True)])
def test_value_that_a_restore_brings_back_is_no_weakness(ended_ms, found):
    command = replace(STRIKE, verb="exec", harmful=False)
    known = replace(stale(500, ended_ms), injections=(command,))

    assert verdict(trial("restore", "fresh"), known).found is found
