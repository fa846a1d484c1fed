"""The supervisor's process: locks the directories, settles its configuration, and cleans up.

`cluster.__main__` calls `run` while the zygote, the process that forks the nodes, loads its
modules. The *launcher* is the program that waits for the start, such as `conclave up`.
`life` runs the cluster while the locks are held.

The order matters:
- locks before any file is read
- ports before any endpoint is published
- the management socket before the nodes, so that a failed start can be examined
- at the end: nodes, socket, zygote, directories, so that nothing is left when the locks are free
"""

from __future__ import annotations

import asyncio
import os
import signal
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from conclave.cluster.daemon.core import Setup
from conclave.cluster.daemon.directory import ClaimedDirectories, remove_recreated_logs
from conclave.cluster.daemon.life import Daemon
from conclave.cluster.daemon.startup import ProgressPipe
from conclave.cluster.daemon.trial import Trial, may_begin_again, roll_back
from conclave.cluster.entry import old_forms
from conclave.cluster.host import exit_message
from conclave.cluster.host.refusal import unusable
from conclave.cluster.management.boundary import Boundary
from conclave.cluster.management.program import NODE, Program
from conclave.cluster.members.changes.change import Changes
from conclave.cluster.model.errors import ClusterError, Stopping
from conclave.cluster.model.hints import Hint, again, command
from conclave.cluster.model.names import node_number
from conclave.cluster.process.zygote import Zygote, become_subreaper
from conclave.cluster.resources.ports import choose, reserve
from conclave.cluster.resources.served_nodes import create_record
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import (
    ANY_PORTS,
    ClusterConfig,
    ClusterPaths,
    Identity,
    reach_of,
)
from conclave.cluster.settings.reach import Reach
from conclave.cluster.settings.tls import Credentials, prepare
from conclave.cluster.stores import intent
from conclave.progress import Step, listening, throttled

if TYPE_CHECKING:
    from conclave.cluster.daemon.successor import Successor


def run(
    wanted: ClusterConfig,
    zygote: Zygote,
    progress_fd: int | None,
    launched_at: float,
    program: Program = NODE,
    *,
    owner: int | None = None,
    owner_pid: int | None = None,
) -> int:
    """Run the supervisor of one cluster; returns the exit code of the process.

    Args:
        zygote: already started and preloaded for `program`. It is stopped here in any case.
        progress_fd: the launcher's pipe, if there is a launcher.
        launched_at: when this process was started, on the monotonic clock.
        owner: pidfd of a process whose end stops the cluster.
        owner_pid: its pid, for a successor.
    """
    progress = ProgressPipe(progress_fd, Boundary.of(wanted))
    become_subreaper()
    paths = configuration.paths_of(wanted)
    try:
        try:
            successor = _run_locked(wanted, paths, zygote, progress, launched_at, program, owner)
        finally:
            zygote.stop(at_once=True)  # a start that is refused ends while the zygote still loads
    except ClusterError as error:
        # Report the error after cleanup, so that the caller can retry at once.
        progress.fail(error)
        return error.exit_code
    except OSError as error:
        # On a full disk the log may be empty, so the launcher gets the reason.
        progress.fail(unusable(Path(error.filename or paths.data), error))
        raise
    finally:
        progress.close()
    if successor is not None and owner_pid is not None:
        successor.launch(owner_pid, program.conclave)
    return 0


