"""The rows of a finding contain its cause, however busy the service is."""

from __future__ import annotations

import gzip

import msgspec
import pytest
from msgspec.structs import replace

from conclave.tools.check import History
from conclave.tools.drill.explain.excerpt import ROWS_MAX, explained
from conclave.tools.drill.judge.judge import measure_run
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.judge.users import ProbeResult
from conclave.tools.drill.judge.weakness import verdict
from conclave.tools.drill.library.weakness import Subject
from conclave.tools.drill.report.document import Outcome, Report, ServiceFinding, ServiceTrace
from conclave.tools.drill.run.service_trace import with_origins
from conclave.tools.drill.view.trace import gist, row_text
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.plan.service import ServiceBudget
from tests.support.thin.record import path_of
from tests.support.traced_run import (
    END_S,
    REPLICAS,
    expired_lock,
    lock,
    reads,
    record,
    report_of,
    service,
    two_leaders,
)

PROXY_EXITED = ({"at_ms": 12_000.0, "type": "proxy.exited"},)
TRIAL = Trial("lease", Subject("app", ["n1", "n2", "n3"], 3_000.0, ("leads", "replicas")))


def only_finding(report: Report) -> ServiceFinding:
    (finding,) = report.services[0].findings
    return finding


def assert_in_order(finding: ServiceFinding, *parts: str) -> None:
    """Assert that the short form of a finding has rows with these texts."""
    texts = [f"{row.replica} {row_text(row)}" for row in gist(finding).rows]
    rest = iter(texts)
    assert [part for part in parts if not any(part in text for text in rest)] == [], texts


def test_two_leaders_show_the_life_of_both_leases() -> None:
    lines = ((12_700.0, "app-2 | acquired"),)
    deleted = record(12.4, 2, "event", "/lock", response="delete (lease expired)", took_ms=None)

    finding = only_finding(
        report_of(two_leaders(lines=lines), [*expired_lock(), deleted, *reads(5_000)])
    )

    assert_in_order(
        finding,
        "app-1 grant → lease aa",
        "app-1 txn /lock",
        "app-1 keep-alive lease aa → ttl 3s (109 times",
        "fault 1: pause app-1",
        "app-1 lease aa of /lock had no confirmed renewal within its TTL of 3 s",
        "app-2 event /lock delete",
        "app-2 txn /lock",
        "app-2 log: acquired",
        "fault 1 ends",
        "two replicas claim to be leader (split brain)",
        "app-1 keep-alive lease aa → error: expired or revoked (13 times",
    )


def test_long_excerpt_keeps_errors_and_writes_and_counts_the_rest() -> None:
    notable = [
        record(20.01, 1, "range", "/a", outcome="error", response="no leader"),
        record(21.01, 1, "range", "/b", took_ms=900.0),
        record(22.01, 1, "put", "/c"),
        record(23.01, 2, "event", "/d", took_ms=None),
    ]

    finding = only_finding(report_of(two_leaders(), [*notable, *reads(1_000)]))

    assert len(finding.rows) == ROWS_MAX
    assert {row.key for row in finding.rows} >= {"/a", "/b", "/c", "/d"}
    assert finding.left_out + sum(row.kind == "request" for row in finding.rows) == 1_004


def test_lease_that_was_revoked_has_not_lapsed() -> None:
    records = [*lock(1, 1, "aa", until_s=9), record(9, 1, "revoke", lease="aa")]

    finding = only_finding(report_of(two_leaders(), records))

    assert not any("no confirmed renewal" in row.text for row in finding.rows)


def test_duplicated_write_shows_its_lost_response_and_its_retries() -> None:
    writes = PromiseRun(keys=("writes",), writes=((7001, True, 2), (70010, True, 1)))
    lost = {"outcome": "error", "injected": "lost", "response": "timed out"}
    records = [
        record(11.0, 1, "txn", "n", request='put "7001"', **lost),
        record(11.1, 1, "txn", "n", request='put "7001"', response="comparison failed"),
        record(11.2, 1, "range", "n", response='"13"'),
        record(11.3, 1, "txn", "n", request='put "7001"', response="succeeded"),
        record(20.0, 1, "txn", "n", request='put "70010"', **lost),
        *reads(1_000),
    ]

    finding = only_finding(report_of(service(writes), records))

    assert (finding.kind, finding.write, finding.ended_ms) == ("duplicated", 7001, 11_301)
    assert_in_order(finding, "timed out", "comparison failed", 'range n → "13"', "succeeded")
    assert any("70010" in row.text for row in finding.rows)


def test_lost_write_that_etcd_never_got_has_the_time_of_its_command() -> None:
    writes = PromiseRun(keys=("writes",), writes=((1001, True, 1), (1002, True, 0)))
    commands = tuple(ProbeResult("writes", at_ms, 20.0, True) for at_ms in (12_000.0, 5_000.0))
    failed = record(11.9, 1, "put", "/batch", outcome="broken")

    finding = only_finding(report_of(service(writes, answers=commands), [failed, *reads(1_000)]))

    assert (finding.kind, finding.began_ms, finding.ended_ms) == ("lost", 12_000, 12_020)
    assert_in_order(finding, "put /batch → connection lost", "conclave sends write 1002")


