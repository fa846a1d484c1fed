"""Applies the rule of each cause."""

from __future__ import annotations

from typing import NamedTuple

from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.model.diagnosis import Cause


class Diagnosis(NamedTuple):
    causes: list[Cause]
    """The most likely first."""
    not_seen: list[str]


def diagnose(measured: Measurements) -> Diagnosis:
    return Diagnosis([], [])
