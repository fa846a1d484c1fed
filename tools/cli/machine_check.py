"""The checks of `conclave doctor`.

Each check takes what it examines as arguments, and returns a finding with a fix. `examine` runs all
of them. Nothing is changed: files and sockets of the checks are removed.
"""

from __future__ import annotations

import errno
import os
import resource
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from importlib import import_module, metadata
from pathlib import Path
from shlex import quote
from typing import Literal

from conclave import syscalls
from conclave.cluster.client.client import ClusterClient, KnownCluster
from conclave.cluster.client.patience import Unresponsive
from conclave.cluster.directories import wiped
from conclave.cluster.entry.inspection import stores_set_aside
from conclave.cluster.host.disk_hints import cluster_at, or_elsewhere
from conclave.cluster.host.places import HOMELESS, SOCKET_PATH_MAX
from conclave.cluster.host.refusal import LIMITS, Limit, free_space, unusable, with_limit
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    StartFailed,
    Unreachable,
)
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.resources.ports import recall
from conclave.cluster.settings.config import ClusterConfig, load, open_to, reach_of
from conclave.cluster.settings.reach import is_known
from conclave.cluster.settings.tls import examine as examine_tls
from conclave.cluster.supervisor.health_disks import disk_at
from conclave.node.kernel import LOOPBACK_FIX, loopback_refusal, needed_calls
from conclave.percentile import percentile
from conclave.store.space import size_of_tree
from conclave.tools.cli.launch_progress import find_program
from conclave.tools.kube.stand_in import namespaces
from conclave.tools.terminal.view.reach_view import OPEN_TO, RESTRICT_ACCOUNTS, open_to_accounts
from conclave.tools.version import DISTRIBUTION
from conclave.transport.local_socket import why_accounts_are_unknown
from conclave.transport.shared_memory.region import reserve
from conclave.transport.shared_memory.ring import RING_BYTES
from conclave.wording import format_bytes

