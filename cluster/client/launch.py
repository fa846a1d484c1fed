"""The launcher: starts a supervisor and follows its progress until the cluster is ready.

The supervisor is forked by the fork server (`cluster.client.fork_server`), and reports through a
pipe. It decides everything else (locks, ports, files), because only it holds the locks. A cluster
that does not become ready is stopped again, unless the caller sets `retain`.
"""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from conclave import syscalls
from conclave.cluster.client.patience import LATE_S, SILENCE_S, Patience, Unresponsive
from conclave.cluster.client.unix_http import request_json
from conclave.cluster.directories.foreign import refuse_etcd
from conclave.cluster.directories.known_clusters import (
    belongs_to,
    custom_directory,
    holder,
    own_socket,
)
from conclave.cluster.directories.missing import check_location, check_no_stores
from conclave.cluster.directories.removal import (
    holds_cluster,
    is_half_wiped,
    own_paths,
    remove_data,
)
from conclave.cluster.host.accounts import is_trusted, user_name
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.host.ownership import make_folder, open_log, private_folder
from conclave.cluster.host.places import HOMELESS, data_root, read_json
from conclave.cluster.host.refusal import explained, usable
from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.model.errors import (
    ClusterError,
    Conflict,
    Held,
    NotRunning,
    StartFailed,
    Stopping,
    WaitTimeout,
    error_from,
)
from conclave.cluster.model.hints import Hint, again, command, either, then
from conclave.cluster.model.location import is_object_url
from conclave.node.kernel import LOOPBACK_FIX, loopback_refusal, refusal
from conclave.progress import Step, report
from conclave.transport.readable import readable

if TYPE_CHECKING:
    from conclave.cluster.model.document import Progress
    from conclave.cluster.settings.config import ClusterConfig, ClusterPaths

# Imports of `cluster.settings.config` stand inside functions: most commands use a running cluster,
# and need no settings.

IDLE_S = 30.0
"""The time without progress after which a start fails."""
LOG_TAIL_LINES = 8
UNDO_TIMEOUT_S = 10.0
POLL_S = 0.02
NEXT_PHASE = {
    "zygote": "waiting for the nodes",
    "nodes": "waiting for a leader",
    "leader": "waiting for the first write",
}
"""The activity after each phase."""


def launch(
    config: ClusterConfig,
    *,
    timeout_s: float | None = None,
    idle_s: float = IDLE_S,
    retain: bool = False,
    owner: int | None = None,
    conclave: Sequence[str] = (),
    bucket_variables: Mapping[str, str] | None = None,
) -> Iterator[Progress]:
    """Start a cluster or use a running one. Yields progress until a leader has committed a write.

    The last value's phase is "ready" or "already-up".

    Args:
        timeout_s: limits the whole launch; None = it fails after `idle_s` without progress.
        retain: keep a cluster that does not become ready, to examine it.
        owner: a pid. The cluster is stopped when that process ends, even by SIGKILL. A cluster that
            was already running gets no owner.
        conclave: the words that run the program `conclave`. Without them, the dashboard has no
            drills.
        bucket_variables: for the backups, instead of those in the environment of this process.

    Raises:
        Held: another supervisor uses the data directory.
        Conflict: the directory belongs to something else, or the cluster has its data elsewhere.
        PortHeld: another program uses a port of this cluster.
        StartFailed: the supervisor ended, or too few nodes started for a quorum.
        WaitTimeout: the cluster was not ready in time.
    """
    from conclave.cluster.client import credentials, fork_server
    from conclave.cluster.settings.config import paths_of

    config = with_absolute_directory(config)
    paths = paths_of(config)
    deadline = Deadline.of(None if timeout_s is None else timeout_s * 1e3, idle_s * 1e3)
    while (running := _already_up(config, paths, deadline)) is None:
        _check_directory(config, paths)
        try:
            environment = credentials.environment_for(config, bucket_variables)
            spawn = partial(_spawn, config, paths, owner, conclave, environment)
            yield from _launch(config, paths, deadline, spawn, retain=retain)
        except (StartFailed, WaitTimeout) as error:
            if isinstance(error, WaitTimeout) and os.path.exists(paths.changes):
                error.advice = either(command("recover"), error.advice)  # see `Survey.leaving`
            raise explained(error) from error
        except Held as error:
            if not _is_own_lock(error, paths):
                raise
            _await_supervisor(paths, deadline)
        else:
            return
        finally:
            # A program that starts clusters for itself probably starts more of them.
            if not (config.ephemeral and owner == os.getpid()):
                fork_server.release()
    fork_server.release()
    yield running


