"""Chooses the samples that explain an incident, and applies the rules to them.

An incident is judged again and again while it lasts. The supervisor keeps only the samples of the
last minute, so a long incident is judged in overlapping *windows*, and keeps the distinct causes of
all of them. Times are seconds since the epoch.

              began                                       ended
    incident    ├───────────────────────────────────────────┤
    windows  ├───────────────────┤
                           ├───────────────────┤
                                         ├───────────────────┤
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, TypeAlias

from msgspec.structs import replace

from conclave.cluster.diagnosis.finding import in_the_past
from conclave.cluster.diagnosis.incident import Loss, Period
from conclave.cluster.diagnosis.rules import diagnose
from conclave.cluster.diagnosis.sample import Measurements, Sample
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.model.hints import command

BEFORE_S: Final = 3.0
"""Samples count from this long before an incident, because its cause precedes it."""
AFTER_S: Final = 1.0
"""Samples count until this long after it, because a member reports a stall only at its end."""
SETTLE_S: Final = 7.0
"""The metrics of a real etcd arrive this late. So a sample may change for this long, and windows
overlap by as much."""
WINDOW_S: Final = 20.0
"""A window is closed at this length, well before its first samples are dropped."""
SHORT_RUNS: Final = (3, 2)
"""The numbers of consecutive samples in which a short stall is looked for, in this order."""
INNER_SAMPLES_MIN: Final = 3
"""So many samples must lie wholly inside an incident to be judged without the others."""
CAUSES_MAX: Final = 8
SAMPLES_MAX: Final = 15
"""These two limit the size of an incident's record."""
CauseKey: TypeAlias = tuple[str, str | None]
"""The kind of a cause and its member. Two causes with one key differ only in their details."""


class Hindsight:
    """The causes of one incident."""

    def __init__(self, period: Period) -> None:
        self.period = period
        """The incident. The timeline changes it while it lasts."""
        self.samples: list[Sample] = []
        """The first `SAMPLES_MAX` of the first window, for the record."""
        self._window_began = self._first_relevant(period.began)
        """The start of the open window. It only moves forward."""
        self._closed_causes: list[Cause] = []
        """Those of the closed windows, oldest first, one for each key."""
        self._open_causes: list[Cause] = []
        """Those of the open window, by the last `judge`. A key may occur twice."""

    @property
    def has_all_samples(self) -> bool:
        """Whether the first window is closed, so that `samples` no longer changes."""
        return self._window_began >= self.period.began

    def judge(self, recent: Measurements) -> None:
        """Judge the open window again. `recent` has at least its samples."""
        period, now = self.period, recent.samples[-1].at
        until = now if period.ended is None else period.ended
        samples = between(recent.samples, self._window_began, until + AFTER_S)
        window = replace(recent, samples=samples, is_past=period.ended is not None)
        if not self.has_all_samples:
            self.samples = samples[:SAMPLES_MAX]
        of_losses = self._judge_losses(recent, now)
        # An intended incident needs no cause, so a few odd samples in it are not searched for one.
        of_window = diagnose(window).causes if period.is_intended else causes_or_stalls(window)
        # The inner samples add no cause. They only give more precise numbers.
        precise = _by_key([*of_window, *self._inner_causes(window, until)])
        self._open_causes = _reworded([*of_losses, *of_window], precise)
        if period.ended is None and now - self._window_began > WINDOW_S:
            self._close_window(window, now)

    def _judge_losses(self, recent: Measurements, now: float) -> list[Cause]:
        """Give each recent loss of a leader its cause, from the samples around that moment alone.
        Returns all decided causes of those samples."""
        found = []
        for loss in self.period.losses:
            if not loss.is_intended and now - loss.at <= WINDOW_S:
                samples = between(recent.samples, self._first_relevant(loss.at), loss.at + AFTER_S)
                causes = decided(causes_or_stalls(replace(recent, samples=samples, is_past=True)))
                loss.cause = self._cause_of(loss, causes)
                found += causes
        return found

    def _cause_of(self, loss: Loss, causes: Sequence[Cause]) -> Cause | None:
        """A cause at the leader comes first. One at another member counts only if it is new, since
        the leader has outlasted those of the closed windows."""
        is_later = loss.at - self.period.began > BEFORE_S
        outlasted = _by_key(self._closed_causes if is_later else ())
        at_leader = (each for each in causes if each["node"] == loss.leader)
        new = (each for each in causes if _key(each) not in outlasted)
        return next(at_leader, None) or next(new, loss.cause)

    def _inner_causes(self, window: Measurements, until: float) -> list[Cause]:
        """The causes in the samples that lie wholly inside the incident. The calm seconds at both
        ends of a window weaken its numbers. `down` is left out, because the samples at both ends
        count for the length of an absence."""
        began = self.period.began
        samples = [e for e in window.samples if began <= e.at - e.seconds and e.at <= until]
        if len(samples) < INNER_SAMPLES_MIN:
            return []
        causes = diagnose(replace(window, samples=samples)).causes
        return [each for each in causes if each["cause"] != "down"]

    def _close_window(self, window: Measurements, now: float) -> None:
        """Keep its causes in the past tense. They are not judged again, and "it is down" would tell
        the user to start a member that is back."""
        past = _with_tense(diagnose(replace(window, is_past=True)).causes)
        closed = _reworded(_specific(self._open_causes), past)
        self._closed_causes = distinct([*self._closed_causes, *map(in_the_past, closed)])
        self._window_began = now - SETTLE_S

    def _first_relevant(self, at: float) -> float:
        """From when samples can explain a moment. Those of the previous incident cannot."""
        return max(at - BEFORE_S, self.period.calm_since + AFTER_S)

    def causes(self, cluster: str) -> list[Cause]:
        """The most likely first. An incident that was not intended has at least one."""
        period, candidates = self.period, self._candidates()
        # A cause of a closed window that still lasts is in the present tense again.
        present = (each for each in self._open_causes if not each.get("ended"))
        lasting = _by_key(present) if period.ended is None else {}
        causes = [
            each
            for each in _reworded(decided(candidates), lasting)
            # A member is expected not to run while it is added or removed.
            if each["cause"] != "down" or each["node"] not in period.changed_members
        ]
        if not period.is_intended:  # one cause must not hide another member that was silent
            explained = {each["node"] for each in decided(candidates)} | period.changed_members
            causes += [each for each in candidates if each["node"] not in explained]
        if causes or period.is_intended:
            return causes[:CAUSES_MAX]
        symptoms = [each for each in self._open_causes if each["cause"] == "undecided"]
        return symptoms[:1] or [undecided(period, cluster, is_recorded=True)]

    def _candidates(self) -> list[Cause]:
        """One cause for each key: those of the closed windows, those that have ended a leadership,
        then the others of the open window."""
        losses = self.period.losses
        of_losses = [loss.cause for loss in losses if loss.cause and not loss.is_intended]
        of_losses = _reworded(of_losses, _by_key(self._open_causes))
        return distinct([*self._closed_causes, *of_losses, *_specific(self._open_causes)])


