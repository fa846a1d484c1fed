"""Chooses the samples that explain an incident, and applies the rules to them.

A long incident is judged in *stretches*, because only the recent samples are kept. It keeps the
distinct causes of all its stretches.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from conclave.cluster.diagnosis.incident import Loss, Period
from conclave.cluster.diagnosis.rules import diagnose
from conclave.cluster.diagnosis.sample import Measurements, Sample
from conclave.cluster.model.diagnosis import Cause

BEFORE_S: Final = 3.0
"""A cause precedes its incident."""
AFTER_S: Final = 1.0
"""A member reports a stall only after it."""
SETTLE_S: Final = 7.0
"""The metrics of a real etcd arrive this late."""
STRETCH_S: Final = 20.0
NARROW_SAMPLES: Final = (3, 2)
CORE_MIN: Final = 3
CAUSES_MAX: Final = 8
SAMPLES_MAX: Final = 15


class Hindsight:
    """The causes of one incident."""

    def __init__(self, period: Period) -> None:
        self.period = period
        self.samples: list[Sample] = []
        """Those around its beginning."""
        self._from = self._before(period.began)
        self._earlier: list[Cause] = []
        """The causes of the stretches that are over."""
        self._present: list[Cause] = []

    @property
    def has_all_samples(self) -> bool:
        """Whether the first stretch is over."""
        return self._from >= self.period.began

    def judge(self, recent: Measurements) -> None:
        """Judge the present stretch again. `recent` has at least its samples."""
        period, now = self.period, recent.samples[-1].at
        until = now if period.ended is None else period.ended
        stretch = between(recent.samples, self._from, until + AFTER_S)
        if not self.has_all_samples:
            self.samples = stretch[:SAMPLES_MAX]
        found = []
        for loss in period.losses:
            if not loss.is_intended and now - loss.at <= STRETCH_S:
                around = between(recent.samples, self._before(loss.at), loss.at + AFTER_S)
                causes = decided(sharpest(replace(recent, samples=around, is_past=True)))
                loss.cause = self._cause_of(loss, causes)
                found += causes
        measured = replace(recent, samples=stretch, is_past=period.ended is not None)
        whole = diagnose(measured).causes if period.is_intended else sharpest(measured)
        # The calm seconds at both ends weaken the numbers.
        core = [e for e in stretch if period.began <= e.at - e.seconds and e.at <= until]
        exact = diagnose(replace(measured, samples=core)).causes if len(core) >= CORE_MIN else []
        best = {identity(e): e for e in (*whole, *(e for e in exact if e["cause"] != "down"))}
        self._present = [best.get(identity(each), each) for each in (*found, *whole)]
        if period.ended is None and now - self._from > STRETCH_S:
            past = _with_tense(diagnose(replace(measured, is_past=True)).causes)
            over = (past.get(identity(each), each) for each in _specific(self._present))
            self._earlier = distinct([*self._earlier, *over])
            self._from = now - SETTLE_S

    def _before(self, at: float) -> float:
        """From when samples can explain a moment. Those of the previous incident cannot."""
        return max(at - BEFORE_S, self.period.calm_since + AFTER_S)

    def _cause_of(self, loss: Loss, causes: Sequence[Cause]) -> Cause | None:
        """A cause at the leader, or else one that is not much older than the loss."""
        old = [*map(identity, self._earlier)] if loss.at - self.period.began > BEFORE_S else []
        own = (each for each in causes if each["node"] == loss.leader)
        new = (each for each in causes if identity(each) not in old)
        return next(own, None) or next(new, loss.cause)

    def causes(self, cluster: str) -> list[Cause]:
        """The most likely first. An incident that was not intended has at least one."""
        period = self.period
        of_losses = [loss.cause for loss in period.losses if loss.cause and not loss.is_intended]
        present = {identity(each): each for each in self._present}
        first = [present.get(identity(each), each) for each in of_losses]
        lasting = _with_tense(self._present) if period.ended is None else {}
        found = distinct([*self._earlier, *first, *_specific(self._present)])
        causes = [
            lasting.get(identity(each), each)
            for each in decided(found)
            if each["cause"] != "down" or each["node"] not in period.changed_members
        ]
        if not period.is_intended:
            explained = {each["node"] for each in decided(found)} | period.changed_members
            causes += [each for each in found if each["node"] not in explained]
        if causes or period.is_intended:
            return causes[:CAUSES_MAX]
        doubts = [each for each in self._present if each["cause"] == "undecided"]
        return doubts[:1] or [undecided(period, cluster, is_recorded=True)]


def between(samples: Iterable[Sample], began: float, ended: float) -> list[Sample]:
    """The samples that overlap a period."""
    return [each for each in samples if each.at > began and each.at - each.seconds <= ended]


def sharpest(measured: Measurements) -> list[Cause]:
    """The causes in all samples. If none is decided, those in a few consecutive samples, because
    the calm seconds around a short stall hide it."""
    samples = measured.samples
    causes = diagnose(measured).causes
    for width in () if decided(causes) else NARROW_SAMPLES:
        for first in range(len(samples) - width + 1 if len(samples) > width else 0):
            narrow = replace(measured, samples=samples[first : first + width])
            if found := decided(diagnose(narrow).causes):
                return found
    return causes


def decided(causes: Iterable[Cause]) -> list[Cause]:
    return [each for each in causes if each["cause"] != "undecided"]


def identity(cause: Cause) -> tuple[str, str | None]:
    return cause["cause"], cause["node"]


def _specific(causes: Iterable[Cause]) -> list[Cause]:
    """The decided causes, and the symptoms of single members, which no other cause explains."""
    return [each for each in causes if each["cause"] != "undecided" or each["node"]]


def _with_tense(causes: Iterable[Cause]) -> dict[tuple[str, str | None], Cause]:
    """The causes whose text and next step depend on whether they last."""
    return {
        identity(each): each
        for each in causes
        if each["cause"] in ("down", "space") or each["details"].get("kind") == "connections"
    }


def distinct(causes: Iterable[Cause]) -> list[Cause]:
    """The first of each kind at each member."""
    found: dict[tuple[str, str | None], Cause] = {}
    for each in causes:
        found.setdefault(identity(each), each)
    return list(found.values())


def undecided(period: Period, cluster: str, *, is_recorded: bool) -> Cause:
    """The cause of an incident that the measurements do not explain, or that has none."""
    text = (
        "The supervisor's measurements of that time show no cause."
        if is_recorded
        else "The supervisor has no measurements of that time, only its events."
    )
    leaders = list(dict.fromkeys(loss.leader for loss in period.losses if not loss.is_intended))
    logs = f"the log of {' and '.join(leaders[:3])}" if leaders else "the members' logs"
    command = f"conclave diagnose -c {cluster}"
    return {
        "cause": "undecided",
        "node": None,
        "summary": "the records do not show why",
        "text": f"{text} The health was: {period.reasons}." if period.reasons else text,
        "evidence": {} if period.ended is None else {"duration_ms": _duration_ms(period)},
        "details": {},
        "next": f"read {logs} of that time; if it happens again, run {command} while it lasts",
    }


def _duration_ms(period: Period) -> float:
    return round(((period.ended or period.began) - period.began) * 1e3)
