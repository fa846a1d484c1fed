"""Runs the first seeds, some new ones and all saved ones, and tests the simulator itself."""

from __future__ import annotations

import multiprocessing
import zlib
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from pathlib import Path

import pytest

from conclave.node.raft.ready import NoteKind
from tests.simulator.determinism import differing
from tests.simulator.equipment import ALL_ACTIONS, plan_of
from tests.simulator.observer import Observer, SimulationFailed, fail
from tests.simulator.plan import FAMILIES, PACE, Plan
from tests.simulator.pool import Result, simulate, simulate_batch, simulate_many
from tests.simulator.seeds import SAVED, Saved
from tests.simulator.shrink import Shrinking
from tests.simulator.summary import Summary
from tests.simulator.world import World
from tests.support.member_cluster import Node

SEEDS, STEPS, PART = 70, 5_000, 10


def assert_holds(result: Result) -> None:
    replay = f"replay: make sim SEED={result.seed} STEPS={STEPS}"
    assert not result.failure, f"{result.failure}\n{result.where}\n{replay}"


@pytest.fixture(scope="module")
def batches() -> Iterator[dict[int, Future[list[Result]]]]:
    """All seeds, running on all cores, by the first seed of each part."""
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(mp_context=context) as pool:
        parts = range(0, SEEDS, PART)
        yield {
            first: pool.submit(simulate_batch, range(first, first + PART), STEPS, None)
            for first in parts
        }
        pool.shutdown(cancel_futures=True)


@pytest.mark.slow
@pytest.mark.parametrize("first", range(0, SEEDS, PART))
def test_seeds_hold(first: int, batches: dict[int, Future[list[Result]]]) -> None:
    for result in batches[first].result():
        assert_holds(result)


@pytest.mark.slow
def test_seeds_are_not_void_and_reach_everything_that_the_core_notes(
    batches: dict[int, Future[list[Result]]],
) -> None:
    """Void runs prove nothing."""
    results = [result for batch in batches.values() for result in batch.result()]
    marks: Counter[str] = Counter()
    for result in results:
        marks.update(result.marks)

    assert sum(result.void for result in results) <= SEEDS // 30
    assert {kind.name for kind in NoteKind} <= {mark.partition(":")[0] for mark in marks}


def new_seeds(count: int) -> range:
    """Return seeds that follow from the nodes' source: each change meets new runs, and a test run
    can be repeated."""
    files = sorted((Path(__file__).parents[2] / "node").rglob("*.py"))
    first = zlib.crc32(b"".join(map(Path.read_bytes, files))) % 1_000_000 * count
    return range(SEEDS + first, SEEDS + first + count)


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, marks=[pytest.mark.slow] if n >= 3 else [])
        for n, seed in enumerate(new_seeds(8))
    ],
)
def test_new_seed_holds(seed: int) -> None:
    assert_holds(simulate(plan_of(seed, STEPS)))


@pytest.mark.slow
@pytest.mark.parametrize("saved", SAVED, ids=lambda saved: f"{saved.seed}: {saved.why}")
def test_seed_that_failed_once_holds(saved: Saved) -> None:
    assert_holds(simulate(saved.plan()))


@pytest.mark.long
def test_same_seed_does_the_same_whatever_the_hashes_of_strings() -> None:
    assert differing(range(5), 2_000) == []


def test_other_seed_does_something_else() -> None:
    hashes = {simulate(plan_of(seed, 500)).hash for seed in range(4)}

    assert len(hashes) == 4


@pytest.mark.long
def test_remaining_seeds_of_a_dead_worker_fail() -> None:
    others = multiprocessing.active_children()  # the workers of the seeds in this suite
    results = simulate_many(range(40), 500, workers=2)
    next(results)
    [worker, *_] = set(multiprocessing.active_children()).difference(others)
    worker.kill()

    rest = list(results)

    assert len(rest) == 39
    assert "a worker died" in rest[-1].failure


# The plan.


def test_plan_leaves_out_half_of_the_faults_and_not_always_the_same() -> None:
    plans = [plan_of(seed) for seed in range(100)]
    faults = set(ALL_ACTIONS) - {"put", "read"}

    shares = [len(faults.intersection(plan.weights)) / len(faults) for plan in plans]

    assert 0.3 < sum(shares) / len(shares) < 0.6
    for fault in faults:
        assert 0 < sum(fault in plan.weights for plan in plans) < len(plans), fault
    assert {plan.family for plan in plans} == set(FAMILIES)
    assert {plan.members for plan in plans} == {1, 2, 3, 4, 5, 7}


def test_plan_is_told_in_a_few_lines() -> None:
    assert len(plan_of(3).describe().splitlines()) < 10


# Reactions to failures.


class Objection(Observer):
    """Fails at an event that every run reaches."""

    def __init__(self, world: World) -> None:
        self._world = world

    def ended(self, node: Node) -> None:
        if self._world.cluster.nodes[1].up and node.id != 1:
            fail("a member ended", member=node.id)


@pytest.mark.long
def test_failure_is_reported_and_made_smaller(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.simulator.world.observe", lambda w: w.observers.append(Objection(w)))
    plan = next(p for p in map(plan_of, range(100)) if "kill" in p.weights and p.members == 3)

    result = simulate(plan)
    smaller, found = Shrinking(plan, result, lambda line: None).run()

    assert result.failure.startswith("a member ended member=")
    assert "step" in result.where
    assert found.failure.startswith("a member ended member=")
    assert smaller.steps <= plan.steps
    acts = set(smaller.weights) - set(PACE) - smaller.skipped
    assert len(acts) <= 2  # the crash, and perhaps its cause


def test_invariant_of_the_product_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object) -> None:
        raise ZeroDivisionError("a bug")

    monkeypatch.setattr("conclave.node.member.loop.Loop._apply", broken)

    with pytest.raises(SimulationFailed, match="ZeroDivisionError: a bug"):
        World(plan_of(1, 500)).run()


def test_skipped_actions_leave_the_others_as_they_were() -> None:
    plan = Plan(1, weights={"turn": 50.0, "sync": 20.0, "tick": 20.0, "kill": 1.0, "pause": 1.0})
    drawn = list(zip(World(plan).draw(), range(500), strict=False))
    left = list(zip(World(plan.without("kill")).draw(), range(500), strict=False))

    assert [(name, node.id) for (name, node), _ in drawn] == [
        (name, node.id) for (name, node), _ in left
    ]


@pytest.mark.long
def test_campaign_on_two_cores_finds_the_same() -> None:
    alone = {r.seed: r.hash for r in simulate_many(range(6), 300, None, 1)}

    together = {r.seed: r.hash for r in simulate_many(range(6), 300, None, 2)}

    assert alone == together


def test_summary_names_failures_and_what_was_reached() -> None:
    summary = Summary(1)
    summary.add(Result(7, "steady", 100, 5_000, 0.1, failure="no leader\nat all"))
    summary.add(Result(8, "tiny", 100, 5_000, 0.1, marks={"disk_error": 3}))

    table, document = summary.table(), summary.document()

    assert "seed 7" in table
    assert "no leader" in table
    assert "3  disk_error" in table
    assert document["failures"] == [{"seed": 7, "step": 100, "failure": "no leader\nat all"}]
    assert document["marks"] == {"disk_error": 3}
