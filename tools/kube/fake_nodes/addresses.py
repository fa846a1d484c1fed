"""Gives each pod an IP address of its own. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import cycle, takewhile

from conclave.tools.kube.fake_addresses import NODE_POOL, POOL


class Addresses:
    """The addresses of pods, by the pods' keys."""

    def __init__(self) -> None:
        self._of: dict[str, str] = {}
        self._used: set[str] = set()
        free = takewhile(lambda each: each not in NODE_POOL, POOL.hosts())
        self._next: Iterator[str] = map(str, cycle(free))

    def keep(self, pod: str, address: str) -> None:
        """Remember the address that a pod has."""
        self.release(pod)
        self._of[pod] = address
        self._used.add(address)

    def take(self, pod: str) -> str:
        """Return the address of a pod. A new pod gets a free one."""
        if pod not in self._of:
            self.keep(pod, next(each for each in self._next if each not in self._used))
        return self._of[pod]

    def release(self, pod: str) -> None:
        """Free the address of a pod that no longer exists."""
        self._used.discard(self._of.pop(pod, ""))
