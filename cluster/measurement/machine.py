"""Reads what the kernel knows about the members on this machine, and about their neighbours.

Sources: proc(5), and the kernel's scheduler/sched-stats.rst and scheduler/sched-bwc.rst.
"""

from __future__ import annotations

import os
import re
import socket
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

import psutil

from conclave.cluster.diagnosis.sample import BusyProcess, Process

CGROUPS: Final = "/sys/fs/cgroup"
THROTTLED: Final = re.compile(r"^throttled_(time|usec) (\d+)$", re.M)
"""Nanoseconds in cgroup v1, and microseconds in v2."""
TICK_MS: Final = 1e3 / os.sysconf("SC_CLK_TCK")
STORE_FILE: Final = re.compile(r"/[0-9a-f]{16}-[0-9a-f]{16}\.wal$|/\d+\.log$")
"""The log of an etcd, which --wal-dir can put anywhere, or of a LevelDB."""
ANY_ADDRESS: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 (only compared)
BUSY_PERCENT: Final = 20.0
BUSY_MAX: Final = 5


class Totals(NamedTuple):
    """The times of a process since its start, in milliseconds."""

    cpu: float
    queued: Mapping[str, float]
    """By thread."""
    throttled: Mapping[str, float]
    """By cgroup. The limit of any ancestor applies too."""


class Machine:
    """Each measurement covers the time since the previous one."""

    def __init__(self) -> None:
        self._totals: dict[int, Totals] = {}
        self._cpu_times = _cpu_times()
        self._stopped: set[int] = set()

    def glance(self) -> None:
        """Look for stopped members between two measurements. The kernel does not add up the time
        for which a signal has stopped a process."""
        self._stopped.update(pid for pid in self._totals if _stat(pid)[:1] == ["T"])

    def busy(self) -> float | None:
        """The fraction of the CPUs that was in use, or taken by the hypervisor."""
        (idle_before, before), (idle, total) = self._cpu_times, (now := _cpu_times())
        self._cpu_times = now
        return round(1 - (idle - idle_before) / (total - before), 2) if total > before else None

    def process(self, pid: int | None, store: Path | None) -> tuple[Process, float | None]:
        """The state of a member and of its disk, and its CPU time in milliseconds."""
        found, cpu_ms = Process(), None
        if store is not None:
            with suppress(OSError):
                disk = os.statvfs(store)
                found.disk_free_bytes = disk.f_bavail * disk.f_frsize
        if pid is not None and (stat := _stat(pid)):
            found.is_stopped = stat[0] == "T" or pid in self._stopped
            self._stopped.discard(pid)
            now = Totals((int(stat[11]) + int(stat[12])) * TICK_MS, _queued(pid), _throttled(pid))
            before, self._totals[pid] = self._totals.get(pid), now
            if before is not None:
                cpu_ms = max(0.0, now.cpu - before.cpu)
                found.queued_ms = _largest_growth(before.queued, now.queued)
                found.throttled_ms = _largest_growth(before.throttled, now.throttled)
        return found, cpu_ms

    def keep(self, pids: Collection[int | None]) -> None:
        """Forget all other processes."""
        self._totals = {pid: each for pid, each in self._totals.items() if pid in pids}


class Neighbours:
    """Finds the processes that use the CPUs from now on. Its methods block."""

    def __init__(self) -> None:
        self._began_s = time.monotonic()
        self._before = {pid: cpu_s for pid, _, cpu_s in _processes()}

    def busiest(self, others_than: Collection[int | None]) -> list[BusyProcess]:
        """Only their names, because a command line may have a secret."""
        seconds = time.monotonic() - self._began_s
        busy = [
            BusyProcess(pid=pid, name=name, cpu_percent=round(percent))
            for pid, name, cpu_s in _processes()
            if (percent := 100 * (cpu_s - self._before.get(pid, 0.0)) / seconds) >= BUSY_PERCENT
            and pid not in others_than
        ]
        return sorted(busy, key=lambda each: -each.cpu_percent)[:BUSY_MAX]


def find_members(addresses: Mapping[str, tuple[str, int]]) -> dict[str, tuple[int, Path]]:
    """The pid and the store of each external member that runs here, by its name. It blocks.

    A listener without a store, such as a tunnel, is not the member.
    """
    found = {}
    with suppress(psutil.Error, OSError):
        listeners = [e for e in psutil.net_connections("tcp") if e.status == psutil.CONN_LISTEN]
        for name, (host, port) in addresses.items():
            hosts = _own_addresses(host)
            for each in listeners if hosts else ():
                is_there = each.laddr and each.laddr[0] in hosts and each.laddr[1] == port
                if is_there and each.pid and (store := _store_of(each.pid)):
                    found[name] = each.pid, store
    return found


def _own_addresses(host: str) -> set[str]:
    """The addresses of the listeners that a host name leads to; empty if it is another machine."""
    with suppress(OSError, UnicodeError):
        addresses = {str(each[4][0]) for each in socket.getaddrinfo(host, None)}
        own = {each.address for device in psutil.net_if_addrs().values() for each in device}
        if any(each in own or ip_address(each).is_loopback for each in addresses):
            return addresses | ANY_ADDRESS
    return set()


def _store_of(pid: int) -> Path | None:
    with suppress(OSError):
        for descriptor in os.scandir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                if STORE_FILE.search(path := os.readlink(descriptor)):
                    return Path(f"/proc/{pid}/root{path}").parent
    return None


def _processes() -> Iterator[tuple[int, str, float]]:
    for pid in psutil.pids():
        head, _, rest = _read(f"/proc/{pid}/stat").rpartition(")")
        if stat := rest.split():
            name = "".join(c if c.isprintable() else "?" for c in head.partition("(")[2])
            yield pid, name, (int(stat[11]) + int(stat[12])) * TICK_MS / 1e3


def _stat(pid: int) -> list[str]:
    """The fields after its name."""
    return _read(f"/proc/{pid}/stat").rpartition(")")[2].split()


def _cpu_times() -> tuple[int, int]:
    """The idle ticks of all CPUs, and all their ticks."""
    ticks = [*map(int, _read("/proc/stat").partition("\n")[0].split()[1:9])]
    return sum(ticks[3:5]), sum(ticks)


def _queued(pid: int) -> dict[str, float]:
    found = {}
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            if fields := _read(f"/proc/{pid}/task/{thread}/schedstat").split():
                found[thread] = int(fields[1]) / 1e6
    return found


def _throttled(pid: int) -> dict[str, float]:
    found = {}
    for line in _read(f"/proc/{pid}/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers or "cpu" in controllers.split(","):
            for group in (PurePosixPath(path), *PurePosixPath(path).parents):
                file = f"{CGROUPS}/{controllers}{group}/cpu.stat"
                if time_ := THROTTLED.search(_read(file)):
                    found[file] = int(time_[2]) / (1e6 if time_[1] == "time" else 1e3)
    return found


def _largest_growth(before: Mapping[str, float], now: Mapping[str, float]) -> float:
    return round(max([0.0, *(now[key] - before[key] for key in now.keys() & before.keys())]), 1)


def _read(path: str) -> str:
    """The beginning of a file; "" = it is missing, for example because its process has exited."""
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read(4096).decode(errors="replace")
    except OSError:
        return ""
