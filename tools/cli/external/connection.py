"""Starts the supervisor of a connected cluster, for `conclave connect` and `conclave up`.

New settings are tried by a single look first. So a mistake leaves nothing behind, and does not end
a connection that works. Stored settings are used even while the cluster does not respond.
"""

from __future__ import annotations

import dataclasses
import os
import time
from contextlib import suppress
from typing import Final

import click
from msgspec import to_builtins
from msgspec.structs import replace

from conclave.cluster.client import credentials
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.launch import launch
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.directories.missing import check_location
from conclave.cluster.engine.external.description import ExternalCluster, Secrets, described_in
from conclave.cluster.engine.external.history import Record
from conclave.cluster.engine.external.history_file import HistoryFile
from conclave.cluster.engine.external.look import Look, look
from conclave.cluster.entry.rights import try_backups
from conclave.cluster.host import exit_message
from conclave.cluster.methods.cluster import Down, StoppedCluster
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    Degraded,
    NotRunning,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.model.external import replaced_hint
from conclave.cluster.model.hints import command, separated
from conclave.cluster.settings.config import (
    ClusterConfig,
    check_new_backups,
    load,
    other_kind,
)
from conclave.cluster.settings.metrics_listen import check_new_metrics_port
from conclave.tools.cli.external.access import (
    VARIABLES,
    Options,
    described,
    with_stored,
    with_variables,
)
from conclave.tools.cli.framework.session import Session
from conclave.tools.own_program import conclave_command
from conclave.tools.settings.cluster_options.backups import chosen_backups
from conclave.tools.terminal.view.health_view import health_lines
from conclave.tools.terminal.view.table import printable
from conclave.wording import counted

HAND_OVER_S: Final = 90.0


