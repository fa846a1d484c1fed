"""The methods that cause faults. Each holds its fault during a context."""

from __future__ import annotations

import os
import random
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.proto import rpc
from tests.sequences.blind import cgroup
from tests.sequences.blind.clients import running
from tests.sequences.blind.cluster import NAME, SMALL_QUOTA_BYTES, Cluster
from tests.sequences.blind.plan import METHODS, ON_HOSTS, Fault
from tests.support.staging import SYSTEM_PATH, runs, wait

PTRACE_SCOPE = Path("/proc/sys/kernel/yama/ptrace_scope")
SIZE_LAG_S = {"conclave": 1.1, "etcd": 0.2}
"""The time until the size in a member's status includes a write."""
PREFIXES = ("/registry/events/", "/jobs/results/", "/sessions/", "/cache/pages/")


@dataclass(frozen=True)
class Injection:
    fault: Fault
    cluster: Cluster
    node: str
    cpu_percent: float
    """The CPU usage of the node before the fault."""
    benchmark: str
    """The path of etcd's load generator."""

    @property
    def pid(self) -> int:
        return self.cluster.pids[self.node]

    @property
    def peers(self) -> list[str]:
        """The other ends of the affected links."""
        others = [name for name in self.cluster.endpoints if name != self.node]
        return others[:1] if self.fault.method == "one-link-delay" else others

    def client(self) -> EtcdClient:
        return EtcdClient([self.cluster.endpoints[self.node]], timeout_s=30)


def missing_for(method: str, benchmark: str) -> str:
    """What this machine lacks for a method; "" = nothing."""
    is_root = os.geteuid() == 0
    if method == "strace":
        scope = int(PTRACE_SCOPE.read_text()) if PTRACE_SCOPE.exists() else 0
        may_trace = scope < (3 if is_root else 1)
        return "" if shutil.which("strace") and may_trace else "strace, and the right to attach it"
    if method == "cgroup" and cgroup.hierarchy() is None:
        return "the right to make a cgroup with a CPU limit"
    if method in ON_HOSTS and not (is_root and shutil.which("ip") and _iptables()):
        return "root, ip and iptables"
    if method in METHODS["load"] and not shutil.which(benchmark):
        return "etcd's benchmark (BENCHMARK=PATH)"
    return ""


@contextmanager
def delayed_syncs(pid: int, delay_ms: float) -> Iterator[None]:
    calls, delay_us = "fsync,fdatasync", round(delay_ms * 1000)
    options = f"-f -qq -o /dev/null -e trace={calls} -e inject={calls}:delay_exit={delay_us}"
    with _program("strace", *options.split(), "-p", str(pid)) as tracer:
        status, attached = Path(f"/proc/{pid}/status"), f"TracerPid:\t{tracer.pid}\n"
        wait(lambda: attached in status.read_text() or tracer.poll(), "strace does not attach")
        yield


def stopped_in_cycles(
    pid: int, period_s: float, stopped_percent: float
) -> AbstractContextManager[None]:
    stopped_s = period_s * stopped_percent / 100

    def cycle(stop: threading.Event) -> None:
        while not stop.is_set():
            with _stop(pid):
                stop.wait(stopped_s)
            stop.wait(period_s - stopped_s)

    return running([cycle])


def _cpu_limit(at: Injection) -> float:
    return max(1.0, round(at.cpu_percent * at.fault.strength / 100, 1))


@contextmanager
def _drop_packets(at: Injection) -> Iterator[None]:
    """Each host drops what it receives, because a sender would notice its own drops."""
    hosts = at.cluster.hosts
    assert hosts is not None
    chance = f"-m statistic --mode random --probability {at.fault.strength / 100}"
    peers = ",".join(hosts.addresses[peer] for peer in at.peers)
    rules = dict.fromkeys(at.peers, f"-s {hosts.addresses[at.node]}")
    rules[at.node] = "-i eth0" if at.fault.method == "host-loss" else f"-s {peers}"

    def change(name: str, words: str) -> None:
        command = ["ip", "netns", "exec", hosts.host(name), _iptables(), *words.split()]
        subprocess.run(command, check=True, timeout=30)

    for name, source in rules.items():
        change(name, f"-A INPUT {source} {chance} -j DROP")
    yield
    for name in rules:
        change(name, "-F INPUT")


def _iptables() -> str:
    return shutil.which("iptables", path=SYSTEM_PATH) or ""


@contextmanager
def _inject(at: Injection, *command: str) -> Iterator[None]:
    at.cluster.home.done("-c", NAME, *command)
    yield
    at.cluster.home.client(NAME).heal()