Level = Literal["ok", "warn", "fail"]
PYTHON_MIN = (3, 11)
COMPILED = {"pyzmq": "zmq", "msgspec": "msgspec", "uvloop": "uvloop"}
"""Compiled distributions, each with a module to import. That can fail although it is installed."""
OPEN_FILES_WANTED = 4_096
"""Enough for three nodes with a thousand clients each."""
MEMORY_WANTED = 512 << 20
KERNEL_FIX = (
    "use Linux 5.3 or newer, and allow these system calls in the container's seccomp profile"
)
DISK_WANTED = 1 << 30
SOCKET_NAME_LONGEST = 18
"""Length of the longest socket name, such as `0f05c52de56452bf.2`: a member's ID and a digit."""
SYNC_SLOW_MS = 10.0
SYNCS = 20
FIRST_PORTS = (2379, 22379, 32379)
OTHER_DIRECTORY = command("up", data="DIR")
RESPONSE_MS = 2_000
"""Time limit for each supervisor."""


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of a check."""

    check: str
    level: Level
    detail: str
    advice: Hint | str = ""
    """It is empty if nothing has to be done."""

    @property
    def fix(self) -> str:
        """The advice as text."""
        return str(self.advice)

    def document(self) -> dict[str, str]:
        return {"check": self.check, "level": self.level, "detail": self.detail, "fix": self.fix}


def check_python(version: tuple[int, int, int]) -> Finding:
    """Python is new enough."""
    text = ".".join(map(str, version))
    if version[:2] < PYTHON_MIN:
        return Finding("python", "fail", f"{text} is too old", "install Python 3.11 or newer")
    return Finding("python", "ok", f"{text} at {sys.executable}")


def check_packages(requirements: Iterable[str]) -> Finding:
    """All required distributions are installed, and compiled ones can be imported."""
    # Requirements with a condition are extras, or LevelDB for some versions of Python.
    names = [name_of(line) for line in requirements if ";" not in line]
    problems = (*map(package_problem, names), leveldb_problem())
    broken = [problem for problem in problems if problem]
    if broken:
        return Finding(
            "packages", "fail", "; ".join(broken), f"pip install --force-reinstall {DISTRIBUTION}"
        )
    return Finding("packages", "ok", f"{len(names) + 1} installed")


def name_of(requirement: str) -> str:
    """The name in a requirement such as `click>=8.1`."""
    for index, character in enumerate(requirement):
        if not (character.isalnum() or character in "-_."):
            return requirement[:index]
    return requirement


def package_problem(name: str) -> str:
    """Why a distribution cannot be used; "" = it can."""
    try:
        version = metadata.version(name)
        if name in COMPILED:
            import_module(COMPILED[name])
    except metadata.PackageNotFoundError:
        return f"{name} is not installed"
    except ImportError as error:
        return f"{name} {version} cannot be imported: {error}"
    return ""


def leveldb_problem() -> str:
    """Why LevelDB cannot be used; "" = it can."""
    try:
        import conclave.store.leveldb  # noqa: F401
    except ImportError as error:
        return f"LevelDB cannot be imported: {error}"
    return ""


def check_kernel(calls: Sequence[tuple[str, bool]]) -> Finding:
    """The kernel has the system calls that the supervisor needs."""
    missing = [name for name, present in calls if not present]
    if missing:
        return Finding("kernel", "fail", f"missing {', '.join(missing)}", KERNEL_FIX)
    return Finding("kernel", "ok", f"Linux {os.uname().release}")


def check_loopback(refusal: str) -> Finding:
    """Nodes and clients on this machine can reach each other."""
    if refusal:
        return Finding("loopback", "fail", refusal, LOOPBACK_FIX)
    return Finding("loopback", "ok", "127.0.0.1 is reachable")


def check_accounts(obstacle: str) -> Finding:
    """A client port can tell its owner from the other accounts of this machine."""
    if obstacle:
        return Finding("accounts", "warn", open_to_accounts(obstacle), RESTRICT_ACCOUNTS)
    return Finding("accounts", "ok", "client ports can check the account of a client")


def check_namespaces(refusal: str) -> Finding:
    """A service with `deployment` can get its own mounts and ports."""
    if refusal:
        detail = f"{refusal}: a service with 'deployment' gets no mounts, and only one job"
        return Finding("namespaces", "warn", detail, namespaces.HOW_TO_ALLOW)
    return Finding("namespaces", "ok", "user namespaces are allowed, as 'deployment' needs")


def check_open_files(soft: int, hard: int) -> Finding:
    """The limit of open files is high enough."""
    if soft == resource.RLIM_INFINITY or soft >= OPEN_FILES_WANTED:
        return Finding("open files", "ok", f"limit {soft}")
    reachable = hard == resource.RLIM_INFINITY or hard >= OPEN_FILES_WANTED
    fix = f"ulimit -n {OPEN_FILES_WANTED}"
    if not reachable:
        fix = f"raise the hard limit of {hard} in /etc/security/limits.conf, then {fix}"
    return Finding("open files", "warn", f"limit {soft} is too low for many clients", fix)


def check_memory(available: int) -> Finding:
    """There is enough memory for three nodes and their supervisor."""
    if available < MEMORY_WANTED:
        return Finding(
            "memory", "warn", f"{format_bytes(available)} available", "close other programs"
        )
    return Finding("memory", "ok", f"{format_bytes(available)} available")


def check_shared_memory(size: int) -> Finding:
    """Processes can share memory, without /dev/shm, which may be read-only or too small."""
    try:
        descriptor = syscalls.memfd_create(
            "conclave-doctor", syscalls.MFD_CLOEXEC | syscalls.MFD_ALLOW_SEALING
        )
        try:
            reserve(descriptor, size)
        finally:
            os.close(descriptor)
    except OSError as error:
        reason = with_limit(error.strerror or str(error))
        fix = "allow memfd_create in the sandbox, or provide more memory"
        return Finding(
            "shared memory", "fail", f"cannot allocate {format_bytes(size)}: {reason}", fix
        )
    return Finding("shared memory", "ok", f"{format_bytes(size)} available for a ring buffer")


def check_limits(limits: Iterable[Limit]) -> list[Finding]:
    """Limits of this shell that are too low for a cluster."""
    return [
        Finding("limits", "warn", f"{limit.text}; a cluster may not start", limit.remedy)
        for limit in limits
        if 0 <= limit.now < limit.needed
    ]


def check_runtime_directory(path: Path) -> Finding:
    """Socket paths are short enough for the kernel, and the directory belongs to this user."""
    longest = len(os.fsencode(path)) + 1 + SOCKET_NAME_LONGEST
    if longest > SOCKET_PATH_MAX:
        return Finding(
            "runtime directory",
            "fail",
            f"{path}: socket paths need up to {longest} bytes; the limit is {SOCKET_PATH_MAX}",
            "set XDG_RUNTIME_DIR to a short path, or choose a shorter cluster name",
        )
    home = nearest_existing(path)
    if not (home.is_dir() and os.access(home, os.W_OK)):
        detail = f"{home} is not a writable directory"
        return Finding("runtime directory", "fail", detail, "set XDG_RUNTIME_DIR")
    if home == path and home.stat().st_uid != os.getuid():
        return Finding(
            "runtime directory",
            "fail",
            f"{path} is owned by uid {home.stat().st_uid}",
            "set XDG_RUNTIME_DIR to a directory that you own",
        )
    return Finding("runtime directory", "ok", f"{path} (socket paths ≤ {longest} bytes)")


def nearest_existing(path: Path) -> Path:
    """`path` or its first ancestor that exists."""
    return path if path.exists() else nearest_existing(path.parent)


def check_ports(ports: Iterable[int], holder: Callable[[int], str], name: str = "") -> Finding:
    """The ports of a first cluster are free, or used by clusters.

    Args:
        holder: returns the user of a port, `cluster NAME` for our own clusters.
        name: the cluster that is checked.
    """
    held = {port: holder(port) for port in ports if not port_is_free(port)}
    if not held:
        return Finding("ports", "ok", "etcd's default ports are free")
    if set(held.values()) == {f"cluster {name}"}:
        return Finding("ports", "ok", f"{', '.join(map(str, held))} are used by this cluster")
    users = ", ".join(f"{port} by {user}" for port, user in held.items())
    detail = f"in use: {users}; a new cluster will use other ports"
    if all(user.startswith("cluster ") for user in held.values()):
        return Finding("ports", "ok", detail)
    return Finding("ports", "warn", detail, "stop that program to use etcd's default ports")


def port_is_free(port: int) -> bool:
    """Whether a program can listen on a port of loopback."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def port_holder(port: int, clusters: Sequence[KnownCluster]) -> str:
    """The holder of a port: `cluster NAME` or `pid 4121 (etcd)`.

    Args:
        clusters: the running ones. Their supervisors hold the ports of nodes that do not run.
    """
    import psutil

    names = {cluster.pid: cluster.name for cluster in clusters}
    for connection in psutil.net_connections("tcp"):
        listens = connection.status == psutil.CONN_LISTEN
        if listens and connection.laddr and connection.laddr.port == port and connection.pid:
            try:
                process = psutil.Process(connection.pid)
                above = [names[each.pid] for each in process.parents() if each.pid in names]
                return f"cluster {above[0]}" if above else f"pid {process.pid} ({process.name()})"
            except psutil.Error:
                return f"pid {connection.pid}"
    for cluster in clusters:
        with suppress(Conflict, OSError):
            if port in (recall(cluster.directory / "ports.json") or ()):
                return f"cluster {cluster.name}"
    return "another user's process"


