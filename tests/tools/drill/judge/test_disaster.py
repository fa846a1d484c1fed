"""A rollback may give up the writes after its snapshot or its survivor, and no others."""

import pytest
from msgspec.structs import replace

from conclave.cluster.model.recovery import BUMP
from conclave.tools.check import History, Operation
from conclave.tools.check.history import Baseline, Put, Range
from conclave.tools.drill.judge.disaster.cost import excused, service_downtime_ms
from conclave.tools.drill.judge.disaster.epoch import UNPLANNED, UNREAD
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.promise import stale_spans, writes_of
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.probe import Recording
from conclave.tools.drill.report.document import (
    FAILOVER,
    Injection,
    ServiceResult,
    decode_report,
    encode_report,
)
from conclave.tools.drill.view.markdown import github_summary, markdown_text
from conclave.tools.drill.view.page import html_page
from conclave.tools.drill.view.text import report_lines
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.measure.rollback import READER, Rollback
from conclave.tools.scenario.measure.span import ServiceSpan
from conclave.tools.scenario.plan.drill import Budget
from tests.support.model_store import ModelStore

MS = 1_000_000
EVERYTHING = Range(b"k", b"l")


class Day:
    """A run in which each request takes 2 ms, and each rollback 1 s. n1 survives."""

    def __init__(self):
        self.store, self.now_ns = ModelStore(), 0
        self.operations, self.rollbacks, self.steps = [], [], []
        self.write(10)

    def do(self, request, client=FAILOVER, node="n1", answered=True):
        response = self.store.serve(request)
        times = self.now_ns, self.now_ns, self.now_ns + MS
        result = ("ok", request, response) if answered else ("unknown", request)
        self.operations.append(Operation(len(self.operations), client, node, *times, *result))
        self.now_ns += 2 * MS

    def write(self, count, **how):
        for _ in range(count):
            number = len(self.operations)
            self.do(Put(b"k%d" % (number % 7), b"%d" % number), **how)

    def copy(self, behind=0):
        revision = self.store.revision - behind
        return revision, tuple(self.store.scan(revision)), self.now_ns

    def roll_back(self, verb, revision, kvs, copied_ns, read=True):
        began_ns, bumped = self.now_ns, self.store.revision + BUMP
        self.store, self.now_ns = ModelStore(Baseline(bumped, kvs)), began_ns + 1_000 * MS
        source = {"snapshot_ns": copied_ns} if verb == "restore" else {"survivors": ("n1",)}
        times = {"began_ns": began_ns, "ended_ns": self.now_ns}
        self.rollbacks.append(Rollback(revision=revision, bumped_to=bumped, **times, **source))
        step = Injection(number=1, verb=verb, text=verb, nodes=(), harmful=True, at_ms=0)
        self.steps.append(replace(step, at_ms=began_ns / MS, ended_ms=self.now_ns / MS))
        if read:
            self.do(replace(EVERYTHING, revision=bumped), READER, "")
        self.write(10)  # overwrites every key

    def report(self, events=(), services=(), **limits):
        self.do(EVERYTHING)
        run = Run(
            name="test",
            seed=1,
            nodes=3,
            began="2026-01-31T09:21:07Z",
            recording=Recording(
                history="", began_ns=0, ended_ns=self.now_ns, began_at_ms=0, interval_ms=2
            ),
            endpoints={"n1": "n1", "n2": "n2"},
            budget=Budget(**limits),
            events=events,
            services=services,
            injections=tuple(self.steps),
            rollbacks=tuple(self.rollbacks),
        )
        return judge_run(run, History(tuple(self.operations)))


def bad_day(verb="restore", behind=0, damage=lambda kvs: kvs, read=True):
    day = Day()
    revision, kvs, copied_ns = day.copy(behind)
    day.write(5, node="n2")
    day.roll_back(verb, revision, damage(kvs), copied_ns, read)
    return day


BOTH = pytest.mark.parametrize("verb", ["restore", "recover"])


@BOTH
def test_later_writes_are_given_up_and_not_lost(verb):
    report = bad_day(verb).report()

    (found,) = decode_report(encode_report(report)).disasters
    assert (report.outcome, report.operations.lost) == ("passed", 0)
    assert (found.repair, found.given_up, found.given_up_ms) == (verb, 5, 9)
    assert found.downtime_ms == 1_004


@BOTH
@pytest.mark.parametrize(
    "planted",
    [
        {"behind": 1},
        {"damage": lambda kvs: kvs[1:]},
        {"damage": lambda kvs: (replace(kvs[0], value=b"other"), *kvs[1:])},
    ],
    ids=["last write", "key", "value"],
)
def test_loss_within_the_snapshot_or_the_survivor_is_a_violation(verb, planted):
    report = bad_day(verb, **planted).report()

    assert (report.outcome, report.operations.lost) == ("violated", 1)
    assert report.disasters[0].given_up == 5


@BOTH
def test_loss_after_the_rollback_is_a_violation(verb):
    day = bad_day(verb)
    day.store.undo()

    assert day.report().outcome == "violated"


def test_response_of_an_old_store_is_a_violation():
    day = Day()
    old = day.store
    day.roll_back("restore", *day.copy())
    day.store = old

    assert day.report().outcome == "violated"


def test_recovery_may_apply_writes_without_a_response():
    day = Day()
    day.write(3, answered=False)
    day.roll_back("recover", *day.copy())

    report = day.report()
    assert (report.outcome, report.disasters[0].given_up) == ("passed", 0)


