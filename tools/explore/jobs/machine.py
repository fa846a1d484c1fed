"""Measures the CPUs and the memory that a search can use, within the limits of its cgroups.

The kernel documents the files in filesystems/proc, scheduler/sched-bwc, admin-guide/cgroup-v2 and
admin-guide/cgroup-v1/memory. A missing file means no limit and no load.
"""

from __future__ import annotations

import os
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from conclave.tools.explore.model.clock import Clock

SAMPLES_MAX: Final = 6_000
"""Ten minutes, at ten samples a second."""
TICKS_PER_S: Final = os.sysconf("SC_CLK_TCK")
MEMORY_FILES: Final = (
    ("memory.max", "memory.current", ""),
    ("memory.high", "memory.current", ""),
    ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
)
"""A limit, the usage, and the prefix of the keys in memory.stat that include descendants."""


class _Counters(NamedTuple):
    """Cumulative times. `busy_s` is by CPU number, and the others belong to the quota's cgroup."""

    at_s: float
    busy_s: dict[int, float]
    used_s: float
    throttled_s: float


class _Sample(NamedTuple):
    span_s: float
    load: float
    busy_cpus: float


class Machine:
    """One thread calls `sample`. Any thread may call the other methods."""

    def __init__(
        self,
        root: Path = Path("/"),
        affinity: Collection[int] | None = None,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._proc = root / "proc"
        self._clock = clock or Clock().now_s
        self._affinity = frozenset(affinity or os.sched_getaffinity(0))
        self._memory_groups = list(_cgroups(root, "memory").values())
        self.cpus = float(len(self._affinity))
        """Usable CPUs: the lower of the affinity mask and the tightest quota."""
        self._quota_groups: tuple[Path, Path] | None = None
        accounts = _cgroups(root, "cpuacct")
        for name, group in _cgroups(root, "cpu").items():
            quota = _quota(group)
            if quota and quota <= self.cpus:
                self.cpus = quota
                self._quota_groups = group, accounts.get(name, group)
        self._lock = threading.Lock()
        self._samples: deque[_Sample] = deque(maxlen=SAMPLES_MAX)
        self._counters = self._read_counters()

    def sample(self) -> None:
        """Record the time since the previous sample."""
        old, new = self._counters, self._read_counters()
        span_s = new.at_s - old.at_s
        if span_s < 1 / TICKS_PER_S:
            return
        self._counters = new
        usage = {
            cpu: max(0, busy_s - old.busy_s.get(cpu, busy_s)) / span_s
            for cpu, busy_s in new.busy_s.items()
        }
        own = [it for cpu, it in usage.items() if cpu in self._affinity]
        others = [it for cpu, it in usage.items() if cpu not in self._affinity]
        load = _own_tasks(self._runnable_tasks(), own, others) / len(self._affinity)
        used = max(0, new.used_s - old.used_s) / span_s
        throttled = max(0, new.throttled_s - old.throttled_s) / span_s
        # Throttled time counts once for each CPU, however many tasks are queued on it.
        quota_load = (used + throttled) * max(1, load) / self.cpus
        idle = len(self._affinity) - sum(own)
        sample = _Sample(span_s, max(load, quota_load), max(used, self.cpus - idle))
        with self._lock:
            self._samples.append(sample)

    def load(self, last_s: float) -> float:
        """Return the mean number of runnable tasks per usable CPU, without the sampler.

        0 is idle or no samples, and 1 is saturated. At 3, a computation takes three times as long.
        """
        return self._mean(last_s, lambda it: it.load)

    def busy_cpus(self, last_s: float) -> float:
        """Return the mean number of usable CPUs that were in use, by any process."""
        return min(self.cpus, self._mean(last_s, lambda it: it.busy_cpus))

    def free_bytes(self) -> int:
        """Return the memory that is available now, including the reclaimable file cache."""
        free_kib = _table(self._proc / "meminfo").get("MemAvailable:")
        unused = os.sysconf("SC_AVPHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        free = [unused if free_kib is None else free_kib * 1024]
        for group in self._memory_groups:
            free += _headroom(group)
        return min(free)

    def _mean(self, last_s: float, value: Callable[[_Sample], float]) -> float:
        """The window ends at the latest sample, so that a starved sampler does not report idle."""
        total = covered_s = 0.0
        with self._lock:
            for sample in reversed(self._samples):
                span_s = min(sample.span_s, last_s - covered_s)
                if span_s <= 0:
                    break
                total += value(sample) * span_s
                covered_s += span_s
        return total / covered_s if covered_s else 0.0

    def _runnable_tasks(self) -> int:
        fields = _read(self._proc / "loadavg").replace("/", " ").split()
        return max(0, int(fields[3]) - 1) if fields else 0

    def _read_counters(self) -> _Counters:
        used_s = throttled_s = 0.0
        if self._quota_groups is not None:
            group, account = self._quota_groups
            stat = _table(group / "cpu.stat")
            if "usage_usec" in stat:
                used_s = stat["usage_usec"] / 1e6
                throttled_s = stat.get("throttled_usec", 0) / 1e6
            else:
                used_s = _number(account / "cpuacct.usage") / 1e9
                throttled_s = stat.get("throttled_time", 0) / 1e9
        return _Counters(self._clock(), dict(_busy_times(self._proc)), used_s, throttled_s)


def _own_tasks(runnable: int, own: list[float], others: list[float]) -> float:
    """Estimate how many of the host's runnable tasks are on the CPUs of the affinity mask.

    `own` and `others` hold the usage of each CPU. Tasks wait where all CPUs are busy.
    """
    if not others:
        return runnable
    waiting = max(0, runnable - sum(own) - sum(others))
    return sum(own) + waiting * _saturation(own) / (len(own) + _saturation(others) or 1)


def _saturation(usage: list[float]) -> float:
    return len(usage) * min([1, *usage])


def _busy_times(proc: Path) -> Iterator[tuple[int, float]]:
    for line in _read(proc / "stat").splitlines():
        if line.startswith("cpu") and line[3:4].isdigit():
            name, *ticks = line.split()
            busy = ticks[:3] + ticks[5:8]  # without idle and iowait; user time includes guest time
            yield int(name[3:]), sum(map(int, busy)) / TICKS_PER_S


def _cgroups(root: Path, controller: str) -> dict[Path, Path]:
    """Return the directories of this process's cgroup and its visible ancestors, by cgroup path."""
    paths: dict[str, Path] = {}
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        paths |= dict.fromkeys(controllers.split(","), Path(path))
    is_v1 = controller in paths
    own = paths.get(controller if is_v1 else "", Path("/"))
    groups = {}
    for line in _read(root / "proc/self/mountinfo").splitlines():
        _, _, _, top, mount_point, *_, kind, _, options = line.split(" ")
        has_controller = kind == "cgroup" and controller in options.split(",")
        if (is_v1 and has_controller) or (not is_v1 and kind == "cgroup2"):
            for name in (own, *own.parents):
                if name.is_relative_to(top):
                    groups[name] = root / mount_point.lstrip("/") / name.relative_to(top)
    return groups


def _quota(group: Path) -> float | None:
    """Return the quota in CPUs, if the cgroup has one."""
    files = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
    match " ".join(_read(group / name) for name in files).split():
        case [quota, period] if quota.isdigit():
            return int(quota) / int(period)
    return None


def _headroom(group: Path) -> Iterator[int]:
    """Yield the bytes that are left below each memory limit of a cgroup."""
    for limit_file, usage_file, prefix in MEMORY_FILES:
        if limit := _number(group / limit_file):
            stat = _table(group / "memory.stat")
            # The totals `file` and `cache` include tmpfs, which is not reclaimable.
            cache = stat.get(f"{prefix}active_file", 0) + stat.get(f"{prefix}inactive_file", 0)
            limit = stat.get("hierarchical_memory_limit", limit)  # includes hidden ancestors
            yield max(0, limit - _number(group / usage_file) + cache)


def _table(path: Path) -> dict[str, int]:
    rows = (line.split() for line in _read(path).splitlines())
    return {row[0]: int(row[1]) for row in rows if row[1:] and row[1].isdigit()}


def _number(path: Path) -> int:
    text = _read(path).strip()
    return int(text) if text.isdigit() else 0


def _read(path: Path) -> str:
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:
        return ""