def _launch(
    config: ClusterConfig,
    paths: ClusterPaths,
    deadline: Deadline,
    spawn: Callable[[], int],
    *,
    retain: bool,
) -> Iterator[Progress]:
    from conclave.cluster.client import fork_server

    if refused := refusal():
        raise StartFailed(refused, hint=command("doctor"))
    if refused := loopback_refusal():
        raise StartFailed(refused, hint=LOOPBACK_FIX)
    reader = spawn()
    daemon: int | None = None
    ready = False
    try:
        for line in _read_progress(reader, deadline):
            if "pid" in line:
                with suppress(ProcessLookupError):  # it has ended at once; the next lines say why
                    daemon = syscalls.pidfd_open(line["pid"])
                continue
            if "error" in line:
                raise error_from(line["error"])
            ready = line["phase"] == "ready"
            yield cast("Progress", line)
            if ready:
                return
        raise StartFailed(
            "the supervisor exited before the cluster was ready",
            hint=either(again(), f"see {paths.supervisor_log}"),
            data={"log": last_lines(paths.supervisor_log, LOG_TAIL_LINES)},
        )
    finally:
        if not (ready or retain):
            daemon = _await_pid(reader) if daemon is None else daemon
            _stop_supervisor(daemon)
            if config.ephemeral and holder(paths.lock) is None:
                # The supervisor was killed before it locked the directory, which holds only its
                # log.
                with suppress(ClusterError):
                    remove_data(paths.data)
        if daemon is not None:
            os.close(daemon)
        os.close(reader)
        fork_server.settle()


def with_absolute_directory(config: ClusterConfig) -> ClusterConfig:
    """The configuration with absolute directories, because the supervisor runs in another
    directory.

    Raises:
        Conflict: the cluster's data is missing.
    """
    from conclave.cluster.settings.backups import absolute_location

    for name in ("backup_to", "seed_path", "seed_identity"):
        if (path := getattr(config, name)) and not is_object_url(path):
            whole = str(Path(path)) if os.path.isabs(path) else absolute_location(path)
            absolute: dict[str, Any] = {name: whole}
            config = replace(config, **absolute)
    if not config.ephemeral:
        check_location(config.name, Path(config.directory) if config.directory else None)
    directory = config.directory or (None if config.ephemeral else custom_directory(config.name))
    return replace(config, directory=str(Path(directory).absolute())) if directory else config


def _check_directory(config: ClusterConfig, paths: ClusterPaths) -> None:
    """Check the data directory, so that files of the user are not mistaken for a cluster's and
    deleted later.

    Raises:
        Conflict: the directory holds such files, or the cluster has its data elsewhere.
        StartFailed: the user has no home directory.
    """
    if paths.data.is_relative_to(HOMELESS):
        raise StartFailed(
            f"user {os.getuid()} has no home directory for the data, and HOME is not set",
            hint=either(command("up", ephemeral=True), command("up", data="DIR")),
        )
    if paths.data.resolve().is_relative_to(paths.runtime.parent.resolve()):
        raise Conflict(
            f"{paths.data} is inside the socket directory, which is emptied at each start",
            hint=Hint("choose another directory: ", command("up", data="DIR")),
        )
    if not (paths.data / "cluster.json").exists():
        refuse_etcd(paths.data)
        if not (config.ephemeral or is_half_wiped(paths.data)):
            check_no_stores(paths.data)
    usual = data_root() / config.name
    if config.ephemeral or holds_cluster(paths.data):
        return
    if paths.data != usual and os.path.exists(usual / "cluster.json"):
        raise Conflict(
            f"cluster {config.name!r} already has its data in {usual}",
            hint=Hint(
                "choose another name (-c), or start that cluster: ", command("up").on(config.name)
            ),
        )
    if found := own_paths(paths.data):
        raise Conflict(
            f"{found[0]} already exists and does not belong to a cluster",
            hint="choose an empty directory",
        )


