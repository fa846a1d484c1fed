"""A finding explains a failure by the requests around its fault."""

import msgspec
import pytest
from msgspec.structs import replace

from conclave.tools.explore.faults.crash import Crash
from conclave.tools.explore.model.result import (
    FaultResult,
    Injection,
    LongLeases,
    OwnExit,
    Retry,
    StepBegin,
    Symptom,
)
from conclave.tools.explore.model.words import LISTED_MAX
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.report.document import RunRow, SearchReport
from conclave.tools.explore.report.finding import TRACE_AFTER, TRACE_BEFORE, Explanation
from conclave.tools.explore.report.view.text import finding_lines, summary_lines
from conclave.tools.explore.run.hidden import hidden_run
from conclave.tools.explore.verdict.rule import RunCounts
from conclave.tools.scenario.run.secret import secrets_of
from conclave.tools.terminal.view.trace_marks import Mark
from tests.tools.explore.recorded import SECRET, record, run_of, scenario_of, target_of

SCENARIO = scenario_of(
    "services: {app: {run: './app ${TOKEN}'}}\nsteps: [exec: move, expect: total]"
)
READ, FIRST = record(11, "range", "bank/", response="2 keys"), record(12, "put", "bank/a")
CLEAN = [READ, FIRST, record(13, "put", "bank/b")]
FAILS = Symptom("fails", "step 2 fails", ("expect: total", "exit code 1"))


def finding_of(name, records, *, clean=CLEAN, key="bank/a", at_ms=12.2, symptom=FAILS, **more):
    run = run_of(records, (10, 20), kind=FaultResult, symptom=symptom, **more)
    injection = Injection("app", at_ms, key)
    run = hidden_run(run, secrets_of(SCENARIO.drill))
    explained = Explanation(SCENARIO, target_of(name), run, injection, run_of(clean, (10, 20)))
    return explained.finding(1, run.symptom, RunCounts(3, 3, 0, 4), "conclave explore")


def roles(finding):
    return [(each.role, each.verb, each.key) for each in finding.excerpt]


def report_of(*outcomes, note="", **more):
    fault, point = read_name("lost at app put a")
    parts = note.split("\n", 1)
    rows = (
        RunRow(name=f"run {number}", fault=fault, point=point, outcome=each).explained(*parts)
        for number, each in enumerate(outcomes)
    )
    return SearchReport(name="a", engine="conclave", began="", runs=tuple(rows), **more)


def test_crash_shows_the_writes_that_its_step_never_made():
    records = [
        READ,
        FIRST,
        record(14, "connect"),
        record(15, "keep-alive"),
        record(22, "range", "b"),
    ]

    finding = finding_of("crash at app put bank/a", records)

    assert finding.title == "step 2 fails if app crashes after its put of bank/a"
    assert roles(finding) == [
        ("before", "range", "bank/"),
        ("point", "put", "bank/a"),
        ("never", "put", "bank/b"),
        ("after", "range", "b"),
    ]
    assert (finding.trace.point, finding.clean_trace.point) == (1, 1)


def never(clean, failed, *, waits=False, reached=2, ended_ms=1e9):
    """The keys of "never" after a crash at FIRST. The restart is at 15, and step 2 begins at 20."""
    steps = [StepBegin(10, frozenset()), StepBegin(20, frozenset(), waits)]
    run = run_of([FIRST, *failed], kind=FaultResult, starts=[(15, "app")])
    usual = run_of([FIRST, *clean], ended_ms=ended_ms)
    run.steps, usual.steps = steps[:reached], steps
    target = target_of("crash at app put bank/a")
    explained = Explanation(SCENARIO, target, run, Injection("app", 12.2, "bank/a"), usual)
    finding = explained.finding(1, FAILS, RunCounts(3, 3, 0, 4), "")
    return [key for role, _, key in roles(finding) if role == "never"]


