"""Runs a real etcd cluster on loopback, for comparisons and tests.

Ports are chosen at the first start, and kept for restarts. The caller owns the data directory.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Sequence
from itertools import cycle, islice
from pathlib import Path
from typing import Final, Self

from conclave.cluster.engine.binary import Etcd, find_etcd
from conclave.cluster.model.errors import StartFailed
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.bench.errors import BenchFailed
from tests.support.certificates import ServerCertificates

_START_SECONDS_MAX: Final = 60.0
_PORTS: Final = range(61_000, 65_536)
"""Above the range that Linux uses for outgoing connections, which could take the port of a member
that is down."""
_ports = islice(cycle(_PORTS), os.getpid() * 2803 % len(_PORTS), None)
"""The next ports to try. The factor spreads processes with consecutive PIDs far apart."""


class EtcdUnavailable(BenchFailed):
    """No etcd binary was found, or it did not start."""


class EtcdCluster:
    """The members of one cluster, as child processes. The context manager kills them at the end.

    Args:
        directory: for the members' data.
        size: the number of members.
        flags: more flags for each member.
        binary: the etcd to run; "" = as for `conclave up --engine etcd`.
        certificates: for TLS on the client ports.
        names: of the members; () = m0, m1 and so on.

    Raises:
        EtcdUnavailable: no etcd was found.
    """

    def __init__(
        self,
        directory: Path,
        size: int = 3,
        flags: Sequence[str] = (),
        binary: str = "",
        certificates: ServerCertificates | None = None,
        names: Sequence[str] = (),
    ) -> None:
        self._names = names or [f"m{number}" for number in range(size)]
        self._directory = directory
        self._binary = _find(binary).path
        self._flags = list(flags)
        ports = free_ports(2 * size)
        self.tls = certificates.client_files(shown=False) if certificates else None
        if certificates:
            self._flags += [f"--cert-file={certificates.cert}", f"--key-file={certificates.key}"]
        scheme = "https" if certificates else "http"
        self._client_urls = [f"{scheme}://127.0.0.1:{port}" for port in ports[:size]]
        self.peer_urls = [f"http://127.0.0.1:{port}" for port in ports[size:]]
        self._processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        """Start all members, and wait until a write is committed."""
        try:
            for member in range(len(self._client_urls)):
                self.start(member)
            self.await_write()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Kill all members."""
        self.stop()

    @property
    def endpoints(self) -> list[str]:
        """The endpoints, as host:port, with TLS https://host:port."""
        return [url.removeprefix("http://") for url in self._client_urls]

    @property
    def pids(self) -> list[int]:
        """The running processes."""
        return [process.pid for process in self._processes.values()]

    def start(self, member: int, *flags: str) -> None:
        """Start a member with its existing data, without waiting."""
        command = [
            self._binary,
            *self._founding_flags(member),
            f"--listen-client-urls={self._client_urls[member]}",
            f"--advertise-client-urls={self._client_urls[member]}",
            f"--listen-peer-urls={self.peer_urls[member]}",
            "--log-level=panic",
            *self._flags,
            *flags,
        ]
        self._processes[member] = subprocess.Popen(
            command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )

    def kill(self, member: int) -> None:
        """Kill a member."""
        process = self._processes.pop(member)
        process.kill()
        process.wait()

    def stop(self) -> None:
        """Kill all members."""
        for member in list(self._processes):
            self.kill(member)

    def save(self, snapshot: Path) -> None:
        """Save a snapshot, as `etcdctl snapshot save` does."""
        with EtcdClient(self.endpoints) as client, snapshot.open("wb") as file:
            file.writelines(client.snapshot())

    def restore(self, snapshot: Path) -> None:
        """Stop all members, give each the state of a snapshot, and start them again; returns when a
        write is committed.

        Raises:
            EtcdUnavailable: the tool of this etcd for snapshots is missing, or failed.
        """
        beside = os.path.dirname(self._binary)
        # Before etcd 3.5, etcdctl restored snapshots.
        tool = shutil.which("etcdutl", path=beside) or shutil.which("etcdctl", path=beside)
        if tool is None:
            raise EtcdUnavailable(f"etcdutl, which restores snapshots, not found in {beside}")
        self.stop()
        members = range(len(self._client_urls))
        for member in members:
            shutil.rmtree(self._directory / f"m{member}")
        command = [tool, "snapshot", "restore", str(snapshot)]
        running = [
            subprocess.Popen(
                [*command, *self._founding_flags(member)],
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            for member in members
        ]
        exit_codes = [process.wait() for process in running]
        if any(exit_codes):
            raise EtcdUnavailable(f"{tool} failed to restore the snapshot")
        self.__enter__()

    def _founding_flags(self, member: int) -> list[str]:
        """The flags that a new member and a restored one need."""
        names = [f"{name}={url}" for name, url in zip(self._names, self.peer_urls, strict=True)]
        return [
            f"--name={self._names[member]}",
            f"--data-dir={self._directory / f'm{member}'}",
            f"--initial-advertise-peer-urls={self.peer_urls[member]}",
            f"--initial-cluster={','.join(names)}",
        ]

    def await_write(self) -> None:
        """Wait until a write is committed, without changing the store.

        An attempt that timed out may still be committed later. Therefore the write deletes a
        missing key: it passes through the log, and changes nothing.

        Raises:
            EtcdUnavailable: no write was committed within a minute.
        """
        deadline = time.monotonic() + _START_SECONDS_MAX
        while time.monotonic() < deadline:
            with (
                contextlib.suppress(ClientError),
                EtcdClient(self.endpoints, timeout_s=1.0, tls=self.tls) as client,
            ):
                client.delete_range(rpc.DeleteRangeRequest(key=b"absent"))
                return
            time.sleep(0.005)
        raise EtcdUnavailable("etcd did not commit a write")


def newest_etcd(binaries: Sequence[str]) -> tuple[str, str]:
    """Return the path and the version of the newest of these programs. Without any, search for an
    etcd as `EtcdCluster` does.

    Raises:
        EtcdUnavailable: one of them cannot be run.
    """
    newest = max(map(_find, binaries or [""]), key=lambda etcd: etcd.release)
    return newest.path, newest.release.text


def _find(binary: str) -> Etcd:
    try:
        return find_etcd(binary)
    except StartFailed as error:
        raise EtcdUnavailable(f"{error}; {error.hint}") from error


def free_ports(count: int) -> list[int]:
    """Return free ports of loopback that no earlier call has returned."""
    ports: list[int] = []
    while len(ports) < count:
        port = next(_ports)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            ports.append(port)
    return ports