def check_stale(stale: Sequence[str]) -> Finding:
    """No supervisor has ended unexpectedly."""
    if stale:
        return Finding(
            "stale clusters",
            "warn",
            f"supervisor exited unexpectedly: {', '.join(stale)}",
            Hint(command("up").on(stale[0]), " to restart it"),
        )
    return Finding("stale clusters", "ok", "none")


def check_supervisors(running: Sequence[KnownCluster]) -> list[Finding]:
    """The supervisor of each running cluster responds. There is a finding for each other one."""
    found = []
    for cluster in running:
        try:
            ClusterClient(cluster.name, timeout_ms=RESPONSE_MS).status()
        except Unresponsive as error:
            level: Level = "fail" if error.data["paused"] else "warn"  # it may only be busy
            found.append(Finding("supervisor", level, error.message, error.advice.on(cluster.name)))
        except Unreachable as error:
            found.append(
                Finding("supervisor", "warn", error.message, error.advice.on(cluster.name))
            )
        except ClusterError:
            continue  # it has just ended, or belongs to another user
    return found


def check_disk(path: Path) -> list[Finding]:
    """The disk of the data directory has space, and syncs are fast."""
    if path.is_relative_to(HOMELESS):
        fix = either("set HOME", command("up", ephemeral=True), OTHER_DIRECTORY)
        return [Finding("disk", "warn", "there is no home directory for the data", fix)]
    home = nearest_existing(path)
    for folder in (home, *sorted(path.glob("n[0-9]*/"))):  # a node may have its own disk
        if not os.access(folder, os.W_OK):
            number = errno.EROFS if os.statvfs(folder).f_flag & os.ST_RDONLY else errno.EACCES
            fix = unusable(folder, OSError(number, os.strerror(number))).advice
            return [Finding("disk", "fail", f"{folder} is not writable", fix)]
    disk = replace(disk_at(home), needed_bytes=DISK_WANTED)
    free, has_data = disk.free_bytes, cluster_at(path) is not None
    try:
        times = sync_times_ms(home)
    except OSError as error:
        detail = f"{error.strerror} at {home}, with {format_bytes(free)} free"
        return [Finding("disk", "fail", with_limit(detail), unusable(home, error).advice)]
    room = Finding("disk", "ok", f"{format_bytes(free)} free at {home}")
    if disk.lacks_space:
        fix = Hint(or_elsewhere(free_space(home), path)) if has_data else OTHER_DIRECTORY
        room = Finding("disk", "warn", f"only {format_bytes(free)} free at {home}", fix)
    elif disk.lacks_inodes:
        fix = Hint(f"free some inodes (df -i {quote(str(home))})")
        room = Finding("disk", "warn", f"only {disk.free_inodes} inodes free at {home}", fix)
    sync = judge_sync(times)
    if sync.fix and has_data:
        sync = replace(sync, advice=or_elsewhere("reduce the other load on that disk", path))
    return [room, sync]


