"""CPU and memory measurements, on directories that imitate /proc and /sys/fs/cgroup."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from conclave.tools.explore.jobs.machine import SAMPLES_MAX, TICKS_PER_S, Machine

V2 = {
    "proc/self/cgroup": "0::/pod/app",
    "proc/self/mountinfo": "1 0 0:1 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw",
}
V1 = {
    "proc/self/cgroup": "2:memory:/pod/app\n1:cpu,cpuacct:/pod/app\n0::/",
    "proc/self/mountinfo": "1 0 0:1 /pod /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu,cpuacct\n"
    "2 0 0:2 /pod /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
    "3 0 0:3 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw",
}
V1_QUOTA = V1 | {"cpu/cpu.cfs_quota_us": "200000", "cpu/cpu.cfs_period_us": "100000"}
V2_QUOTA = V2 | {"pod/cpu.max": "200000 100000", "pod/app/cpu.max": "400000 100000"}


class Host:
    """A host with eight CPUs. File names outside proc/ are relative to /sys/fs/cgroup."""

    def __init__(self, root: Path, files: Mapping[str, str], usable: int = 8) -> None:
        self.root, self.now_s, self.ticks = root, 0.0, [0] * 8
        self.write(files)
        self.machine = Machine(root, range(usable), lambda: self.now_s)

    def write(self, files: Mapping[str, str]) -> None:
        stat = "\n".join(f"cpu{cpu} {it} 0 0 9 9 0 0 0 {it} 0" for cpu, it in enumerate(self.ticks))
        for name, text in {**files, "proc/stat": f"cpu  1 2 3 4\n{stat}"}.items():
            path = self.root / (name if name.startswith("proc/") else f"sys/fs/cgroup/{name}")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{text}\n")

    def run(self, tasks: int, busy: Sequence[int], seconds: int = 1) -> tuple[float, float]:
        self.now_s += seconds
        for cpu in busy:
            self.ticks[cpu] += seconds * TICKS_PER_S
        self.write({"proc/loadavg": f"0.00 0.00 0.00 {tasks + 1}/200 77"})
        self.machine.sample()
        return self.machine.load(seconds), self.machine.busy_cpus(seconds)


@pytest.mark.parametrize(
    ("files", "cpus"),
    [
        (V1_QUOTA, 2),
        (V2_QUOTA, 2),
        (V1_QUOTA | {"cpu/cpu.cfs_quota_us": "-1"}, 8),
        (V2 | {"pod/cpu.max": "max 100000"}, 8),
        (V2 | {"pod/cpu.max": "900000 100000"}, 8),
        (V2_QUOTA | {"pod/app/cpu.max": "25000 50000"}, 0.5),
    ],
)
def test_cpus_follow_the_tightest_limit(tmp_path: Path, files: dict[str, str], cpus: float) -> None:
    assert Host(tmp_path, files).machine.cpus == cpus


@pytest.mark.parametrize(
    ("usable", "tasks", "busy", "expected"),
    [
        (8, 0, range(0), (0, 0)),
        (8, 4, range(4), (0.5, 4)),
        (8, 24, range(8), (3, 8)),
        (2, 40, range(2, 8), (0, 0)),
        (2, 9, range(5), (3, 2)),
        (2, 24, range(8), (3, 2)),
    ],
)
def test_load_counts_tasks_on_usable_cpus(
    tmp_path: Path, usable: int, tasks: int, busy: range, expected: tuple[float, float]
) -> None:
    assert Host(tmp_path, {}, usable).run(tasks, busy) == expected


@pytest.mark.parametrize("files", [V1_QUOTA, V2_QUOTA])
def test_throttling_counts_as_load(tmp_path: Path, files: dict[str, str]) -> None:
    host = Host(tmp_path, files)
    host.write({"pod/cpu.stat": "usage_usec 2000000\nthrottled_usec 4000000"})
    host.write({"cpu/cpuacct.usage": "2000000000", "cpu/cpu.stat": "throttled_time 4000000000"})
    assert host.run(6, range(2)) == (3, 2)


def test_other_containers_use_the_quota_only_on_a_full_host(tmp_path: Path) -> None:
    host = Host(tmp_path, V2_QUOTA)
    assert host.run(4, range(4)) == (0.5, 0)
    assert host.run(16, range(8)) == (2, 2)


def test_samples_are_weighted_by_their_duration(tmp_path: Path) -> None:
    host = Host(tmp_path, {})
    host.run(32, range(8), seconds=3)
    host.run(0, [])
    assert [host.machine.load(it) for it in (1, 2, 60)] == [0, 2, 3]


def test_old_samples_are_dropped(tmp_path: Path) -> None:
    host = Host(tmp_path, {})
    host.run(8, range(8))
    for _ in range(SAMPLES_MAX):
        host.now_s += 1
        host.machine.sample()
    assert host.machine.busy_cpus(host.now_s) == 0


@pytest.mark.parametrize(
    ("files", "free"),
    [
        (V2 | {"pod/memory.max": "max"}, 4096),
        (V2 | {"pod/memory.max": "1000", "pod/app/memory.max": "2000"}, 400),
        (V2 | {"pod/memory.max": "1000", "pod/memory.high": "500"}, 0),
        (V1 | {"memory/memory.limit_in_bytes": "1000"}, 400),
        (V1 | {"memory/memory.limit_in_bytes": "9223372036854771712"}, 4096),
    ],
)
def test_free_memory_includes_the_cache(tmp_path: Path, files: dict[str, str], free: int) -> None:
    usage = {
        "proc/meminfo": "MemFree: 1 kB\nMemAvailable: 4 kB",
        "pod/memory.current": "900",
        "pod/memory.stat": "file 700\nactive_file 100\ninactive_file 200",
        "memory/memory.usage_in_bytes": "900",
        "memory/memory.stat": "active_file 1\ntotal_active_file 100\ntotal_inactive_file 200",
    }
    assert Host(tmp_path, files | usage).machine.free_bytes() == free


def test_missing_files_mean_an_idle_machine(tmp_path: Path) -> None:
    machine = Machine(tmp_path, {0, 1}, iter([0.0, 1.0]).__next__)
    assert machine.load(1) == 0
    machine.sample()
    assert (machine.cpus, machine.load(1), machine.busy_cpus(1)) == (2, 0, 0)
    assert machine.free_bytes() > 0