@pytest.mark.parametrize("more", [{}, {"waits": True}, {"reached": 1}, {"ended_ms": 20.5}], ids=str)
@pytest.mark.parametrize("at_ms", [19, 21])
@pytest.mark.parametrize("after_restart", [[], [record(16, "put", "b")]], ids=len)
def test_never_does_not_depend_on_where_a_step_begins(at_ms, after_restart, more):
    assert never([record(at_ms, "put", "b")], after_restart, **more) == ["b"]


def test_never_omits_a_write_that_was_sent_before_the_kill():
    clean = [record(13, "put", "b"), record(14, "put", "c")]

    assert never(clean, [record(12.1, "put", "b")]) == ["c"]


def test_never_omits_writes_without_an_effect():
    idle = record(13, "patch", "pods/a", protocol="kubernetes", unchanged=True)

    assert never([idle, record(14, "put", "b", outcome="error")], []) == []


def test_never_omits_the_own_writes_of_the_next_step():
    clean = [record(21, "event", "wish", revision=7), record(22, "put", "lock/1f")]

    assert never(clean, [record(22, "put", "lock/2e")]) == []
    assert never(clean, [], reached=1) == []


def test_text_has_a_panic_that_much_output_follows():
    panic = ["panic: the reason", "", "goroutine 1 [running]:", "main.f()", "\tmain.go:7 +0x1"]

    finding = finding_of("lost at app put bank/a", CLEAN, log=(*panic, *["waiting"] * 8))

    assert {"  app | panic: the reason", "  app | main.f()"} <= {*finding_lines(finding)}


def test_crash_before_a_write_says_that_it_was_not_applied():
    finding = finding_of("crash before app put bank/a", [READ, FIRST])

    assert finding.title == "step 2 fails if app crashes before its put of bank/a reaches etcd"
    assert finding.excerpt[1].text == "← killed before etcd received it"


def test_event_follows_its_write_although_it_arrives_before_the_kill():
    finding = finding_of("crash at app put bank/a", [READ, FIRST, record(12.1, "event", "bank/a")])

    assert [verb for role, verb, _ in roles(finding) if role != "never"] == [
        "range",
        "put",
        "event",
    ]


def test_excerpt_reaches_the_next_exit_and_the_next_write():
    reads = [record(13 + each / 10, "range", f"k{each}") for each in range(9)]
    records = [FIRST, *reads, record(16, "put", "a\0"), record(17, "put", "a\0")]

    finding = finding_of("lost at app put bank/a", records, exits=[OwnExit(15, "app", "signal 6")])

    assert [(verb, key) for _, verb, key in roles(finding)[-5:]] == [
        ("range", "k4"),
        ("…", ""),
        ("exits", ""),
        ("put", "a\\x00"),
        ("…", ""),
    ]


def test_later_event_does_not_stand_for_one_that_was_not_delivered():
    clean, later = [record(12, "event", "k")], record(18, "event", "k")

    finding = finding_of("gap at app event k", [later], clean=clean, key="k")

    assert roles(finding) == [("point", "event", "k"), ("after", "event", "k")]
    assert (finding.trace.point, finding.clean_trace.point) == (None, 0)


def test_fault_at_a_step_has_no_record():
    finding = finding_of("down at app step 1", [], key="", at_ms=10)

    assert finding.title == "step 2 fails if app is down during step 1"
    assert (roles(finding), finding.trace.point) == ([("point", "step", "1")], None)


def test_earlier_step_that_was_repeated_is_named():
    retries = [Retry(1, "exit code 22: a\nstatus 500"), Retry(2, "exit code 1")]

    finding = finding_of(
        "lost at app put bank/a", CLEAN, symptom=FAILS._replace(step=2), retries=retries
    )

    assert finding.detail == ("step 1 was retried after: status 500", *FAILS.detail)


def test_long_trace_is_cut_around_the_point():
    reads = [record(number / 1e3, "range", f"k{number}") for number in range(1_000)]
    records = [*reads, FIRST, *(replace(each, time_ms=each.time_ms + 13) for each in reads)]

    trace = finding_of("lost at app put bank/a", records).trace

    assert trace.records[trace.point] == FIRST
    assert len(trace.records) == TRACE_BEFORE + TRACE_AFTER == len(records) - trace.omitted


