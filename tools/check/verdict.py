"""The result of a check, with the violations that it found."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct


class Result(StrEnum):
    """`UNKNOWN` is no pass: the check reached its limits without a decision."""

    OK = "ok"
    VIOLATED = "violated"
    UNKNOWN = "unknown"


class Finding(Struct, frozen=True):
    """One violated rule.

    `text` names the facts that contradict each other. `operations` has the IDs of the operations
    that are involved.
    """

    rule: str
    text: str
    operations: tuple[int, ...] = ()


class Verdict(Struct, frozen=True):
    """The result of one check. It has findings if and only if it is `VIOLATED`.

    If the result is `UNKNOWN`, `note` says why.
    """

    check: str
    result: Result
    findings: tuple[Finding, ...] = ()
    note: str = ""


def judge(check: str, findings: Iterable[Finding], undecided: str = "") -> Verdict:
    """Return the verdict. Findings take precedence over an undecided part."""
    violations = tuple(findings)
    if violations:
        return Verdict(check, Result.VIOLATED, violations)
    if undecided:
        return Verdict(check, Result.UNKNOWN, note=undecided)
    return Verdict(check, Result.OK)


def describe_verdict(verdict: Verdict) -> str:
    """Return the verdict as text: one line, and one more for each finding."""
    head = f"{verdict.check}: {verdict.result}"
    if verdict.note:
        head += f" ({verdict.note})"
    return "\n".join([head, *(f"  {finding.rule}: {finding.text}" for finding in verdict.findings)])
