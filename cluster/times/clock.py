"""The *steady clock* runs like the real time, and is never set. All entries use it."""

from __future__ import annotations

import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from conclave.cluster.host import boot_clock

STEP_S: Final = 0.01
"""A smaller difference between the two clocks is noise."""
READING_S_MAX: Final = 0.002
READINGS_MAX: Final = 10


@dataclass(slots=True)
class Clock:
    """The steady clock is the time since the boot, plus `base_s`."""

    boot_id: bytes = b""
    base_s: float = 0.0
    skew_s: float = 0.0
    """The wall clock minus the steady clock. It changes when the wall clock is set."""

    def take(self, boot_id: bytes, uptime_s: float, wall_s: float) -> float:
        """Take a reading of the system's clocks, and return the steady time."""
        if boot_id != self.boot_id:  # only the wall clock has run meanwhile
            self.boot_id, self.base_s = boot_id, wall_s - self.skew_s - uptime_s
        now_s = uptime_s + self.base_s
        if abs(wall_s - now_s - self.skew_s) > STEP_S:
            self.skew_s = round(wall_s - now_s, 3)
        return now_s

    def now_s(self, boot_id: bytes | None = None) -> float:
        """Read the clocks. A pause of the process between two of them would look like a step."""
        for _ in range(READINGS_MAX):
            uptime_s, wall_s = boot_clock.now_s(), time.time()
            if boot_clock.now_s() - uptime_s < READING_S_MAX:
                break
        return self.take(boot_id or self.boot_id, uptime_s, wall_s)


def boot_id() -> bytes:
    """Identifies this boot of the machine."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_bytes()[:36]
    except OSError:  # each run then counts as another boot
        return str(time.time_ns()).encode()
