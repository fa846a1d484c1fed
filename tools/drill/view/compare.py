"""Compares two sets of reports of one drill, and tells changes from chance. Pure.

The values of all faults of a set are one sample. The change is the difference of the medians. Its
interval comes from a bootstrap with a fixed seed, so equal reports give equal results. A change is
significant if the interval does not contain 0 and the rank test by Mann and Whitney agrees: the
bootstrap alone is too sure of a few values. The confidence is 99 %, because with eleven figures,
95 % would report a change by chance in two of five comparisons.
"""

from __future__ import annotations

import random
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import combinations
from math import comb, erfc, sqrt
from statistics import median
from typing import Final

import msgspec

from conclave.tools.drill.report.coverage import measures_outages
from conclave.tools.drill.report.document import Failover, Outcome, Report, ServiceResult
from conclave.tools.drill.report.figures import elections
from conclave.tools.drill.view.story import outcome_name
from conclave.tools.report.word import NONE, plural
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import columns, printable
from conclave.wording import duration_unit

COMPARISON_SCHEMA: Final = "conclave/drill-comparison.v1"
SEED: Final = 1
CONFIDENCE: Final = 0.99
DRAWS_MAX: Final = 1_000
DRAWS_MIN: Final = 200
WORK_MAX: Final = 200_000
"""Values drawn for one figure, as long as this allows `DRAWS_MIN` draws."""
SAMPLE_MIN: Final = 5
"""With fewer values in a set, no change could be significant, and no interval is given."""
SPLITS_MAX: Final = 60_000
"""Up to so many ways to split the values into two sets, the rank test tries all of them."""

Values = Sequence[float]


class Side(msgspec.Struct, frozen=True, kw_only=True):
    """One of the two sets."""

    name: str
    engine: str
    reports: int
    outcomes: dict[str, int]
    """Outcome → number of reports."""
    lost: int
    duplicated: int
    stale: int
    """This count and the two before it are those of conclave's own load."""
    warnings: int = 0
    """Number of warnings in all reports."""


class Change(msgspec.Struct, frozen=True, kw_only=True):
    """One figure in both sets: number of values, medians and difference."""

    name: str
    unit: str
    """ms, /s, %, or "" for a count."""
    a_count: int
    b_count: int
    a: float
    b: float
    change: float
    """b - a."""
    low: float | None = None
    high: float | None = None
    """The upper end of the interval; None = too few values."""
    seen: bool = False
    """Whether the change is significant."""


class Comparison(msgspec.Struct, frozen=True, kw_only=True):
    """The output of `conclave drill compare --json`."""

    schema: str = COMPARISON_SCHEMA
    a: Side
    b: Side
    notes: tuple[str, ...] = ()
    """Other differences between the sets, which may explain a change."""
    confidence: float = CONFIDENCE
    changes: tuple[Change, ...] = ()


OF_FAULTS: Final[Sequence[tuple[str, Callable[[Failover], float | None]]]] = (
    ("unavailable", lambda found: found.unavailable_ms),
    ("detect", lambda found: found.detect_ms),
    ("elect", lambda found: found.elect_ms),
    ("commit", lambda found: found.commit_ms),
    ("client", lambda found: found.client_ms),
    ("recover", lambda found: found.recover_ms),
)


OF_SERVICES: Final[Sequence[tuple[str, str, Callable[[ServiceResult], float | None]]]] = (
    ("outage", "ms", lambda found: found.unavailable_max_ms if found.probes else None),
    ("all outages", "ms", lambda found: found.unavailable_total_ms if found.probes else None),
    ("failed", "%", lambda found: percent(found.failed_share)),
    ("failed in the worst second", "%", lambda found: percent(found.failed_worst_second)),
    ("p50", "ms", lambda found: found.p50_ms),
    ("p99", "ms", lambda found: found.p99_ms),
)
"""What the drill cost the users of a service. `failed` leaves out failures before a fault.
p50 and p99 count while faults are active."""


def percent(share: float | None) -> float | None:
    """Return a share from 0 to 1 in percent."""
    return None if share is None else 100 * share


def compare_reports(a: Sequence[Report], b: Sequence[Report]) -> Comparison:
    """Compare `b` with `a`. Each has one report or more. Figures of void runs show nothing about
    the cluster, and are left out.

    Raises:
        ValueError: a set is empty.
    """
    if not a or not b:
        raise ValueError("nothing to compare: each side needs at least one report")
    sides, notes = (side(a), side(b)), tuple(differences(a, b))
    a, b = ([one for one in reports if one.exit_code != Outcome.VOID] for reports in (a, b))
    others = {name: values for name, _, values in samples(b)}
    changes = [
        change(name, unit, values, others[name])
        for name, unit, values in samples(a)
        if values and others.get(name)
    ]
    return Comparison(a=sides[0], b=sides[1], notes=notes, changes=tuple(changes))


