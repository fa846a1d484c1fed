"""A final read that ends early makes no correct history a violation, and hides no loss."""

from __future__ import annotations

from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from conclave.tools.check import History
from conclave.tools.check.history import (
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    WatchCreated,
    WatchEnded,
    WatchResponse,
)
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.probe.message import REPLAY
from conclave.tools.drill.report.document import Outcome
from tests.tools.drill.judge.test_judge import lose, play
from tests.tools.drill.stage import PREFIX, Stage

WATCHER = "watcher-0"
MEMBERS = 3


def use_lease(stage, random):
    lease = stage.store.revision + 1
    stage.do(LeaseGrant(lease, 2))
    stage.do(Put(PREFIX + b"lease%d" % lease, b"%d" % lease, lease))
    if random.random() < 0.5:
        stage.do(LeaseRevoke(lease))
    else:
        stage.now_ns += 2_100_000_000
        stage.store.end_lease(lease)


def correct_history(seed):
    """Some writes get no response, and some of them take effect after the last write."""
    random, stage, abandoned = Random(seed), Stage(seed), []
    acts = (
        lambda: stage.play(4),
        lambda: stage.play(4),
        lambda: stage.abandon(is_applied=True),
        lambda: abandoned.append(stage.abandon(is_applied=False)),
        lambda: use_lease(stage, random),
        stage.disturb,
    )
    for _ in range(20):
        random.choice(acts)()

    def read_members(stage):
        last = stage.store.revision
        for request in abandoned[:2]:
            stage.disturb(request)
        for _ in range(MEMBERS):
            stage.do(Range(PREFIX, PREFIX[:-1] + b"0", revision=last))

    return stage.history(after=read_members)


def cut_watch(history, stream, fraction, ending):
    """Keep the first records of a watch. `ending` says what its last record claims to be due."""
    *records, end = (each for each in history.watches if each.stream == stream)
    kept = records[: round(fraction * len(records))]
    responses = [each for each in kept if isinstance(each, WatchResponse)]
    received = max((each.events[-1].kv.mod_revision for each in responses), default=1)
    due = {"nothing": 0, "what it received": received, "the last write": end.due_revision}
    if kept and ending in due:
        kept.append(replace(end, due_revision=due[ending]))
    others = (each for each in history.watches if each.stream != stream)
    return replace(history, watches=(*others, *kept))


def cut_operations(history, count):
    """The last requests time out: first the reads of the members, and then the last write."""
    kept = len(history.operations) - count
    unanswered = (
        replace(each, outcome="unknown", response=None) for each in history.operations[kept:]
    )
    return replace(history, operations=(*history.operations[:kept], *unanswered))


def report_of(history: History):
    run, _ = play()
    ended_ns = history.operations[-1].start_ns
    return judge_run(replace(run, recording=replace(run.recording, ended_ns=ended_ns)), history)


CUTS = st.tuples(
    st.floats(0, 1), st.sampled_from(["none", "nothing", "what it received", "the last write"])
)


@settings(max_examples=200, deadline=None)
@given(st.integers(0, 10_000), CUTS, CUTS, st.integers(0, MEMBERS + 1))
def test_correct_history_that_is_cut_has_no_violation(seed, watcher, replay, unanswered):
    history = cut_watch(correct_history(seed), WATCHER, *watcher)
    history = cut_operations(cut_watch(history, REPLAY, *replay), unanswered)

    report = report_of(history)

    assert report.exit_code != Outcome.VIOLATED, report.reasons
    assert (report.operations.lost, report.operations.duplicated) == (0, 0)


@settings(max_examples=25, deadline=None)
@given(CUTS)
def test_complete_replay_finds_a_loss_wherever_the_watcher_ends(watcher):
    history = cut_watch(play(lose)[1].history(), WATCHER, *watcher)

    assert report_of(history).operations.lost == 1


def test_event_that_a_watcher_missed_is_not_a_lost_write():
    history = cut_watch(play()[1].history(), REPLAY, 0.1, "nothing")
    missed = [each for each in history.watches if each.stream == WATCHER][40]
    assert not isinstance(missed, WatchCreated | WatchEnded)

    report = report_of(replace(history, watches=tuple(w for w in history.watches if w != missed)))

    assert report.exit_code == Outcome.VIOLATED
    assert report.operations.lost == 0