def between(samples: Iterable[Sample], began: float, until: float) -> list[Sample]:
    """The samples that overlap a period."""
    return [each for each in samples if each.at > began and each.at - each.seconds <= until]


def causes_or_stalls(measured: Measurements) -> list[Cause]:
    """The causes in all samples. If none is decided, those in the first few consecutive samples
    that have one. The rules use means, so the calm seconds around a short stall hide it."""
    samples = measured.samples
    if decided(causes := diagnose(measured).causes):
        return causes
    for length in (each for each in SHORT_RUNS if each < len(samples)):
        for first in range(len(samples) - length + 1):
            run = replace(measured, samples=samples[first : first + length])
            if found := decided(diagnose(run).causes):
                return found
    return causes


def decided(causes: Iterable[Cause]) -> list[Cause]:
    """Without the symptoms for which no rule has found a cause."""
    return [each for each in causes if each["cause"] != "undecided"]


def distinct(causes: Iterable[Cause]) -> list[Cause]:
    """The first of each kind at each member."""
    found: dict[CauseKey, Cause] = {}
    for each in causes:
        found.setdefault(_key(each), each)
    return list(found.values())


def _key(cause: Cause) -> CauseKey:
    return cause["cause"], cause["node"]


def _by_key(causes: Iterable[Cause]) -> dict[CauseKey, Cause]:
    """The last cause of each key."""
    return {_key(each): each for each in causes}


def _reworded(causes: Iterable[Cause], versions: Mapping[CauseKey, Cause]) -> list[Cause]:
    """Replace the causes of which there is another version. None is added or moved."""
    return [versions.get(_key(each), each) for each in causes]


def _specific(causes: Iterable[Cause]) -> list[Cause]:
    """The decided causes, and the symptoms of single members, which no other cause explains."""
    return [each for each in causes if each["cause"] != "undecided" or each["node"]]


def _with_tense(causes: Iterable[Cause]) -> dict[CauseKey, Cause]:
    """The causes whose next step depends on whether they last."""
    return _by_key(
        each
        for each in causes
        if each["cause"] in ("down", "space") or each["details"].get("kind") == "connections"
    )


def undecided(period: Period, cluster: str, *, is_recorded: bool) -> Cause:
    """The cause of an incident that the measurements do not explain, or that has none."""
    text = (
        "The supervisor's measurements of that time show no cause."
        if is_recorded
        else "The supervisor has no measurements of that time, only its events."
    )
    leaders = list(dict.fromkeys(loss.leader for loss in period.losses if not loss.is_intended))
    logs = f"the log of {' and '.join(leaders[:3])}" if leaders else "the members' logs"
    diagnosis = command("diagnose").on(cluster)
    return {
        "cause": "undecided",
        "node": None,
        "summary": "the records do not show why",
        "text": f"{text} The health was: {period.reasons}." if period.reasons else text,
        "evidence": {} if period.ended is None else {"duration_ms": _duration_ms(period)},
        "details": {},
        "next": f"read {logs} of that time; if it happens again, run {diagnosis} while it lasts",
    }


def _duration_ms(period: Period) -> float:
    return round(((period.ended or period.began) - period.began) * 1e3)