def samples(reports: Sequence[Report]) -> list[tuple[str, str, Values]]:
    """Return each figure with its unit and values, in a fixed order."""
    failovers = [failover for report in reports for failover in report.failovers]
    with_writes = [one for report in filter(measures_outages, reports) for one in report.failovers]
    rows: list[tuple[str, str, Values]] = [
        (name, "ms", known(map(of, with_writes if name == "unavailable" else failovers)))
        for name, of in OF_FAULTS
    ]
    counts = (count for report in reports if report.failovers for count in elections(report))
    rows.append(("elections", "", known(counts)))
    load = [one for report in reports for one in report.load if one.phase == "during"]
    for kind in ("write", "read"):
        rows.append((f"{kind}s", "/s", known(one.rate for one in load if one.kind == kind)))
        rows.append((f"{kind} p99", "ms", known(one.p99_ms for one in load if one.kind == kind)))
    services: dict[str, list[ServiceResult]] = {}
    for report in reports:
        for service in report.services:
            services.setdefault(service.name, []).append(service)
    return rows + [
        (f"{name} {figure}", unit, known(map(of, found)))
        for name, found in services.items()
        for figure, unit, of in OF_SERVICES
    ]


def worsened(comparison: Comparison) -> list[str]:
    """Return the figures that are significantly worse in B, and the violations that only B has."""
    a, b = comparison.a, comparison.b
    counts = (("lost", a.lost, b.lost), ("duplicated", a.duplicated, b.duplicated))
    broken = [name for name, old, new in (*counts, ("stale", a.stale, b.stale)) if new > old == 0]
    return broken + [one.name for one in comparison.changes if one.seen and not is_better(one)]


def is_decided(comparison: Comparison) -> bool:
    """Return whether any figure has enough values on both sides."""
    return any(one.low is not None for one in comparison.changes)


def known(values: Iterable[float | None]) -> list[float]:
    """Return the values that are not None."""
    return [value for value in values if value is not None]


def change(name: str, unit: str, a: Values, b: Values) -> Change:
    """Return the difference of the medians, with its interval."""
    low, high = interval(a, b) or (None, None)
    return Change(
        name=name,
        unit=unit,
        a_count=len(a),
        b_count=len(b),
        a=median(a),
        b=median(b),
        change=median(b) - median(a),
        low=low,
        high=high,
        seen=low is not None
        and high is not None
        and (low > 0 or high < 0)
        and chance(a, b) <= 1 - CONFIDENCE,
    )


def chance(a: Values, b: Values) -> float:
    """Return the two-sided p-value of the rank test by Mann and Whitney."""
    ordered = sorted([*a, *b])
    ranks = [(bisect_left(ordered, one) + bisect_right(ordered, one)) / 2 for one in (*a, *b)]
    count, middle = len(ranks), sum(ranks) / len(ranks)
    found = abs(sum(ranks[: len(a)]) - len(a) * middle)
    if comb(count, len(a)) <= SPLITS_MAX:
        splits = [abs(sum(some) - len(a) * middle) for some in combinations(ranks, len(a))]
        return sum(one >= found - 1e-9 for one in splits) / len(splits)
    spread = sum((rank - middle) ** 2 for rank in ranks) / (count * (count - 1))
    return erfc(found / sqrt(2 * len(a) * len(b) * spread)) if spread else 1.0