def _already_up(config: ClusterConfig, paths: ClusterPaths, deadline: Deadline) -> Progress | None:
    """The progress of a cluster that already runs; None = it does not. Starts nodes that are
    down."""
    from conclave.cluster.client import credentials
    from conclave.cluster.settings.config import check_beginning, load

    began = time.monotonic()
    try:
        status = _status(paths, deadline)
    except NotRunning:
        return None
    if status["cluster"] != config.name:
        return None  # another cluster uses the data directory; the start will say so
    if config.directory and status["directory"] != str(paths.data):
        raise Conflict(
            f"cluster {config.name!r} is already running with its data in {status['directory']}",
            hint="choose another name (-c)",
        )
    if config.ephemeral and not _is_ephemeral(paths):
        raise Conflict(
            f"cluster {config.name!r} is already running and is not ephemeral",
            hint=Hint("choose another name (-c), or ", command("down"), " first"),
            data={"settings": ["ephemeral"]},
        )
    stored = load(Path(status["directory"]) / "cluster.json")
    if stored is not None and _is_superseded(config, stored[0], Path(status["directory"])):
        with suppress(NotRunning, Stopping):
            _call(paths, "down", {}, deadline)
        _await_end(paths, status["supervisor"]["pid"], deadline)
        return None
    if stored is not None:
        check_beginning(config, stored[0])
        _check_access(config, stored[0])
    if config.nodes != len(status["nodes"]) and not status["operation"]:
        raise Conflict(
            f"cluster {config.name!r} is running with {len(status['nodes'])} nodes, not "
            f"{config.nodes}",
            hint=Hint(
                either(command("add"), command("remove", "NODE")), "; or use another name (-c)"
            ),
            data={"settings": ["nodes"]},
        )
    for reason in status["health"]["reasons"]:
        if reason["code"] == "certificate":  # waiting would not help
            raise StartFailed(reason["text"], hint=reason["hint"])
    if status["state"] != "READY":
        try:
            _call(paths, "start", {"nodes": ["down"]}, deadline)
            _await_ready(paths, deadline)
            status = _status(paths, deadline)
        except (NotRunning, Stopping):
            _await_end(paths, status["supervisor"]["pid"], deadline)
            return None
    location = config.backup_to or (stored[0].backup_to if stored else "")
    warnings = credentials.offer(location, partial(_call, paths, deadline=Deadline(IDLE_S * 2e3)))
    ms = (time.monotonic() - began) * 1e3
    found = {"phase": "already-up", "ms": ms, "status": status}
    return cast("Progress", found | {"warnings": warnings} if warnings else found)


def _is_superseded(wanted: ClusterConfig, running: ClusterConfig, data: Path) -> bool:
    """Whether a supervisor has stayed after a failed start with settings that are not wanted."""
    from conclave.cluster.settings.config import changes_back, read_fallback

    fallback = read_fallback(data / "cluster.json")
    if fallback is None or not fallback.is_due or wanted.ephemeral:
        return False
    same_seed = (wanted.seed_path, wanted.seed_state) == (running.seed_path, running.seed_state)
    return bool(changes_back(running, wanted)) or not same_seed


def _await_ready(paths: ClusterPaths, deadline: Deadline) -> None:
    """The timeout of `wait` is fixed, so the call is repeated if it has reported progress."""
    while True:
        wait = {"condition": "ready", "timeout_ms": int(deadline.left_s * 1e3)}
        try:
            return _call(paths, "wait", wait, deadline)
        except WaitTimeout as error:
            if isinstance(error, Unresponsive) or deadline.left_s < POLL_S:
                raise


def _is_ephemeral(paths: ClusterPaths) -> bool:
    """Whether the running cluster is ephemeral. Also true if it has just ended."""
    try:
        return bool(read_json(paths.pointer)["ephemeral"])
    except FileNotFoundError:
        return True


def _check_access(wanted: ClusterConfig, stored: ClusterConfig) -> None:
    """Check that a running cluster is reached as requested."""
    if wanted.is_connected:
        raise Conflict(f"another command has just connected {wanted.name!r}", hint=command("ls"))
    if wanted.tls != stored.tls:
        how = "with TLS" if stored.tls.on else "without TLS"
        raise Conflict(
            f"cluster {stored.name!r} is running {how}, and its TLS settings cannot change while "
            "it runs",
            hint=then(command("down"), again()),
            data={"settings": ["own", "cert_file"]},
        )


def _is_own_lock(error: Held, paths: ClusterPaths) -> bool:
    """Whether the lock belongs to a supervisor of this cluster, which another command starts or
    stops."""
    if error.data.get("pid") == holder(paths.pid) or holder(paths.lock) is None:
        return True
    # It may have another XDG_RUNTIME_DIR.
    return os.path.exists(paths.inner_socket) and belongs_to(paths.data, paths.runtime.name)


def _await_supervisor(paths: ClusterPaths, deadline: Deadline) -> None:
    """Wait until the other supervisor answers or has ended. It may create stores first."""
    watch = StoreWatch(paths.saved)
    while holder(paths.pid) is not None or holder(paths.lock) is not None:
        with suppress(NotRunning):
            _status(paths, deadline)
            return
        with deadline.following():
            watch.look("another command is creating the stores")
        if not deadline.left_s:
            raise WaitTimeout(
                "timed out waiting for the cluster, which another command started, to become ready"
            )
        time.sleep(POLL_S)