def test_finding_has_no_secret():
    key, cut = f"users/{SECRET}", f'"{SECRET[:10]}…"'
    records = [
        record(at, "put", key, request=cut, response=SECRET, changes=cut) for at in (11, 12, 13)
    ]
    said = {"log": (SECRET,), "marks": [Mark(10, SECRET)], "retries": [Retry(1, SECRET)]}
    symptom = FAILS._replace(detail=(SECRET,), output=SECRET)

    finding = finding_of(
        "crash at app put users/* #2", records, clean=records, key=key, symptom=symptom, **said
    )

    assert SECRET[:10].encode() not in msgspec.json.encode(finding)
    assert {each.key for each in finding.excerpt} == {"users/${TOKEN}"}


def test_text_has_the_requests_the_evidence_and_the_command():
    finding = finding_of("crash at app put bank/a", [READ, FIRST], log=("listening",))

    assert [" ".join(line.split()) for line in finding_lines(finding)] == [
        "FOUND step 2 fails if app crashes after its put of bank/a",
        "range bank/ → 2 keys",
        "> put bank/a ← applied, then killed before the response",
        "(never: put bank/b)",
        "expect: total",
        "exit code 1",
        "app | listening",
        Crash.cause,
        "It failed in 3 of 3 runs with the fault, and in 0 of 4 without.",
        "conclave explore",
    ]


def test_text_names_the_only_replica_where_it_starts():
    finding = finding_of("crash at app put bank/a", [FIRST], starts=[(13, "app")])

    assert "    (app starts)" in finding_lines(finding)


def test_finding_says_that_its_run_has_revoked_a_lease():
    leases = LongLeases(revoked=["conclave revoked the lease of a"])

    finding = finding_of("crash at app put bank/a", CLEAN, leases=leases)

    assert finding.detail == (*leases.revoked, *FAILS.detail)


def test_keys_and_output_cannot_control_the_terminal():
    text = "a\x1b[2J\x07\x9b"
    records = [record(at, "put", text, request=text, response=text) for at in (11, 12, 13)]
    symptom = FAILS._replace(detail=(text,))
    finding = finding_of(
        "crash at app put * #2", records, clean=records, key=text, symptom=symptom, log=(text * 2,)
    )
    report = report_of("flaky", note=text, outcome="inconclusive", reason=text, detail=(text,))

    assert all(map(str.isprintable, [*finding_lines(finding), *summary_lines(report)]))


@pytest.mark.parametrize(
    ("outcomes", "last"),
    [
        (["passed"], "1 run: 0 failed, 1 passed, 0 flaky, 0 not reached"),
        (
            ["flaky", "not-reached", "left"],
            "2 runs: 0 failed, 0 passed, 1 flaky, 1 not reached; 1 not started",
        ),
    ],
)
def test_summary_ends_with_the_counts(outcomes, last):
    assert summary_lines(report_of(*outcomes))[-1] == last


def test_summary_names_only_the_first_runs_of_a_kind():
    lines = summary_lines(report_of(*["flaky"] * (LISTED_MAX + 2), note="step 1 fails"))

    assert lines[LISTED_MAX - 1 : -1] == ["FLAKY  run 4: step 1 fails", "FLAKY  and 2 more"]


def test_flaky_run_is_followed_by_its_command():
    lines = summary_lines(report_of("flaky", note="step 1 fails\nconclave explore"))

    assert lines[:-1] == ["FLAKY  run 0: step 1 fails", "  conclave explore"]


def test_inconclusive_search_has_its_reason_and_no_counts():
    report = report_of("left", outcome="inconclusive", reason="step 1 fails", detail=("no",))

    assert summary_lines(report) == ["INCONCLUSIVE  step 1 fails", "  no"]
