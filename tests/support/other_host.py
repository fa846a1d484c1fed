"""Another host, or a container's network, in a network namespace of its own on this machine.

    this machine ── veth ── OtherHost(kind="machine")      as on a local network
    this machine ── bridge ── veth ── OtherHost(kind="guest")    as with docker or podman

The addresses are from the range for tests of network devices (RFC 2544), so they meet no real host.
"""

from __future__ import annotations

import ctypes
import itertools
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ipaddress import ip_network
from types import TracebackType

import pytest

DEADLINE_S = 60
NUMBERS = itertools.count()
ONLY_ROOT = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("ip"), reason="only root makes networks, with iproute2"
)


@contextmanager
def own_network() -> Iterator[None]:
    """Move this thread, and the programs that it starts, into an empty network. All ports are free
    there, and bridges come and go unseen by other tests. Needs root."""
    libc, network = ctypes.CDLL(None, use_errno=True), 0x4000_0000  # CLONE_NEWNET
    with open("/proc/thread-self/ns/net") as former:
        if libc.unshare(network):
            pytest.skip("this machine allows no own network")
        try:
            _ip("link", "set", "lo", "up")
            yield
        finally:
            assert libc.setns(former.fileno(), network) == 0


class OtherHost:
    """Exists inside of its context."""

    def __init__(self, kind: str) -> None:
        number = os.getpid() % 3_000 * 10 + next(NUMBERS) % 10  # tests run in parallel
        self.name = f"cv{number}"
        network = ip_network("198.18.0.0/15").network_address + 4 * number
        self.gateway, self.address = str(network + 1), str(network + 2)
        self._kind = kind

    def __enter__(self) -> OtherHost:
        outer, inner = f"{self.name}a", f"{self.name}b"
        _ip("netns", "add", self.name)
        try:
            _ip("link", "add", outer, "type", "veth", "peer", "name", inner, "netns", self.name)
            near = outer
            if self._kind == "guest":
                near = self.name
                _ip("link", "add", near, "type", "bridge")
                _ip("link", "set", outer, "master", near)
                _ip("link", "set", near, "up")
            _ip("addr", "add", f"{self.gateway}/30", "dev", near)
            _ip("link", "set", outer, "up")
            _ip("-n", self.name, "addr", "add", f"{self.address}/30", "dev", inner)
            _ip("-n", self.name, "link", "set", inner, "up")
            _ip("-n", self.name, "link", "set", "lo", "up")
            _ip("-n", self.name, "route", "add", "default", "via", self.gateway)
        except BaseException:
            self._remove()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self._remove()

    def run(self, *command: str, check: bool = False) -> subprocess.CompletedProcess[str]:
        """Run a program on this host."""
        return subprocess.run(
            self.command(command), capture_output=True, text=True, timeout=DEADLINE_S, check=check
        )

    def command(self, command: Sequence[str]) -> list[str]:
        return ["ip", "netns", "exec", self.name, *command]

    def _remove(self) -> None:
        if self._kind == "guest":
            subprocess.run(["ip", "link", "delete", self.name], capture_output=True)
        subprocess.run(["ip", "netns", "delete", self.name], capture_output=True)


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True)
