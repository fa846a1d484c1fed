"""Applies the rule of each cause.

One fault has many symptoms: a slow leader delays the reads of all members. So each rule gets the
findings of the earlier ones, and reports only what they do not explain. The rules with the most
direct evidence come first.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from conclave.cluster.diagnosis import (
    cpu,
    disk,
    down,
    gaps,
    load,
    network,
    reasons,
    space,
    undecided,
)
from conclave.cluster.diagnosis.advice import with_successor
from conclave.cluster.diagnosis.finding import Finding
from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.diagnosis.signals import Signals
from conclave.cluster.model.diagnosis import Cause, Gap

RULES: Final = (
    down.find,
    space.find,
    load.find,
    disk.find,
    cpu.find,
    network.find,
    undecided.find,
    reasons.find,
)


class Diagnosis(NamedTuple):
    causes: list[Cause]
    """The most likely first."""
    gaps: list[Gap]
    limits: list[str]
    """Both as in `gaps`. They apply to an observation, because the records have no probes."""


def diagnose(measured: Measurements) -> Diagnosis:
    if not measured.samples:
        return Diagnosis([], [], ["everything: there are no measurements"])
    seen = Signals(measured)
    findings: list[Finding] = []
    for rule in RULES:
        findings += list(rule(seen, findings))
    findings.sort(key=lambda each: -each.weight_ms)
    return Diagnosis(
        [each.document(is_past=measured.is_past) for each in with_successor(seen, findings)],
        list(gaps.gaps(seen, findings)),
        list(gaps.limits(seen, findings)),
    )