@pytest.mark.parametrize(("missing", "outcome"), [(0, "passed"), (1, "violated")])
def test_isolated_leader_has_other_writes_at_the_same_revisions(missing, outcome):
    day = Day()
    day.write(3, answered=False)
    revision, kvs, copied_ns = day.copy()
    for _ in range(3):
        day.store.undo()
    day.write(5, node="n2")
    day.roll_back("recover", revision, kvs[missing:], copied_ns)

    report = day.report()
    assert report.outcome == outcome
    assert missing or report.disasters[0].given_up == 5


def test_second_restore_does_not_count_the_same_writes_again():
    day = Day()
    snapshot = day.copy()
    day.write(5)
    day.roll_back("restore", *snapshot)
    day.roll_back("restore", *snapshot)

    report = day.report()
    assert (report.outcome, [each.given_up for each in report.disasters]) == ("passed", [5, 10])


def test_data_that_was_not_read_is_inconclusive():
    report = bad_day(read=False).report()

    assert (report.outcome, report.reasons[-1]) == ("void", f"kept data: {UNREAD}")


def test_bump_without_a_step_is_inconclusive():
    day = bad_day()
    day.rollbacks.clear()

    report = day.report()
    assert (report.outcome, report.reasons[0]) == ("void", f"revision: {UNPLANNED}")


@pytest.mark.parametrize(
    ("limit", "found"),
    [("downtime_max_ms", 1_004), ("given_up_writes_max", 5), ("given_up_time_max_ms", 9)],
)
def test_budget_limits_the_downtime_and_the_loss(limit, found):
    assert bad_day().report(**{limit: found}).outcome == "passed"
    assert bad_day().report(**{limit: found - 1}).outcome == "budget"


@pytest.mark.parametrize("view", [report_lines, markdown_text, github_summary, html_page])
def test_view_shows_the_downtime_and_the_loss(view):
    text = "".join(view(bad_day().report()))

    assert all(part in text for part in ("downtime", "1.00 s", "5 writes", "9.0 ms"))
    assert "No acknowledged write" not in text


def test_service_gives_up_only_writes_between_the_snapshot_and_the_restore():
    times = ((1, 80, 90), (2, 150, 160), (3, 310, 320))
    run = PromiseRun(writes=tuple((number, True, 0) for number, *_ in times), write_times=times)

    judged, given_up = excused(run, 100, 200, 300)

    assert (writes_of(judged.writes).lost, given_up) == ((1, 3), [(150, 160)])


@pytest.mark.parametrize(
    ("at_ms", "shown", "stale_since"),
    [(310, 2, []), (310, 1, [90]), (190, 2, [150]), (500, 2, [400]), (500, 3, [400])],
)
def test_restored_value_is_fresh_until_the_next_commit(at_ms, shown, stale_since):
    run = PromiseRun(commits=((1, 10), (2, 90), (3, 150), (4, 400)), fresh=(("a", at_ms, shown),))

    judged, _ = excused(run, 100, 200, 300)

    assert [span.began_ms for span in stale_spans(judged, 600)] == stale_since


def test_downtime_leaves_out_the_time_between_two_lost_disks():
    early = {"type": "node.disk_lost", "at_ms": 2.0, "node": "n3", "set_aside": "removed"}

    (found,) = bad_day("recover").report(events=(early,)).disasters

    assert (found.began_ms, found.downtime_ms) == (2, 1_004)


@pytest.mark.parametrize(("last_ms", "downtime_ms"), [(9_000, 3_000), (None, None)])
def test_service_works_again_when_it_shows_the_first_new_value(last_ms, downtime_ms):
    spans = tuple(
        ServiceSpan(kind="stale", replicas=("a",), began_ms=began_ms, ended_ms=ended_ms)
        for began_ms, ended_ms in [(2_000, 4_000), (7_000, last_ms)]
    )
    unharmed = {"unavailable_max_ms": 0, "unavailable_total_ms": 0, "probes": 0, "failed": 0}
    service = ServiceResult(name="a", outcome="passed", spans=spans, **unharmed)

    assert service_downtime_ms(service, (0, 10_000), 1_000, 2_000) == downtime_ms


@pytest.mark.parametrize(("sent_ms", "outcome"), [(22, "passed"), (900, "violated")])
def test_write_that_a_service_acknowledges_without_a_leader_is_lost(sent_ms, outcome):
    day = Day()
    revision, kvs, copied_ns = day.copy()
    day.write(150)
    day.now_ns += 1_000 * MS
    day.roll_back("restore", revision, kvs, copied_ns)
    events = (
        {"type": "leader.lost", "at_ms": 321.0, "node": "n1"},
        {"type": "leader.elected", "at_ms": 2_000.0, "node": "n1"},
    )
    times = ((1, sent_ms, sent_ms + 5),)
    promises = PromiseRun(keys=("writes",), writes=((1, True, 0),), write_times=times)

    report = day.report(events, services=(ServiceRun(name="shop", promises=promises),))

    assert report.outcome == outcome, report.reasons


def test_downtime_of_a_service_leaves_out_the_time_in_which_it_worked():
    spans = tuple(
        ServiceSpan(kind="no-leader", replicas=(), began_ms=began_ms, ended_ms=began_ms + 1_000)
        for began_ms in (1_000, 2_500, 14_000)
    )
    unharmed = {"unavailable_max_ms": 0, "unavailable_total_ms": 0, "probes": 0, "failed": 0}
    service = ServiceResult(name="a", outcome="passed", spans=spans, **unharmed)

    assert service_downtime_ms(service, (0, 20_000), 1_000, 2_000) == 3_500