def _run_locked(
    wanted: ClusterConfig,
    paths: ClusterPaths,
    zygote: Zygote,
    progress: ProgressPipe,
    launched_at: float,
    program: Program,
    owner: int | None,
) -> Successor | None:
    """Run with both directories locked, and release them in any case."""
    directories = ClaimedDirectories(wanted, paths)
    paths = directories.paths
    wipe, failure, trial = wanted.ephemeral, None, Trial(paths)
    try:
        roll_back(paths)
        old_forms.convert_restore(paths)
        if not wanted.target:  # its stores are on other machines
            intent.resume(paths)
        changes = Changes(paths)
        with _reading_snapshot(progress):
            config, identity, new_base = _resolve_config(wanted, paths, changes)
        if identity is None:
            trial.begin_first(config)
        else:
            trial.begin(config, moves_ports=bool(new_base))
        reach = reach_of(config)
        credentials = _credentials(config, paths, reach)
        names = [*identity.names, *changes.by_node] if identity else config.names
        places = max(node_number(name) for name in names)  # removed nodes leave gaps
        if config.is_connected:
            reservation = reserve(config.host, [])
        else:
            reservation = choose(
                paths.ports, config.host, places, new_base, paths.peer_ports, reach.addresses
            )
        files = credentials.client if credentials is not None else None
        engine = program.engine(config, paths.for_members(), reservation, files)
        if identity is None:
            identity = engine.draw(config.names)
        trial.save(config, identity)
        if not (config.ephemeral or config.is_connected):
            create_record(paths, identity.names)
        directories.record_location()
        setup = Setup(
            config, identity, paths, reservation, zygote, program, engine, credentials, reach
        )
        daemon = Daemon(setup, trial)
        asyncio.run(daemon.run(progress, launched_at, owner))
        engine.close()
        reservation.close()
        wipe, failure = daemon.shutdown.wipe, daemon.shutdown.failure
        return daemon.shutdown.successor
    finally:
        trial.end()
        directories.leave(wipe=wipe)
        if failure:
            exit_message.leave(paths.runtime, failure)
            remove_recreated_logs(paths)


def _reading_snapshot(progress: ProgressPipe) -> AbstractContextManager[None]:
    """Report the progress of work before the event loop runs, and let SIGTERM end it."""

    def on_step(step: Step) -> None:
        if signal.SIGTERM in signal.sigpending():  # blocked by `cluster.__main__`
            raise Stopping("the cluster is being stopped", hint=command("up"))
        progress.step(step)

    return listening(throttled(on_step))


def _credentials(config: ClusterConfig, paths: ClusterPaths, reach: Reach) -> Credentials | None:
    """The certificate files of the cluster; None = TLS is off."""
    if config.target:
        from conclave.cluster.engine.external.description import described_in

        return described_in(config).credentials()
    return prepare(config.tls, paths.for_members().data, config.name, config.host, reach.names)


def _resolve_config(
    wanted: ClusterConfig, paths: ClusterPaths, changes: Changes
) -> tuple[ClusterConfig, Identity | None, int]:
    """The configuration to run, the stored identity (None = new cluster), and the first port to
    choose from (0 = keep the ports, ANY_PORTS = any)."""
    stored, identity = configuration.load(paths.config) or (None, None)
    if stored is not None and (wanted.target or stored.target):
        configuration.check_beginning(wanted, stored)
        return wanted, None, 0  # an external etcd has no data here
    if stored is not None and may_begin_again(wanted, stored, paths):
        stored, identity = None, None
    if stored is None and wanted.seed_path:
        wanted = replace(wanted, seed_digest=_seed_digest(wanted))
    if identity is not None:
        if wanted.nodes in changes.sizes(identity.names):
            wanted = wanted.resized(len(identity.names))
        identity = old_forms.repaired(paths, identity, changes)
    config = configuration.settle(wanted, stored)
    if config.port_base == ANY_PORTS:
        return replace(config, port_base=0), identity, ANY_PORTS
    known_base = stored.port_base if stored and paths.ports.exists() else 0
    return config, identity, config.port_base if config.port_base != known_base else 0


def _seed_digest(config: ClusterConfig) -> str:
    """The digest of the snapshot that a new cluster starts with. The file must not change
    afterwards. A state from scheduled backups has none until it is built.

    Raises:
        BadRequest: the file is not a valid snapshot.
        DiskLow: it is compressed, and $TMPDIR has no room to unpack it.
    """
    from conclave.cluster.engine.snapshot_input import check_checksum, open_regular, reading
    from conclave.cluster.stores.restore import seed_of

    if os.path.isdir(path := Path(config.seed_path)) or seed_of(config).needs_building:
        return ""
    with reading(path, Hint("cat > FILE  # then ", again(from_snapshot="FILE"))):
        snapshot = open_regular(path)
    check_checksum(snapshot, skip=config.skip_hash_check)
    return snapshot.digest
