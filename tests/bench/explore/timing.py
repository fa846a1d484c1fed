"""Times a run of `conclave explore`, and tells conclave's own share of it."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.report import percentile_ms
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.model.result import FaultResult, RunResult
from conclave.tools.explore.run.kinds import FaultRun, RunKind
from conclave.tools.explore.run.run import perform_run


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """The wall times of one kind of run."""

    title: str
    runs: int
    p50_ms: float
    p90_ms: float
    own_p50_ms: float
    target_ms: float | None = None
    met: bool | None = None
    """Whether the median of the own share is at most `target_ms`; None = it has no target."""

    def line(self) -> str:
        """Return the result as text."""
        verdict = f"{'met' if self.met else 'MISSED'}: at most {self.target_ms or 0:,.0f} ms"
        times = f"{self.runs:>4} {self.p50_ms:>7,.0f} ms {self.p90_ms:>7,.0f} ms"
        times += f" {self.own_p50_ms:>11,.0f} ms"
        return f"{self.title:<28} {times}  {verdict * (self.met is not None)}".rstrip()


class Timed(NamedTuple):
    """The wall time of a run, and conclave's own share of it."""

    whole_s: float
    own_s: float


def result_of(title: str, times: Sequence[Timed], target_ms: float | None) -> Result:
    """Return the result of some runs."""
    whole_s, own_s = map(sorted, zip(*times, strict=True))
    own_ms = percentile_ms(own_s, 0.5)
    return Result(
        title=title,
        runs=len(times),
        p50_ms=percentile_ms(whole_s, 0.5),
        p90_ms=percentile_ms(whole_s, 0.9),
        own_p50_ms=own_ms,
        target_ms=target_ms,
        met=None if target_ms is None else own_ms <= target_ms,
    )


def others_s(run: RunResult) -> float:
    """Return the time of a run that belongs to its fault, and to the starts of its program."""
    starts_ms = (
        next((each.time_ms - at_ms for each in run.records if each.time_ms > at_ms), 0.0)
        for at_ms, _ in run.starts
    )
    injection = run.injection if isinstance(run, FaultResult) else None
    return sum(starts_ms) / 1e3 + (injection.lasted_s if injection else 0.0)


def timed(backend: Backend, kind: RunKind, *, without_steps: bool = False) -> tuple[Any, Timed]:
    """Perform a run, and return it with its times.

    Raises:
        BenchFailed: it has failed, or its fault was not injected.
    """
    began_s = time.perf_counter()
    run = perform_run(backend, kind)
    took_s = time.perf_counter() - began_s
    if run.symptom is not None:
        raise BenchFailed("\n".join([run.symptom.text, *run.symptom.detail]))
    if isinstance(kind, FaultRun) and run.injection is None:
        raise BenchFailed(f"the fault was not injected: {kind.target.planned}")
    return run, Timed(took_s, took_s - others_s(run) - (run.steps_s if without_steps else 0.0))