def _await_end(paths: ClusterPaths, pid: int, deadline: Deadline) -> None:
    """Wait until a stopping supervisor has ended."""
    while pid in (holder(paths.pid), holder(paths.lock)):
        if not deadline.left_s:
            raise WaitTimeout(f"timed out waiting for supervisor {pid} to exit")
        time.sleep(POLL_S)


def _spawn(
    config: ClusterConfig,
    paths: ClusterPaths,
    owner: int | None,
    conclave: Sequence[str],
    environment: Mapping[str, str],
) -> int:
    """Start the supervisor; returns its progress pipe."""
    from conclave.cluster.client import fork_server

    with usable(paths.data):
        make_data_folder(config, paths)
        log = open_log(paths.supervisor_log)
    try:
        return fork_server.fork_supervisor(config.document(), owner, log, conclave, environment)
    finally:
        os.close(log)


def _read_progress(reader: int, deadline: Deadline) -> Iterator[dict[str, Any]]:
    """Yield the supervisor's lines, except the steps within a phase, which are reported."""
    rest, doing = b"", "starting the supervisor"
    while True:
        if not readable(reader, timeout_s=deadline.left_s):
            idle = "" if deadline.fixed else f"no progress for {deadline.limit_ms / 1e3:g} s; "
            raise WaitTimeout(
                f"timed out waiting for the cluster to become ready ({idle}last step: {doing})",
                hint=command("up", timeout=f"{max(60, 2 * deadline.limit_ms / 1e3):.0f}s"),
            )
        content = os.read(reader, 65_536)
        if not content:
            return
        *complete, rest = (rest + content).split(b"\n")
        for line in map(json.loads, complete):
            if "step" not in line:
                yield line
            if step := _step_of(line):
                doing = step.activity
                with deadline.following():
                    report(*step)


def _step_of(line: dict[str, Any]) -> Step | None:
    if line.get("phase") in NEXT_PHASE:
        return Step(NEXT_PHASE[line["phase"]], 0)
    return Step(*line["step"]) if "step" in line else None


def _await_pid(reader: int) -> int | None:
    """The pidfd of a supervisor that has not sent its pid yet when the launcher gives up."""
    with suppress(WaitTimeout, ProcessLookupError):
        for line in _read_progress(reader, Deadline(UNDO_TIMEOUT_S * 1e3, fixed=True)):
            if "pid" in line:
                return syscalls.pidfd_open(line["pid"])
    return None


def _stop_supervisor(daemon: int | None) -> None:
    """Stop a supervisor that this launcher started. By pidfd, because its pid may have been
    reused."""
    if daemon is None:
        return
    with suppress(ProcessLookupError):
        syscalls.pidfd_send_signal(daemon, signal.SIGTERM)
        readable(daemon, timeout_s=UNDO_TIMEOUT_S)


def make_data_folder(config: ClusterConfig, paths: ClusterPaths) -> None:
    """Create the data directory. Another account must not have created it: it could read the data,
    and place symbolic links in it.

    Raises:
        Conflict: it belongs to another user.
        OSError: it cannot be created.
    """
    if config.ephemeral:
        private_folder(paths.data.parent)
        private_folder(paths.data)
    else:
        make_folder(paths.data)
        owner = paths.data.stat().st_uid
        if not is_trusted(owner) and not paths.config.exists():
            raise Conflict(
                f"{paths.data} belongs to {user_name(owner)}, who could read the data",
                hint=Hint(
                    "use a new subdirectory: ", command("up", data=str(paths.data / config.name))
                ),
                data={"path": str(paths.data), "owner": owner},
            )


def _status(paths: ClusterPaths, deadline: Deadline) -> dict[str, Any]:
    return request_json(
        own_socket(paths.runtime, paths.data),
        "GET",
        "/v1/status",
        timeout_s=min(SILENCE_S, deadline.left_s + LATE_S),
        otherwise=lambda: paths.inner_socket,
    )


def _call(paths: ClusterPaths, method: str, params: dict[str, Any], deadline: Deadline) -> None:
    deadline_ms = int(deadline.left_s * 1e3)
    patience = Patience(deadline.left_s + UNDO_TIMEOUT_S)
    patience.extends = not deadline.fixed
    call = {"id": 1, "method": method, "params": params, "deadline_ms": deadline_ms}
    content = json.dumps(call).encode()
    with deadline.following():
        request_json(
            own_socket(paths.runtime, paths.data),
            "POST",
            "/v1/rpc",
            content,
            timeout_s=patience,
            otherwise=lambda: paths.inner_socket,
        )