def sync_times_ms(directory: Path) -> list[float]:
    """The sorted durations of small synced writes, as a node does them."""
    times: list[float] = []
    with tempfile.NamedTemporaryFile(dir=directory, prefix=".conclave-sync-") as probe:
        for _ in range(SYNCS):
            probe.write(bytes(4096))
            probe.flush()
            started = time.perf_counter()
            os.fdatasync(probe.fileno())
            times.append((time.perf_counter() - started) * 1_000)
    return sorted(times)


def judge_sync(times: Sequence[float]) -> Finding:
    """A slow disk limits the write rate."""
    median, worst = percentile(times, 0.5), times[-1]
    detail = f"p50 {median:.2f} ms, worst of {len(times)} {worst:.2f} ms"
    if median > SYNC_SLOW_MS:
        return Finding(
            "disk sync", "warn", f"slow: {detail}", Hint(OTHER_DIRECTORY, " on a local SSD")
        )
    return Finding("disk sync", "ok", detail)


def check_certificates(cluster: ClusterConfig, data: Path, now: float) -> Finding:
    """The certificates of a cluster are valid, and none expires soon.

    Args:
        now: seconds since 1970.
    """
    from conclave.cluster.settings.expiry import Expiries, renewal  # loads cryptography

    def finding(level: Level, text: str, fix: Hint | str = "") -> Finding:
        advice = Hint(fix).on(cluster.name, is_ephemeral=cluster.ephemeral)
        return Finding("certificates", level, f"{cluster.name}: {text}", advice)

    try:
        certificates = examine_tls(cluster.tls, data, cluster.host)
    except StartFailed as error:
        is_generated = cluster.tls.own
        fix = renewal(cluster, [str(data / "tls/ca.crt")]) if is_generated else error.advice
        return finding("fail", error.message, fix)
    if certificates is None:
        return finding("ok", "none: the cluster does not use TLS")
    expiries = Expiries(certificates).current()
    not_after = expiries[0].not_after.timestamp() if expiries else certificates.not_after
    until = time.strftime("%Y-%m-%d", time.gmtime(not_after))
    if near := [each for each in expiries if each.is_near(now)]:
        text = f"the earliest expires on {until}"
        return finding("warn", text, renewal(cluster, [near[0].path]))
    return finding("ok", f"valid until {until}")


