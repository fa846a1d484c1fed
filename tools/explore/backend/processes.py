"""Measures what some processes and their descendants use: CPU time, ports and files."""

from __future__ import annotations

import os
from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import psutil


def cpu_seconds(pids: Iterable[int]) -> float:
    """Return their CPU time since their start."""
    total_s = 0.0
    # A parent gets the time of a child that has exited. So children are read first.
    for process in reversed(_with_descendants(pids)):
        with suppress(psutil.Error):
            total_s += sum(process.cpu_times()[:4])
    return total_s


class Threads:
    """The threads of some processes, and of the descendants that they have now."""

    def __init__(self, pids: Iterable[int]) -> None:
        self._directories = [f"/proc/{each.pid}/task" for each in _with_descendants(pids)]

    def are_running(self) -> bool:
        """Whether one computes, or waits for a CPU or a disk. CPU time would not show a wait."""
        for directory in self._directories:
            with suppress(OSError):  # it has exited
                if any(_is_running(f"{directory}/{each}/stat") for each in os.listdir(directory)):
                    return True
        return False


def _is_running(stat: str) -> bool:
    """The state follows the name in parentheses (proc_pid_stat(5))."""
    with open(stat, "rb", buffering=0) as file:
        return file.read(128).rpartition(b") ")[2].startswith((b"R", b"D"))


def held_outside(
    pids: Iterable[int], own_ports: Container[int], own_directories: Sequence[Path]
) -> Iterator[str]:
    """Yield their other ports and written files, such as `port 8080` and `the file /tmp/lock`."""
    listeners = [it for it in psutil.net_connections("tcp") if it.status == psutil.CONN_LISTEN]
    for process in _with_descendants(pids):
        for each in listeners:
            if each.pid == process.pid and each.laddr and each.laddr.port not in own_ports:
                yield f"port {each.laddr.port}"
        with suppress(psutil.Error):
            for file in process.open_files():
                is_own = any(map(Path(file.path).is_relative_to, own_directories))
                if file.mode != "r" and not is_own:
                    yield f"the file {file.path}"


def _with_descendants(pids: Iterable[int]) -> list[psutil.Process]:
    processes = list[psutil.Process]()
    for pid in pids:
        with suppress(psutil.Error):
            program = psutil.Process(pid)
            processes += (program, *program.children(recursive=True))
    return processes