def _impair(at: Injection, option: str) -> AbstractContextManager[None]:
    return _inject(at, "link", *(f"{at.node}-{peer}" for peer in at.peers), option)


@contextmanager
def _load(at: Injection) -> Iterator[None]:
    count = round(at.fault.strength)
    clients = f"--conns=8 --clients={count} --total=3000000"
    keys = "--key-size=16 --key-space-size=10000"
    arguments = {
        "puts": f"put {clients} {keys} --val-size=1024",
        "ranges": f"range /large/ /large0 {clients}",
        "txns": f"txn-put {clients} {keys} --val-size=128 --txn-ops=32",
        "watches": f"watch --conns=8 --clients=8 --streams=20 --watch-per-stream={count // 20} "
        "--put-rate=200 --put-total=12000",
    }[at.fault.method]
    if at.fault.method == "ranges":
        with at.client() as client:
            _write(client, [b"/large/%04d" % number for number in range(4000)], 1024)
    with _program(at.benchmark, f"--endpoints={at.cluster.endpoints[at.node]}", *arguments.split()):
        time.sleep(0.5)  # it connects
        yield


@contextmanager
def _fill(at: Injection) -> Iterator[None]:
    """Writes half of the keys, and calculates the rest from the growth of the database."""
    goal_bytes, value_bytes = SMALL_QUOTA_BYTES * at.fault.strength / 100, 3000
    prefix, written = PREFIXES[round(at.fault.strength) % len(PREFIXES)], 0
    keys_max = 64 if at.fault.method == "history" else SMALL_QUOTA_BYTES
    with at.client() as client:
        try:
            while (size_bytes := client.status().dbSize) < goal_bytes:
                assert written * value_bytes < 2 * SMALL_QUOTA_BYTES, "the database does not grow"
                put_bytes = max(value_bytes, size_bytes / written) if written else 2 * value_bytes
                numbers = range(written, written + 48 + int((goal_bytes - size_bytes) / put_bytes))
                _write(client, [f"{prefix}{n % keys_max}".encode() for n in numbers], value_bytes)
                written = numbers.stop
                time.sleep(SIZE_LAG_S[at.cluster.engine])
        except CallFailed as error:
            if "space exceeded" not in error.text:
                raise
    yield


def _write(client: EtcdClient, keys: list[bytes], value_bytes: int) -> None:
    for first in range(0, len(keys), 64):
        puts = (
            rpc.PutRequest(key=key, value=random.randbytes(value_bytes))
            for key in keys[first : first + 64]
        )
        client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))


@contextmanager
def _end(at: Injection, number: signal.Signals) -> Iterator[None]:
    os.kill(at.pid, number)
    wait(lambda: not runs(at.pid), f"{at.node} does not exit")
    yield


@contextmanager
def _stop(pid: int) -> Iterator[None]:
    try:
        os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


@contextmanager
def _program(*command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program, which must last for the whole context. A killed tracer frees its process."""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
            assert process.poll() is None, f"exit code {process.poll()}: {' '.join(command)}"
        finally:
            process.kill()


INJECT: dict[str, Callable[[Injection], AbstractContextManager[None]]] = {
    "strace": lambda at: delayed_syncs(at.pid, at.fault.strength),
    "slow-fsync": lambda at: _inject(at, "slow", at.node, f"--fsync={at.fault.strength:g}ms"),
    "stop-cycles": lambda at: stopped_in_cycles(at.pid, at.fault.period_s, at.fault.strength),
    "cgroup": lambda at: cgroup.limited(at.pid, _cpu_limit(at)),
    "slow-cpu": lambda at: _inject(at, "slow", at.node, f"--cpu={_cpu_limit(at):g}%"),
    **dict.fromkeys(ON_HOSTS, _drop_packets),
    "link-delay": lambda at: _impair(at, f"--delay={at.fault.strength:g}ms"),
    "one-link-delay": lambda at: _impair(at, f"--delay={at.fault.strength:g}ms"),
    "link-loss": lambda at: _impair(at, f"--loss={at.fault.strength:g}%"),
    "partition": lambda at: _inject(at, "partition", at.node),
    **dict.fromkeys(METHODS["load"], _load),
    **dict.fromkeys(METHODS["space"], _fill),
    "kill": lambda at: _end(at, signal.SIGKILL),
    "terminate": lambda at: _end(at, signal.SIGTERM),
    "stop": lambda at: _stop(at.pid),
}