def test_stale_data_shows_the_end_of_the_watch_and_its_successor() -> None:
    fresh = tuple(("app-1", 1e3 * s, 1) for s in range(1, END_S + 1))
    stale = PromiseRun(keys=("fresh",), commits=((1, 0.0), (2, 11_000.0)), fresh=fresh)
    records = [
        record(-100, 1, "watch", "/c", request="from rev 1"),
        record(0.1, 1, "event", "/c", response='put "1"', took_ms=None),
        record(16.1, 1, "end", "/c", outcome="error", response="compacted", took_ms=None),
        record(16.2, 1, "watch", "/c", request="from now"),
        *reads(1_000),
    ]

    finding = only_finding(report_of(service(stale), records))

    assert_in_order(finding, "from rev 1", "event /c", "etcd commits", "compacted", "from now")


def test_exit_shows_the_error_before_it() -> None:
    exited = {"type": "service.exited", "node": "app-2", "at_ms": 12_000.0, "expected": False}
    exited |= {"reason": "exited", "code": 1, "signal": None, "detail": ""}
    records = [record(11.9, 2, "range", "/a", outcome="error", response="no leader"), *reads(1_000)]

    finding = only_finding(report_of(service(PromiseRun()), records, events=(exited,)))

    assert_in_order(finding, "app-2 range /a → error: no leader", "app-2 exits")


def test_exit_shows_the_last_read_among_many_connections() -> None:
    exited = {"type": "service.exited", "node": "app-2", "at_ms": 12_000.0, "expected": False}
    exited |= {"reason": "exited", "code": 1, "signal": None, "detail": ""}
    records = [
        record(n / 10 + later, 2, verb, protocol="grpc")
        for n in range(119)
        for later, verb in ((0.0, "connect"), (0.05, "disconnect"))
    ]
    records += [record(11.82, 2, "range", "/cfg", response='"broken"'), *reads(1_000)]

    finding = only_finding(report_of(service(PromiseRun()), records, events=(exited,)))

    assert_in_order(finding, 'app-2 range /cfg → "broken"', "app-2 exits")
    assert not [row for row in gist(finding).rows if "connect" in row.verb]


def test_outage_is_a_finding_only_beyond_the_budget() -> None:
    events = (
        {"type": "service.unavailable", "node": "app", "at_ms": 1.1e4, "late_ms": 0, "error": "x"},
        {"type": "service.available", "node": "app", "at_ms": 1.3e4, "after_ms": 2_000.0},
    )

    def findings(limit_ms: float) -> list[tuple[str, float]]:
        app = service(PromiseRun(), probes=9, budget=ServiceBudget(unavailable_max_ms=limit_ms))
        found = report_of(app, reads(10), events=events).services[0].findings
        return [(each.kind, each.began_ms) for each in found]

    assert (findings(1_000), findings(3_000)) == ([("outage", 11_000)], [])


def test_weakness_is_listed_once_and_first() -> None:
    report = report_of(two_leaders(), expired_lock(), trial=TRIAL)

    assert only_finding(report).kind == "two-leaders"


def test_trace_changes_nothing_but_the_rows() -> None:
    empty, full = report_of(two_leaders(), []), report_of(two_leaders(), expired_lock())

    assert only_finding(empty) == replace(only_finding(full), rows=(), left_out=0)
    assert replace(empty, services=()) == replace(full, services=())
    assert full.exit_code == Outcome.BUDGET


@pytest.mark.parametrize("trial", [None, TRIAL])
def test_exit_of_the_proxy_makes_a_run_inconclusive(trial: Trial | None) -> None:
    app = two_leaders(down="HTTP status 503")

    report = report_of(app, expired_lock(), events=PROXY_EXITED, trial=trial)

    assert report.exit_code == Outcome.VOID
    assert report.reasons[0].startswith("the proxy exited")
    assert report.services[0].findings == ()
    assert verdict(TRIAL, report).undecided


def test_exit_of_the_proxy_does_not_excuse_an_untraced_service() -> None:
    app = two_leaders(trace=ServiceTrace(untraced=REPLICAS))

    assert report_of(app, [], events=PROXY_EXITED).exit_code == Outcome.BUDGET


def test_copy_of_a_trace_keeps_the_origins_of_its_leases_and_watches() -> None:
    old = [record(-200, 1, "watch", "/c"), *lock(-150, 1, "old", -140), *lock(-100, 1, "aa", 2)]

    kept = with_origins(old, 0.0)

    assert [(each.verb, each.lease) for each in kept] == [
        ("watch", ""),
        ("grant", "aa"),
        ("txn", "aa"),
        ("keep-alive", "aa"),
        ("keep-alive", "aa"),
    ]


@pytest.mark.parametrize("program", ["etcd3", "clientv3", "tooz", "aetcd"])
def test_each_found_row_of_a_recorded_drill_has_a_finding(program: str) -> None:
    runs = msgspec.json.decode(gzip.decompress(path_of(program).read_bytes()), type=list[Run])

    reports = [
        (run, replace(measure_run(run, History()), exit_code=Outcome.PASSED)) for run in runs
    ]
    found = [(run, report) for run, report in reports if verdict(run.trial, report).found]

    assert found
    for run, report in found:
        assert explained(report, run, []).services[0].findings, run.name