class Connection:
    """One named connection.

    Args:
        accepts_other: the name may pass to another cluster. That needs the user's word.

    Raises:
        Conflict: the name is that of a local cluster.
    """

    def __init__(self, name: str, *, accepts_other: bool = True) -> None:
        self._accepts_other = accepts_other
        self._name = name
        self.client = ClusterClient(name)
        self.warnings: list[str] = []
        check_location(name, None)
        directory = describe(name).directory
        config, _ = load(directory / "cluster.json") or (None, None)
        if config is not None and not config.capabilities.follows_members:
            raise other_kind(config)
        self._config = config
        self._stored = None
        with suppress(BadRequest):  # new endpoints replace a corrupt description
            self._stored = None if config is None else described_in(config)
        self._record = HistoryFile(directory, self._stored).record if self._stored else Record()
        self._accepts_loss = False
        self.was_running, self._login = False, None
        with suppress(NotRunning):
            self._login, self.was_running = self.client.login(), True

    def open(self, options: Options, *, attached: bool = False) -> None:
        """Start the supervisor, or replace one that has other settings.

        Args:
            attached: it ends with this process.
        """
        earlier = self._config or ClusterConfig(name=self._name, engine="etcd")
        chosen = chosen_backups(options, earlier)
        if options.get("metrics_listen") is not None:
            chosen["metrics_listen"] = options["metrics_listen"]
        settings = dataclasses.replace(earlier, **chosen)
        check_new_backups(settings, earlier)
        self.warnings += try_backups(settings, reconnects=True)
        check_new_metrics_port(settings.metrics_listen, earlier.metrics_listen)
        self._accepts_loss = bool(options.get("accept_data_loss"))
        cluster, secrets = self._wanted(options)
        cluster = self._with_history(cluster)
        was_allowed = self._stored is not None and self._stored.allows_maintenance
        if was_allowed and not cluster.allows_maintenance and options["allow_maintenance"] is None:
            self.warnings.append(
                "maintenance is no longer allowed, because --endpoints and --target replace all "
                f"settings; to allow it: {command('connect', self._name, allow_maintenance=True)}"
            )
        settings = dataclasses.replace(settings, auto_repair=self._repairs(options, cluster))
        config = cluster.within(settings)
        if self.was_running:
            self._offer_credentials(config)
            has_password = self._login is None or self._login[1] == secrets.password
            is_same = self._is_stored(cluster) and settings == earlier
            if is_same and self._continues(cluster) and has_password and not cluster.target_file:
                return
        stopped = self._hand_over(config, secrets) if self.was_running else None
        if not (stopped and stopped.get("relaunches")):
            owner = os.getpid() if attached else None
            held = stopped.get("variables") if stopped else None
            with secrets.passed():
                conclave = conclave_command()
                list(launch(config, owner=owner, conclave=conclave, bucket_variables=held))
        if config.backup_every_ms:
            self._check_backup_rights()

    def reopen(self, *, attached: bool = False, auto_repair: bool | None = None) -> None:
        """Start the supervisor with the stored settings, unless it runs and none changes."""
        if not self.was_running or auto_repair is not None:
            others = ("password", "password_file", "metrics_endpoints", "allow_maintenance")
            options = dict.fromkeys((*VARIABLES, *others, "target"))
            self.open({**options, "auto_repair": auto_repair}, attached=attached)
        elif self._config:
            self._offer_credentials(self._config)

    def _offer_credentials(self, config: ClusterConfig) -> None:
        self.warnings += credentials.offer(
            config.backup_to, lambda method, params: self.client.call(method, **params)
        )

    def _with_history(self, cluster: ExternalCluster) -> ExternalCluster:
        """Only the user's word ends the stored history, because scripts repeat `connect`."""
        history = self._stored.history if self._stored else 0
        if not self._accepts_loss:
            return replace(cluster, history=history)
        if self._record.change is not None:
            self.warnings.append(f"a possible loss of data is accepted: {self._record.change}")
        return replace(cluster, history=history + 1)

    def _continues(self, cluster: ExternalCluster) -> bool:
        """Whether it has the stored ID and history."""
        if (stored := self._stored) is None:
            return False
        return (stored.cluster_id, stored.history) == (cluster.cluster_id, cluster.history)

    def _repairs(self, options: Options, cluster: ExternalCluster) -> bool:
        """The setting `auto_repair`. It ends with the permission for maintenance."""
        wanted, was_on = options.get("auto_repair"), bool(self._config and self._config.auto_repair)
        if wanted and not cluster.allows_maintenance:
            raise click.UsageError("--auto-repair requires --allow-maintenance")
        if wanted is None and was_on and not cluster.allows_maintenance:
            self.warnings.append("--auto-repair is turned off, because it requires maintenance")
        is_on = cluster.allows_maintenance and (was_on if wanted is None else wanted)
        if is_on and not cluster.target_file:
            self.warnings.append("--auto-repair needs --target to start or replace a member")
        return is_on

    def _hand_over(self, config: ClusterConfig, secrets: Secrets) -> StoppedCluster:
        """End the running supervisor, which may start its successor."""
        wanted = {"settings": config.document(), "secrets": to_builtins(secrets, str_keys=True)}
        with self.client.supervisor_process() as old:
            stopped = self.client.send(Down(reconnect=wanted))
            if not old.wait(time.monotonic() + HAND_OVER_S):
                text = f"timed out waiting for supervisor {old.pid} to exit"
                raise WaitTimeout(text, hint=command("status").on(self._name))
        if stopped.get("relaunches") and (reason := exit_message.read(self.client.runtime)):
            raise StartFailed(reason, hint=command("connect", self._name))
        return stopped

    def _check_backup_rights(self) -> None:
        from conclave.cluster.backups.jobs import lacks_root
        from conclave.cluster.operations.access import Access  # few connections need them

        if lacks_root(Access(self.client.status(), self.client.token()["token"])):
            self.warnings.append(
                "the backups will fail, because the user lacks the role root; "
                f"try: {command('connect', self._name, user='root')}"
            )

    def _wanted(self, options: Options) -> tuple[ExternalCluster, Secrets]:
        allowed = options["allow_maintenance"]
        if self._config and not (options["endpoints"] or options["target"]):
            described_in(self._config)  # raises if it is corrupt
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
        machines = file.machines() if allows_maintenance else {}
        for each in cluster.members if allows_maintenance else ():
            machine = machines.get(each.name)
            if (
                reason := machine.restart_refusal
                if machine
                else "it was not found in the target file"
            ):
                self.warnings.append(f"{each.name} cannot be restarted: {reason}")
        for name in sorted(machines.keys() - {each.name for each in cluster.members}):
            self.warnings.append(f"{name} is in the target file, but not in the member list")
        return cluster, Secrets(password=file.password, machines=machines)

    def _is_stored(self, cluster: ExternalCluster) -> bool:
        """Whether the user's settings are the stored ones."""
        stored = self._stored
        if stored is None:
            return False
        return _with_findings(cluster, stored) == stored

    def _with_members(self, cluster: ExternalCluster, password: str) -> ExternalCluster:
        """Add the cluster's ID and its members. The stored members lead to a cluster whose first
        endpoints are gone."""
        stored = self._stored
        if stored is None or stored.endpoints != cluster.endpoints:
            return self._accepted(look(cluster, password, Look.description))
        known = _with_findings(cluster, stored)
        if self._accepts_loss:
            with suppress(Conflict):  # a cluster with another ID follows below
                return _look_anew(known, password)
        try:
            return look(known, password, Look.description, self._record)
        except Conflict:
            if self._accepts_other:
                return self._accepted(_look_anew(replace(known, cluster_id=0), password))
        except Degraded:
            same = replace(cluster, allows_maintenance=stored.allows_maintenance)
            if not self._is_stored(replace(same, etcd_path=stored.etcd_path)):
                raise
        return known  # its health and its metrics say what is wrong

    def _accepted(self, found: ExternalCluster) -> ExternalCluster:
        """A restore gives a cluster a new ID, so the name may pass to another one.

        Raises:
            Conflict: the stored cluster still serves, or this is not `conclave connect`.
        """
        stored, name = self._stored, self._name
        if stored is None or stored.cluster_id in (0, found.cluster_id):
            return found
        old, new = f"{stored.cluster_id:x}", f"{found.cluster_id:x}"
        text = f"{name!r} names cluster {old}, but the endpoints belong to cluster {new}"
        if not self._accepts_other:
            raise Conflict(text, hint=replaced_hint(name))
        if stored.endpoints != found.endpoints and self._still_serves(stored):
            raise Conflict(text, hint=f"use another name, or stop cluster {old} first")
        self.warnings.append(
            f"{name!r} now names cluster {new} instead of {old}, with the same settings; "
            "the backups of another history stay"
        )
        return found

    def _still_serves(self, stored: ExternalCluster) -> bool:
        if self.was_running:
            return self.client.health()["state"] != "unavailable"
        with suppress(ClusterError):  # without its password, only some releases tell
            return bool(look(replace(stored, user=""), "", Look.leader))
        return False


