"""Searches a seed that reveals a planted bug, beginning with the one that did so last time.

The run must fail with the bug and succeed without it. If one of the product's own checks has found
the bug, the search is repeated without these checks (`disable_checks`).
"""

from __future__ import annotations

import gc
import multiprocessing
import os
import re
import signal
from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace

import pytest

from tests.simulator.determinism import run_with_hash_seed
from tests.simulator.equipment import plan_of
from tests.simulator.mutants import known_seeds
from tests.simulator.mutants.catalogue import MUTANTS
from tests.simulator.mutants.mutant import Mutant, disable_checks
from tests.simulator.plan import Plan
from tests.simulator.pool import simulate

CHUNK = 10
"""Seeds per task of a worker."""
RUN_SECONDS_MAX = 10.0
"""Processor time limit, thirty times that of a normal run."""
RAISED = re.compile(r"(?:\w+\.)*([A-Z]\w+):")
"""Matches a failure by an exception, in contrast to one by an observer."""
OUTDATED = ("AttributeError:", "NameError:")
"""Such a failure shows that the plant no longer fits the product, not that the bug was found."""


@dataclass(frozen=True)
class Search:
    """The state of the search for one mutant."""

    number: int
    blind: bool = False
    """Whether the product's own checks are removed."""
    runs: int = 0
    seed: int | None = None
    """The first seed that reveals the bug."""
    step: int = 0
    """The step at which the run failed."""
    phase: str = ""
    how: str = ""
    void: tuple[int, ...] = ()
    """Seeds that fail without the bug too, and prove nothing."""

    @property
    def mutant(self) -> Mutant:
        return MUTANTS[self.number]

    @property
    def name(self) -> str:
        """Its name among the known seeds."""
        return known_seeds.name_of(self.number, blind=self.blind)

    @property
    def killed(self) -> bool:
        """Whether a seed was found."""
        return self.seed is not None

    @property
    def raised(self) -> str:
        """The exception by which the product found the bug, or "" if an observer found it."""
        found = RAISED.match(self.how)
        return found[1] if found else ""

    def document(self) -> dict[str, object]:
        """The state for the JSON output."""
        mutant = self.mutant
        document: dict[str, object] = {**asdict(self), "name": mutant.name}
        return {**document, "caught_by": mutant.caught_by, "raised": self.raised}


@contextmanager
def planted(mutant: Mutant, *, blind: bool = False) -> Iterator[None]:
    """Plant a bug for the duration of the context."""
    with pytest.MonkeyPatch.context() as patch:
        mutant.plant(patch)
        if blind:
            disable_checks(patch)
        yield


class RunTooLong(Exception):
    """The run exceeds its processor time."""


@contextmanager
def bounded() -> Iterator[None]:
    """Limit the processor time, because a bug may cause an endless loop that uses up all memory."""

    def end(*_: object) -> None:
        raise RunTooLong(f"more than {RUN_SECONDS_MAX} s of processor time")

    before = signal.signal(signal.SIGVTALRM, end)
    signal.setitimer(signal.ITIMER_VIRTUAL, RUN_SECONDS_MAX, 1.0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, before)


def try_seeds(state: Search, seeds: Sequence[int], steps: int | None) -> Search:
    """Try some seeds in this process."""
    gc.disable()  # see `pool.simulate_batch`
    try:
        for seed in seeds:
            state = _try_seed(state, seed, steps)
            gc.collect()
            if state.killed:
                break
    finally:
        gc.enable()
    return state


def _try_seed(state: Search, seed: int, steps: int | None) -> Search:
    mutant = state.mutant
    state = replace(state, runs=state.runs + 1)
    if mutant.hash_seeds:
        hashes = {
            trace_hash_with_seed(mutant.number, seed, steps, hash_seed) for hash_seed in (1, 4242)
        }
        how = "another trace under another PYTHONHASHSEED"
        return replace(state, seed=seed, how=how) if len(hashes) > 1 else state
    plan = plan_of(seed, steps, mutant.family)
    plan = replace(plan, weights={**plan.weights, **mutant.weights})
    with planted(mutant, blind=state.blind), bounded():
        result = simulate(plan)
    if not result.failure or (result.failure.startswith(OUTDATED) and not state.blind):
        return state
    if not holds(plan):
        return replace(state, void=(*state.void, seed))
    how = result.failure.splitlines()[0]
    phase = "calm" if result.calming else "run"
    return replace(state, seed=seed, step=result.steps, phase=phase, how=how)


def trace_hash(number: int, seed: int, steps: int | None) -> int:
    """The trace hash of a run with this bug."""
    with planted(MUTANTS[number]):
        return simulate(plan_of(seed, steps)).hash


def trace_hash_with_seed(number: int, seed: int, steps: int | None, hash_seed: int) -> int:
    """`trace_hash`, computed in a process with this hash seed."""
    program = (
        "from tests.simulator.mutants.search import trace_hash\n"
        f"print(trace_hash({number}, {seed}, {steps}))\n"
    )
    return int(run_with_hash_seed(program, hash_seed))


def holds(plan: Plan) -> bool:
    """Whether the run succeeds without a bug."""
    return not simulate(plan).failure


def search(
    numbers: Sequence[int],
    seeds: range,
    steps: int | None = None,
    workers: int | None = None,
) -> Iterator[Search]:
    """Try the seeds for each mutant. Results come in the order of completion."""
    known = known_seeds.load()

    def task(state: Search) -> tuple[Search, Sequence[int]]:
        first = known.get(state.name)
        return state, seeds if first is None else [first, *(s for s in seeds if s != first)]

    waiting = deque(task(Search(number)) for number in numbers)
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(workers or os.cpu_count(), mp_context=context) as pool:
        running: dict[Future[Search], Sequence[int]] = {}
        try:
            while waiting or running:
                while waiting and len(running) < (workers or os.cpu_count() or 1):
                    state, left = waiting.popleft()
                    running[pool.submit(try_seeds, state, left[:CHUNK], steps)] = left[CHUNK:]
                for done in wait(running, return_when=FIRST_COMPLETED).done:
                    left, state = running.pop(done), done.result()
                    if left and not state.killed:
                        waiting.append((state, left))
                        continue
                    yield state
                    if state.raised and not state.blind:
                        waiting.append(task(Search(state.number, blind=True)))
        finally:
            for future in running:
                future.cancel()
