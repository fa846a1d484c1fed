"""Starts the supervisor of a connected cluster, for `conclave connect` and `conclave up`.

New settings are tried by a single look first. So a mistake leaves nothing behind, and does not end
a connection that works. Stored settings are used even while the cluster does not respond.
"""

from __future__ import annotations

import dataclasses
import os
from contextlib import suppress

import click
from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.launch import launch
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.directories.missing import check_location
from conclave.cluster.engine.external.description import ExternalCluster, Secrets, described_in
from conclave.cluster.engine.external.look import Look, look
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import Conflict, Degraded, NotRunning
from conclave.cluster.model.external import replaced_hint
from conclave.cluster.settings.config import (
    ClusterConfig,
    check_new_backup_directory,
    load,
    other_kind,
)
from conclave.tools.cli.external.access import Options, described, with_stored, with_variables
from conclave.tools.cli.framework.session import Session
from conclave.tools.own_program import conclave_command
from conclave.tools.settings.cluster_options.backups import chosen_backups
from conclave.tools.terminal.view.health_view import health_lines
from conclave.tools.terminal.view.table import printable
from conclave.wording import counted


class Connection:
    """One named connection.

    Raises:
        Conflict: the name is that of a local cluster.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self.client = ClusterClient(name)
        self.warnings: list[str] = []
        check_location(name, None)
        config, _ = load(describe(name).directory / "cluster.json") or (None, None)
        if config is not None and not config.is_connected:
            raise other_kind(config)
        self._config = config
        self._stored = None if config is None else described_in(config)
        self.was_running, self._login = False, None
        with suppress(NotRunning):
            self._login, self.was_running = self.client.login(), True

    def open(self, options: Options, *, attached: bool = False) -> None:
        """Start the supervisor, or replace one that has other settings.

        Args:
            attached: it ends with this process.
        """
        earlier = self._config or ClusterConfig(name=self._name)
        backups = chosen_backups(options, earlier)
        with_backups = dataclasses.replace(earlier, **backups)
        check_new_backup_directory(with_backups, earlier)
        cluster, secrets = self._wanted(options)
        was_allowed = self._stored is not None and self._stored.allows_maintenance
        if was_allowed and not cluster.allows_maintenance and options["allow_maintenance"] is None:
            self.warnings.append(
                "maintenance is no longer allowed, because --endpoints and --target replace all "
                f"settings; to allow it: conclave connect {self._name} --allow-maintenance"
            )
        if self.was_running:
            has_password = self._login is None or self._login[1] == secrets.password
            is_same = self._is_stored(cluster) and with_backups == earlier
            if is_same and has_password and not cluster.target_file:
                return
            self.client.down()
        owner = os.getpid() if attached else None
        config = dataclasses.replace(cluster.config(self._name), **backups)
        with secrets.passed():
            list(launch(config, owner=owner, conclave=conclave_command()))
        if config.backup_every_ms:
            self._check_backup_rights()

    def _check_backup_rights(self) -> None:
        from conclave.cluster.operations.access import Access  # few connections need them
        from conclave.cluster.operations.jobs import lacks_root

        if lacks_root(Access(self.client.status(), self.client.token())):
            self.warnings.append(
                "the backups will fail, because the user lacks the role root; "
                f"try: conclave connect {self._name} --user root"
            )

    def _wanted(self, options: Options) -> tuple[ExternalCluster, Secrets]:
        allowed = options["allow_maintenance"]
        if self._stored and options["endpoints"] is None and not options["target"]:
            options = with_stored(options, self._stored)
            allowed = self._stored.allows_maintenance if allowed is None else allowed
        elif not options["target"]:
            options = with_variables(options)
        if options["target"]:
            return self._from_file(options, allows_maintenance=bool(allowed))
        if not options["endpoints"]:
            raise click.UsageError("a new connection requires --endpoints or --target")
        cluster, password = described(options, self._login)
        cluster = self._with_members(replace(cluster, allows_maintenance=bool(allowed)), password)
        return cluster, Secrets(password=password)

    def _from_file(
        self, options: Options, *, allows_maintenance: bool
    ) -> tuple[ExternalCluster, Secrets]:
        from conclave.tools.cli.external.target_file import TargetFile  # loads the drills' parser

        file = TargetFile(options)
        cluster = replace(file.cluster, allows_maintenance=allows_maintenance)
        cluster = file.with_names(self._with_members(cluster, file.password))
        processes = file.processes(cluster) if allows_maintenance else {}
        for each in cluster.members if allows_maintenance else ():
            process = processes.get(each.id)
            if reason := process.reason if process else "it was not found in the target file":
                self.warnings.append(f"{each.name} cannot be restarted: {reason}")
        return cluster, Secrets(password=file.password, processes=processes)

    def _is_stored(self, cluster: ExternalCluster) -> bool:
        """Whether the user's settings are the stored ones."""
        stored = self._stored
        if stored is None:
            return False
        return replace(cluster, cluster_id=stored.cluster_id, members=stored.members) == stored

    def _with_members(self, cluster: ExternalCluster, password: str) -> ExternalCluster:
        stored = self._stored
        if stored and self._is_stored(
            replace(cluster, allows_maintenance=stored.allows_maintenance)
        ):
            cluster = replace(stored, allows_maintenance=cluster.allows_maintenance)
            try:
                return look(cluster, password, Look.description)
            except Degraded:
                return cluster
            except Conflict as error:
                raise Conflict(error.message, hint=replaced_hint(self._name)) from None
        found = look(cluster, password, Look.description)
        if stored and found.cluster_id != stored.cluster_id:
            raise Conflict(
                f"{self._name!r} names cluster {stored.cluster_id:x}, but the endpoints "
                f"belong to cluster {found.cluster_id:x}",
                hint=f"use another name; {replaced_hint(self._name)}",
            )
        return found


def connected_lines(session: Session, status: StatusDocument) -> list[str]:
    """The output after a connection."""
    name, count = status["cluster"], len(status["nodes"])
    members = counted(count, "member")
    rights = "maintenance allowed" if status["connection"]["maintenance"] else "observation only"
    steps = " · ".join(f"conclave {each} -c {name}" for each in ("status", "health", "down"))
    return [
        f"{session.out('Connected', 'green', 'bold')}, {members}, {rights}",
        printable(f"  endpoints {','.join(status['endpoints']) or '-'}"),
        *health_lines(status["health"], session.out),
        f"  next: {steps}",
    ]
