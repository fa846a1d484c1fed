"""Compares diagnoses with the faults that were really there."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

from tests.sequences.blind.clients import Feeling
from tests.sequences.blind.plan import ENGINES, GROUPS, METHODS, Case

SCORED = ("right", "half", "undecided", "wrong")
"""`half`: the first cause is one of a pair, but the other is missing."""
APART = ("not felt", "left out", "error")
RIGHT_MIN = 0.9
WRONG_MAX = 2


class Expected(Struct, frozen=True):
    cause: str
    node: str
    peer: str = ""
    """The other end, if the fault is on one link."""

    def matches(self, found: Mapping[str, Any]) -> bool:
        if found["cause"] != self.cause:
            return False
        if self.cause == "space" or found["node"] == self.node:
            return True
        ends = set(re.findall(r"\w+", str(found["details"].get("link", ""))))
        return found["node"] == self.peer and ends == {self.node, self.peer}


class Result(Struct):
    case: Case
    expected: list[Expected] = []
    feeling: Feeling | None = None
    diagnosis: dict[str, Any] = {}
    apart: str = ""
    """One of `APART`; "" = the case is scored."""
    reason: str = ""
    seconds: float = 0.0

    @property
    def causes(self) -> list[dict[str, Any]]:
        return self.diagnosis.get("causes", [])

    @property
    def verdict(self) -> str:
        if self.apart:
            return self.apart
        if not self.expected:
            return "wrong" if self.causes else "right"
        if not self.causes or self.causes[0]["cause"] == "undecided":
            return "undecided"
        if not any(each.matches(self.causes[0]) for each in self.expected):
            return "wrong"
        is_whole = all(any(map(each.matches, self.causes)) for each in self.expected)
        return "right" if is_whole else "half"

    @property
    def has_extra(self) -> bool:
        """Whether a cause after the first one was not there."""
        return not self.apart and any(
            not any(each.matches(found) for each in self.expected) for found in self.causes[1:]
        )

    def __str__(self) -> str:
        expected = " + ".join(f"{each.cause} {each.node}" for each in self.expected)
        found = " + ".join(f"{each['cause']} {each['node'] or '-'}" for each in self.causes)
        outcome = f"expected {expected or 'none'}, found {found or 'none'}"
        parts = [str(self.case), *[outcome] * bool(self.diagnosis), *filter(None, [self.reason])]
        head = f"{self.case.group:<7} {self.case.seed:<4} {self.verdict:<9} {self.seconds:4.1f} s"
        return f"{head}  {': '.join(parts)}"


def table(results: Sequence[Result]) -> str:
    """The counts by group, and within a group by cause and by engine."""
    columns = (*SCORED, "extra", *APART)
    lines = [" " * 12 + "".join(f"{column:>10}" for column in columns)]
    for group in GROUPS:
        chosen = [result for result in results if result.case.group == group]
        rows = {group: chosen}
        for cause in METHODS:
            rows[f"  {cause}"] = [r for r in chosen if cause in (f.cause for f in r.case.faults)]
        for engine in ENGINES:
            rows[f"  {engine}"] = [result for result in chosen if result.case.engine == engine]
        for title, row in rows.items():
            counts = Counter(result.verdict for result in row)
            counts["extra"] = sum(result.has_extra for result in row)
            if row:
                lines.append(f"{title:<12}" + "".join(f"{counts[each]:>10}" for each in columns))
    needs = Counter(result.reason for result in results if result.apart == "left out")
    lines += [f"left out {count} times: {reason}" for reason, count in needs.items()]
    return "\n".join(lines)


def missed_limits(results: Sequence[Result]) -> list[str]:
    """Pairs and past incidents have no limit."""
    single, healthy = (
        Counter(r.verdict for r in results if r.case.group == group and not r.apart)
        for group in ("single", "healthy")
    )
    wrong_max = WRONG_MAX * max(1, single.total() // GROUPS["single"])
    errors = sum(result.apart == "error" for result in results)
    limits = {
        f"single faults: {single['right']} of {single.total()} are right, "
        f"less than {RIGHT_MIN:.0%}": single["right"] < RIGHT_MIN * single.total(),
        f"single faults: {single['wrong']} are wrong, more than {wrong_max}": single["wrong"]
        > wrong_max,
        f"healthy clusters: {healthy['wrong']} got a cause": healthy["wrong"] > 0,
        f"cases that ended with an error: {errors}": errors > 0,
    }
    return [text for text, is_missed in limits.items() if is_missed]
