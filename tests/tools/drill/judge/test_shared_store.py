"""Other programs in the same store neither cause violations nor hide them."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import TypeAlias

import pytest
from msgspec.structs import replace

from conclave.tools.check import History, Result, check_history, describe_verdict
from conclave.tools.check.history import (
    Baseline,
    Compact,
    DeleteRange,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseResponse,
    Put,
    Range,
    RangeResponse,
    Txn,
    WatchCanceled,
    WatchCreated,
    WatchEnded,
)
from conclave.tools.drill.judge.final_state import count_operations
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.resolve_unknown import with_known_outcomes
from conclave.tools.drill.report.document import Outcome
from tests.tools.drill.judge.test_final_state import lag, power_loss
from tests.tools.drill.judge.test_judge import lose, play
from tests.tools.drill.stage import PREFIX, Stage

Act: TypeAlias = Callable[[Stage], None]

LEASE = 7


def pair(stage: Stage) -> None:
    stage.disturb(Txn((), (Put(b"a", b"1"), Put(b"z", b"2"), DeleteRange(b"a"))))


def lose_to_others(stage: Stage) -> None:
    lose(stage)
    stage.disturb()


OTHERS: dict[str, Act] = {
    "a put": Stage.disturb,
    "a put beside the run's keys": lambda stage: stage.disturb(Put(PREFIX[:-1] + b"0", b"x")),
    "a transaction": pair,
    "a deletion": lambda stage: stage.disturb(DeleteRange(b"a", PREFIX)),
    "a deletion of everything": lambda stage: stage.disturb(DeleteRange(b"\0", b"\0")),
}
OWN: tuple[Act, ...] = (
    lambda stage: stage.play(3),
    lambda stage: stage.leave(times=0),
    lambda stage: stage.leave(times=1),
)
FAULTS: dict[str, Act] = {
    "lost": lose,
    "lost with a power loss": power_loss,
    "lost, and its revision taken": lose_to_others,
    "duplicated": Stage.repeat,
    "duplicated without an answer": lambda stage: stage.leave(times=2),
    "stale": lag,
}


def crowded(seed: int, others: list[Act], fault: Act | None = None) -> History:
    """A run of eighty acts, half of them by other programs, which also continue after its end."""
    random, stage = Random(seed), Stage(seed)
    for number in range(80):
        if fault is not None and number == 40:
            stage.put()
            fault(stage)
        elif random.random() < 0.5:
            random.choice(others)(stage)
        else:
            random.choice(OWN)(stage)

    def go_on(stage: Stage) -> None:
        for _ in range(5):
            random.choice(others)(stage)

    return stage.history(after=go_on)


def complaints(history: History) -> list[str]:
    verdicts = check_history(with_known_outcomes(history))
    return [describe_verdict(each) for each in verdicts if each.result != Result.OK]


@pytest.mark.parametrize("others", OTHERS)
@pytest.mark.parametrize("seed", range(3))
def test_other_writes_cause_no_violation(others: str, seed: int) -> None:
    history = crowded(seed, [OTHERS[others]])

    found = count_operations(history)

    assert complaints(history) == []
    assert (found.lost, found.duplicated, found.stale) == (0, 0, 0)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("seed", range(5))
def test_planted_fault_is_found_among_other_writes(fault: str, seed: int) -> None:
    history = crowded(seed, list(OTHERS.values()), FAULTS[fault])

    found = count_operations(history)

    assert complaints(history)
    assert found.lost + found.duplicated + found.stale > 0


def test_member_may_lag_behind_earlier_writes() -> None:
    stage = Stage()
    for _ in range(5):
        stage.disturb()
    begun = stage.store.revision
    stage.do(Range(PREFIX + b"k", serializable=True))
    stage.play(10)
    history = stage.history()
    read = history.operations[0]
    late = replace(read, response=RangeResponse(begun - 2))
    operations = (late, *history.operations[1:])

    found = replace(history, operations=operations, baseline=Baseline(begun))

    assert complaints(found) == []


def test_deletion_of_some_keys_is_a_violation() -> None:
    stage = Stage()
    for number in range(9):
        stage.put(b"k%d" % number)
    stage.disturb(DeleteRange(PREFIX + b"k0", PREFIX + b"k5"))

    assert complaints(stage.history())


def test_lease_that_ends_after_the_last_write_ended_in_time() -> None:
    """The final read may come seconds later."""

    def expire(stage: Stage) -> None:
        stage.now_ns += 3_000_000_000
        stage.store.end_lease(LEASE)

    stage = Stage()
    stage.do(LeaseGrant(LEASE, 2))
    stage.do(Put(PREFIX + b"held", b"v", LEASE))
    stage.disturb()

    assert complaints(stage.history(after=expire)) == []


def test_early_expiry_is_found_among_other_writes() -> None:
    stage = Stage()
    stage.do(LeaseGrant(LEASE, 2))
    stage.put()
    stage.do(Put(PREFIX + b"held", b"v", LEASE))
    stage.disturb()
    stage.store.end_lease(LEASE)
    stage.disturb()
    stage.do(Range(PREFIX + b"held"))

    assert "early expiry" in "".join(complaints(stage.history()))


def test_other_compaction_causes_no_violation() -> None:
    """The replay cannot read its beginning, but a watcher received it during the run."""
    stage = Stage()
    stage.play(50)
    stage.disturb(Compact(stage.store.revision))
    compacted = stage.store.revision
    stage.play(50)

    history = compacted_before(stage.history(), compacted)

    assert complaints(history) == []
    assert count_operations(history).lost == 0


def test_loss_before_another_compaction_is_found() -> None:
    stage = Stage()
    stage.play(50)
    stage.put()
    stage.forget(1)
    stage.disturb()
    stage.play(2)
    compacted = stage.store.revision
    stage.play(50)

    history = compacted_before(stage.history(), compacted)

    assert complaints(history)
    assert count_operations(history).lost == 1


def test_unseen_compacted_changes_make_a_run_void() -> None:
    """All watches were broken at that time, so the deletion is not explained."""
    run, stage = play(lambda stage: stage.disturb(DeleteRange(b"\0", b"\0")))
    history = compacted_before(stage.history(), 70)
    replay = tuple(each for each in history.watches if not each.stream.startswith("watcher"))

    report = judge_run(run, replace(history, watches=replay))

    assert report.exit_code == Outcome.VOID
    assert "another client compacted revisions 2 to 69 before they were" in report.reasons[0]


def test_run_without_any_seen_change_is_void() -> None:
    """Compactions came so fast that no watch received anything."""
    run, stage = play(lambda stage: stage.disturb(DeleteRange(b"\0", b"\0")))
    history = compacted_before(stage.history(), 70)
    refused = tuple(each for each in history.watches if each.stream == "refused")

    report = judge_run(run, replace(history, watches=refused))

    assert report.exit_code == Outcome.VOID
    assert "another client compacted revisions 2 to 69 before they were" in report.reasons[0]


def compacted_before(history: History, revision: int) -> History:
    """Return the history with a replay that was refused, and resumed from `revision`."""
    watches = []
    for record in history.watches:
        if record.stream != "replay":
            watches.append(record)
        elif isinstance(record, WatchCreated):
            watches.append(replace(record, stream="refused"))
            watches.append(WatchCanceled("refused", 1, 0, record.at_ns, revision))
            watches.append(replace(record, start_revision=revision))
        elif isinstance(record, WatchEnded) or record.position >= revision:
            watches.append(record)
    return replace(history, watches=tuple(watches))


def test_other_lease_calls_take_no_revision() -> None:
    stage = Stage()
    stage.disturb(LeaseGrant(9, 60))
    renewed = stage.store.serve(LeaseKeepAlive(9), 0)
    stage.play(10)

    assert isinstance(renewed, LeaseResponse)
    assert complaints(stage.history()) == []