def interval(a: Values, b: Values) -> tuple[float, float] | None:
    """Return the interval of the difference by bootstrap; None = too few values."""
    if min(len(a), len(b)) < SAMPLE_MIN:
        return None
    rng = random.Random(SEED)  # noqa: S311 -- the same reports must give the same answer
    draws = max(DRAWS_MIN, min(DRAWS_MAX, WORK_MAX // (len(a) + len(b))))
    differences = sorted(
        median(rng.choices(b, k=len(b))) - median(rng.choices(a, k=len(a))) for _ in range(draws)
    )
    edge = int(draws * (1 - CONFIDENCE) / 2)
    return differences[edge], differences[-1 - edge]


def side(reports: Sequence[Report]) -> Side:
    """Count the outcomes of a set."""
    operations = [report.operations for report in reports]
    return Side(
        name=reports[0].name,
        engine=reports[0].engine,
        reports=len(reports),
        outcomes=dict(sorted(Counter(report.outcome for report in reports).items())),
        lost=sum(one.lost for one in operations),
        duplicated=sum(one.duplicated for one in operations),
        stale=sum(one.stale for one in operations),
        warnings=sum(len(report.warnings) for report in reports),
    )


EXPLAINED: Final = {
    "engine": "; the engines are different programs, so outages and latencies differ even if your "
    "service is unchanged",
    "leader loss": "; leader failover takes 0.1 s with fast, and 1 to 2 s with etcd",
}
"""What a different condition means for the figures."""


def differences(a: Sequence[Report], b: Sequence[Report]) -> list[str]:
    """Return the conditions that differ between the sets."""
    facts: Sequence[tuple[str, Callable[[Report], object]]] = (
        ("drill", lambda report: report.name),
        ("engine", lambda report: report.engine),
        ("leader loss", lambda report: report.leader_loss),
        ("nodes", lambda report: report.nodes),
        ("CPUs", lambda report: report.environment.get("processors", NONE)),
    )
    notes = []
    for name, of in facts:
        left, right = (sorted({str(of(one)) for one in reports}) for reports in (a, b))
        if left != right:
            notes.append(
                f"{name}: {', '.join(left)} vs. {', '.join(right)}{EXPLAINED.get(name, '')}"
            )
    void = [sum(one.exit_code == Outcome.VOID for one in reports) for reports in (a, b)]
    if any(void):
        notes.append(f"inconclusive runs (excluded): {void[0]} vs. {void[1]}")
    return notes


def comparison_lines(comparison: Comparison, paint: Paint = PLAIN) -> list[str]:
    """Return the comparison as text."""
    titles = ["", "A", "B", "samples", "change", f"{comparison.confidence:.0%} interval", ""]
    rows = [[paint(title, "dim") for title in titles]]
    rows += [change_row(one, paint) for one in comparison.changes]
    return [
        side_line("A", comparison.a),
        side_line("B", comparison.b),
        *(paint(printable(f"differs: {note}"), "yellow") for note in comparison.notes),
        *(
            columns(rows, paint.width)
            if comparison.changes
            else ["no metric was measured on both sides"]
        ),
    ]


def side_line(letter: str, side: Side) -> str:
    """Return a line such as `A  leader-kill (etcd)  5 reports: passed 5  workload: lost 0 …`."""
    outcomes = ", ".join(f"{outcome_name(name)} {count}" for name, count in side.outcomes.items())
    outcomes += f", {plural(side.warnings, 'warning')}" if side.warnings else ""
    reports = plural(side.reports, "report")
    counts = f"workload: lost {side.lost}  duplicated {side.duplicated}  stale {side.stale}"
    return printable(f"{letter}  {side.name} ({side.engine})  {reports}: {outcomes}  {counts}")


def change_row(change: Change, paint: Paint) -> list[str]:
    """Return the row of a figure. A change that is not significant is marked as such, however
    large."""
    written = writer(change)
    if change.low is None or change.high is None:
        between, said = NONE, "too few samples"
    else:
        between = f"{written(change.low, '+')} … {written(change.high, '+')}"
        said = word(change) if change.seen else "no significant difference"
    return [
        change.name,
        written(change.a),
        written(change.b),
        f"{change.a_count}, {change.b_count}",
        written(change.change, "+"),
        between,
        paint(said, word_colour(change)),
    ]


def word(change: Change) -> str:
    """Return "better" or "WORSE", with the share of the change."""
    share = f" by {abs(change.change / change.a):.0%}" if change.a else ""
    return ("better" if is_better(change) else "WORSE") + share


def is_better(change: Change) -> bool:
    """Return whether B is better. A higher rate is; of all other figures, the lower one."""
    return (change.change > 0) == (change.unit == "/s")


def word_colour(change: Change) -> str:
    """Return the colour that accompanies the word."""
    if not change.seen:
        return "dim"
    return "green" if is_better(change) else "red"


def writer(change: Change) -> Callable[..., str]:
    """Return a function that writes the values of a row, all with the same unit and decimals. It
    takes the sign of a positive value too."""
    unit, scale, decimals = change.unit, 1.0, int(bool(change.a % 1 or change.b % 1))
    if unit == "ms":
        name, scale, decimals = duration_unit(change.a, change.b)
        unit = f" {name}"

    def written(value: float, sign: str = "") -> str:
        text = f"{abs(value) / scale:.{decimals}f}{unit}"
        return ("-" if value < 0 else sign if value > 0 else "") + text

    return written
