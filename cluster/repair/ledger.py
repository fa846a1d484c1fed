"""The pause and the recent attempts of `--auto-repair`.

They are kept in `repairs.json`, so that a supervisor that is restarted again and again neither ends
a pause nor resets its attempts. Times are seconds since 1970.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import write_json
from conclave.cluster.repair.plan.choice import Step

PERIOD_S: Final = 3_600.0
ATTEMPTS_MAX: Final = {"start": 5}
"""Of one step within `PERIOD_S`."""
USUAL_ATTEMPTS_MAX: Final = 3
RETRY_S: Final = 300.0
"""A step that has failed up to its limit is tried once after each such pause, because not every
cause can be observed."""
EARLY_RETRY_S: Final = 10.0
"""The least pause, if its circumstances have improved."""
ALL_ATTEMPTS_MAX: Final = 20
"""Of one step within `PERIOD_S`, with all retries."""


class Ledger(msgspec.Struct, kw_only=True):
    paused: bool = False
    paused_until: float | None = None
    attempts: dict[str, list[float]] = {}
    """By the ID of the step."""
    errors: dict[str, str] = {}
    """That of each step's last attempt, if it has failed."""
    abandoned: list[str] = []
    """The steps at their limit. They stay until their problem is gone, or a person resumes."""
    recovered: dict[str, float] = {}
    """When a retry of each step has succeeded. Its earlier attempts had a cause that is gone."""

    @classmethod
    def read(cls, path: Path) -> Ledger:
        """A file that cannot be read may have had a pause, so it counts as one."""
        try:
            return msgspec.json.decode(read_own(path), type=cls)
        except FileNotFoundError:
            return cls()
        except (OSError, msgspec.MsgspecError):
            return cls(paused=True)

    def write(self, path: Path) -> None:
        """Raises `OSError`."""
        write_json(path, msgspec.to_builtins(self))

    def keep(self, path: Path) -> None:
        """A full disk must not stop the repairs. The limits then hold for this supervisor."""
        with suppress(OSError):
            self.write(path)

    def is_paused(self, now_s: float) -> bool:
        if not self.paused:
            return False
        return self.paused_until is None or now_s < self.paused_until

    def count(self, step: Step, now_s: float) -> int:
        """The attempts that count toward the step's limit: those since its last recovery."""
        since_s = self.recovered.get(step.id, -inf)
        return len([each for each in self._recent(step.id, now_s) if each >= since_s])

    def _recent(self, step_id: str, now_s: float) -> list[float]:
        return [each for each in self.attempts.get(step_id, ()) if now_s - each < PERIOD_S]

    def is_at_limit(self, step: Step, now_s: float) -> bool:
        # The passing of time alone does not give an abandoned step all of its attempts again.
        if step.id in self.abandoned:
            return True
        # Each recovery resets the count, so an intermittent cause needs its own limit.
        if len(self._recent(step.id, now_s)) >= ALL_ATTEMPTS_MAX:
            return True
        return self.count(step, now_s) >= ATTEMPTS_MAX.get(step.action, USUAL_ATTEMPTS_MAX)

    def may_retry(self, step: Step, now_s: float, *, has_improved: bool) -> bool:
        """Whether a step at its limit gets one more attempt."""
        recent = self._recent(step.id, now_s)
        if len(recent) >= ALL_ATTEMPTS_MAX:
            return False
        waited_s = now_s - max(recent, default=-inf)
        # The cause of its failure may be gone.
        if has_improved:
            return waited_s >= EARLY_RETRY_S
        # Not every cause of a failure can be observed.
        if step.id in self.errors:
            return waited_s >= RETRY_S
        # The step succeeds, and the problem returns. Another attempt would end in the same way.
        return False

    def note_recovery(self, step: Step) -> None:
        """The last attempt was a retry, and has succeeded."""
        self.recovered[step.id] = max(self.attempts.get(step.id, ()), default=0.0)
        self.abandoned = [each for each in self.abandoned if each != step.id]

    def note_attempt(self, step: Step, now_s: float) -> None:
        self.attempts.setdefault(step.id, []).append(now_s)
        self.errors.pop(step.id, None)  # this attempt has not failed yet
        self._prune(now_s)

    def _prune(self, now_s: float) -> None:
        """Drop what no limit needs any more, so that the file stays small."""
        recent = {step_id: self._recent(step_id, now_s) for step_id in self.attempts}
        self.attempts = {step_id: times for step_id, times in recent.items() if times}
        for step_id in list(self.errors):
            # The alert of an abandoned step shows its error for as long as the problem lasts.
            if step_id not in self.attempts and step_id not in self.abandoned:
                del self.errors[step_id]
        for step_id in list(self.recovered):
            if step_id not in self.attempts:
                del self.recovered[step_id]

    def forget(self, step_id: str) -> None:
        """Allow a step that was abandoned all of its attempts again."""
        self.abandoned.remove(step_id)
        self.attempts.pop(step_id, None)
        self.errors.pop(step_id, None)