def _with_findings(cluster: ExternalCluster, stored: ExternalCluster) -> ExternalCluster:
    """The user's settings, with what earlier supervisors have learned."""
    urls = stored.peer_urls if cluster.target_file else {}
    return replace(
        cluster,
        cluster_id=stored.cluster_id,
        members=stored.members,
        peer_urls=urls,
        history=stored.history,
    )


def _look_anew(known: ExternalCluster, password: str) -> ExternalCluster:
    """The cluster that now responds where the members were."""
    last = (each.endpoint for each in known.members if each.endpoint)
    endpoints = tuple(dict.fromkeys([*known.endpoints, *last]))
    anew = replace(known, members=(), endpoints=endpoints)
    return replace(look(anew, password, Look.description), endpoints=known.endpoints)


def connected_lines(session: Session, status: StatusDocument) -> list[str]:
    """The output after a connection."""
    name, count = status["cluster"], len(status["nodes"])
    members = counted(count, "member")
    rights = "maintenance allowed" if status["connection"]["maintenance"] else "observation only"
    steps = separated(" · ", command("status"), command("health"), command("down")).on(name)
    return [
        f"{session.out('Connected', 'green', 'bold')}, {members}, {rights}",
        printable(f"  endpoints {','.join(status['endpoints']) or '-'}"),
        *health_lines(status["health"], session.out),
        f"  next: {steps}",
    ]