def check_clients(cluster: ClusterConfig) -> Finding:
    """The addresses at which a cluster listens exist, and the announced name is known."""
    try:
        reach = reach_of(cluster)
    except BadRequest as error:
        return Finding("clients", "fail", error.message, error.advice)
    if not reach.host:
        whose = "all accounts" if cluster.share or cluster.open_to_network else "your account"
        return Finding("clients", "ok", f"local clients only; {whose} without authentication")
    if not is_known(reach.host):
        fix = Hint(command("up", advertise="HOST"), ", with a name that remote clients can resolve")
        return Finding("clients", "warn", f"cannot resolve host {reach.host}", fix)
    if reach.follows_bridges and not reach.guests_only:
        text = "containers on the bridge networks that exist when the cluster starts"
        return Finding("clients", "ok", text)
    return Finding("clients", "ok", f"via {reach.host}: {OPEN_TO[open_to(cluster)]}")


def check_files(data: Path) -> list[Finding]:
    """Files of the cluster that the next `conclave up` could not read."""
    try:
        load(data / "cluster.json")
        recall(data / "ports.json")
    except (Conflict, OSError) as error:
        return [Finding("cluster files", "fail", str(error), getattr(error, "advice", ""))]
    return []


def check_etcdctl(found: str | None) -> Finding:
    """etcdctl is installed. conclave itself does not need it."""
    if found is None:
        return Finding(
            "etcdctl",
            "warn",
            "not on PATH; `conclave kv` works without it",
            "install your distribution's etcd-client, or a release of etcd",
        )
    return Finding("etcdctl", "ok", found)


def check_set_aside(data: Path) -> list[Finding]:
    """List the stores that were set aside. Those of nodes that still lack them may be the only
    copy of some writes, so the fix does not delete them."""
    return [
        Finding(
            "set aside",
            "ok",
            f"{format_bytes(size)} in {place}",
            f"keep it until {' '.join(lacking)} can run again"
            if lacking
            else f"if you no longer need this data: rm -r {quote(str(place))}",
        )
        for place, size, lacking in stores_set_aside(data)
    ]


def check_wiped(name: str) -> list[Finding]:
    """List the clusters that a wipe has set aside. `name` may be `*`."""
    findings = []
    for place, cluster in wiped.places(name).items():
        fix = f"if you no longer need this data: rm -r {quote(str(place))}"
        if wiped.is_whole(place):
            fix = f"to bring it back: {wiped.return_command(cluster, place)}; {fix}"
        detail = f"{format_bytes(size_of_tree(place))} in {place}"
        findings.append(Finding("set aside", "ok", detail, fix))
    return findings


def examine(
    runtime: Path,
    data: Path,
    stale: Sequence[str],
    cluster: ClusterConfig | None = None,
    running: Sequence[KnownCluster] = (),
) -> list[Finding]:
    """Run all checks.

    Args:
        running: the running clusters.
    """
    import psutil

    of_cluster = [] if cluster is None else [check_clients(cluster)]
    if cluster is not None and cluster.tls.on:
        of_cluster.append(check_certificates(cluster, data, time.time()))

    return [
        check_python(sys.version_info[:3]),
        check_packages(metadata.requires(DISTRIBUTION) or []),
        check_kernel(needed_calls()),
        check_loopback(loopback_refusal()),
        check_accounts(why_accounts_are_unknown()),
        check_namespaces(namespaces.refusal()),
        check_open_files(*resource.getrlimit(resource.RLIMIT_NOFILE)),
        check_memory(psutil.virtual_memory().available),
        check_shared_memory(RING_BYTES),
        *check_limits(LIMITS),
        check_runtime_directory(runtime),
        *check_disk(data),
        check_ports(FIRST_PORTS, partial(port_holder, clusters=running), runtime.name),
        check_stale(stale),
        *check_supervisors(running),
        *check_files(data),
        *of_cluster,
        check_etcdctl(find_program("etcdctl")),
    ]
