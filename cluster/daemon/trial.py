"""Keeps new settings only if the cluster becomes ready with them.

    begin ──► on trial ──► the cluster is ready ──► the settings are remembered
                  └──────► the supervisor exits ──► `roll_back`

During a trial, `cluster.json` has the new settings, which operations need, and a `Fallback`.
If the supervisor is killed, the next one rolls back.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.resources.ports import recall, remember
from conclave.cluster.resources.served_nodes import read_served
from conclave.cluster.settings.config import (
    OF_SEED_STATE,
    ClusterConfig,
    ClusterPaths,
    Fallback,
    Identity,
    changes_back,
    load,
    read_fallback,
    write,
)
from conclave.cluster.settings.engine_defaults import default_config


class Trial:
    """The settings of one supervisor, which holds the lock of the data directory."""

    def __init__(self, paths: ClusterPaths) -> None:
        self._paths = paths
        self._fallback: Fallback | None = None
        self._is_first = False
        self._has_worked = False

    def begin(self, config: ClusterConfig, *, moves_ports: bool) -> None:
        """Record the way back, before any file has the new settings."""
        stored = load(self._paths.config)
        assert stored is not None
        ports = None
        with suppress(ClusterError):  # new ports replace a corrupt file
            ports = recall(self._paths.ports) if moves_ports else None
        if (settings := changes_back(config, stored[0])) or ports:
            self._fallback = Fallback(settings, ports or [])
            write(self._paths.config, *stored, self._fallback)

    def begin_first(self, config: ClusterConfig) -> None:
        """Begin for a new cluster. It falls back to the defaults, but keeps its ports."""
        for left_over in (self._paths.ports, self._paths.peer_ports):
            left_over.unlink(missing_ok=True)
        usual = replace(
            default_config(config.name, config.engine),
            host=config.host,
            port_base=config.port_base,
            etcd_path=config.etcd_path if config.seed_path else "",  # its release makes the stores
        )
        settings = changes_back(config, usual)
        keeps_stores = config.capabilities.runs_members and not config.ephemeral
        if (settings or config.seed_path) and keeps_stores:
            self._fallback, self._is_first = Fallback(settings, []), True

    def save(self, config: ClusterConfig, identity: Identity) -> None:
        """Write the settings with which the nodes start."""
        write(self._paths.config, config, identity, self._fallback)

    def confirm(self) -> None:
        """Remember the settings, because the cluster is ready."""
        self._has_worked = True
        if self._fallback is not None:
            self._record(None)

    def abandon(self) -> None:
        """Let the next `up` replace this supervisor: its start has failed, or has no launcher."""
        if self._fallback is not None and not self._has_worked:
            self._record(self._fallback._replace(is_due=True))

    def refuse_snapshot(self) -> None:
        """Forget the digest and the options of a snapshot that has failed at once, so that the
        user can correct them. Its path and state stay, or a plain `up` would start without data."""
        if self._fallback is not None and self._is_first:
            forgotten = dict.fromkeys(("seed_digest", "etcd_path"), "")
            options = dict.fromkeys(("keep_revisions", "skip_hash_check"), False)
            settings = {**self._fallback.settings, **forgotten, **options}
            self._record(self._fallback._replace(settings=settings))

    def end(self) -> None:
        """Leave the last settings that worked."""
        if self._has_worked:
            self.confirm()  # again, if the disk was full
        elif self._fallback is not None:
            with _logging_failure():
                roll_back(self._paths)

    def _record(self, fallback: Fallback | None) -> None:
        with _logging_failure():
            if stored := load(self._paths.config):
                write(self._paths.config, *stored, fallback)
                self._fallback = fallback


def roll_back(paths: ClusterPaths) -> None:
    """Return to the last settings that worked, if others are on trial."""
    fallback = read_fallback(paths.config)
    if fallback is not None and (stored := load(paths.config, falls_back=True)):
        if fallback.ports:
            remember(paths.ports, fallback.ports)
        write(paths.config, *stored, None)


def may_begin_again(wanted: ClusterConfig, stored: ClusterConfig, paths: ClusterPaths) -> bool:
    """Whether another size, engine or snapshot is wanted for a cluster that never had data."""
    names = ("nodes", "engine", "seed_path", "keep_revisions", *OF_SEED_STATE)
    # A refused file has no digest, and the user may have replaced it.
    is_unread = not stored.seed_digest and os.path.isfile(stored.seed_path)
    same = not is_unread and all(getattr(wanted, name) == getattr(stored, name) for name in names)
    if same or (stored.seed_path and not wanted.seed_path) or not paths.started.exists():
        return False
    stores = (*paths.data.glob("n*/db*"), *paths.saved.glob("*"), *paths.aside.glob("*"))
    return not stores and not read_served(paths.started)


@contextmanager
def _logging_failure() -> Iterator[None]:
    """A full disk must not stop the cluster. The file then keeps its fallback."""
    try:
        yield
    except (OSError, ValueError, ClusterError) as error:
        sys.stderr.write(f"cannot record which settings have worked: {error}\n")
