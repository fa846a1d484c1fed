"""The command `reconfigure`: gives a running cluster other settings, one node at a time.

    check ─► record the intent ─► the first node restarts ─► cluster.json ─► the others restart
                                     └─ it fails: it restarts with the old settings

Until the first node has caught up, every other node starts with the old settings. From then on,
every node starts with the new ones, whatever starts it. A node that is down stays down. The change
is complete when no node runs with old settings. If a later node fails, the change is unfinished
until that node is back: a return to the old settings would need restarts too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from shlex import quote
from typing import Any, Final

from conclave.atomic_file import sync_path
from conclave.cluster.directories.space import DiskLow, check_room
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.host.refusal import refusal as disk_refusal
from conclave.cluster.members.commands import Commands
from conclave.cluster.members.rolling import Rolling
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.methods.cluster import Reconfigure
from conclave.cluster.methods.nodes import RestartNodes
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    Degraded,
    PartlyDone,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.model.hints import (
    DEFRAG,
    NOSPACE,
    Hint,
    again,
    command,
    either,
    separated,
    then,
)
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.model.state import State
from conclave.cluster.operations.caller import without_caller
from conclave.cluster.operations.reconciliation import Unfinished
from conclave.cluster.operations.requests import Requests
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.upgrade import check_release
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, check_new_backups
from conclave.cluster.settings.live_change import differences, needs_restart, refusal
from conclave.cluster.settings.metrics_listen import check_new_metrics_port
from conclave.cluster.supervisor.table import Node
from conclave.node.config import QUOTA_BYTES
from conclave.progress import report

ALL_NODES: Final = RestartNodes(nodes=("all",), rolling=True)
LOG_LINES: Final = 50
UNCHANGED: Final = "the settings have not changed"


class SettingsChange:
    """The intent of a change that no node has worked with yet, in `saved/.settings.json`.

    Afterwards `cluster.json` has the settings, and is the only record that the change needs: a new
    supervisor starts all nodes with them. Only the holder of `supervisor.lock` writes the file.

    Raises:
        Conflict: the file is corrupt.
        OSError: it cannot be read or written.
    """

    def __init__(self, paths: ClusterPaths, config: ClusterConfig) -> None:
        """A field is left out if `config` no longer has its old value: `up` has set it since."""
        self._path = paths.saved / ".settings.json"
        self.settings: Mapping[str, Any] = {}
        """The new values by field; empty = there is no intent."""
        now = config.document()
        try:
            fields = read_json(self._path)["fields"].items()
            self.settings = {name: new for name, (old, new) in fields if now[name] == old}
        except (FileNotFoundError, NotADirectoryError):
            return
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise Conflict(
                f"{self._path}, the record of a change of settings, is corrupt: {error}",
                hint=then(f"rm {quote(str(self._path))}", again()),
            ) from error
        if not self.settings:
            self.clear()

    def record(self, config: ClusterConfig, settings: Mapping[str, Any]) -> None:
        """Replace the intent. `config` has the old values."""
        old = config.document()
        inner_folder(self._path.parent)
        sync_path(self._path.parent.parent)
        fields = {name: [old[name], new] for name, new in settings.items()}
        write_json(self._path, {"format": 1, "fields": fields})
        self.settings = settings

    def clear(self) -> None:
        """Forget the intent."""
        self.settings = {}
        if self._path.exists():
            self._path.unlink()
            sync_path(self._path.parent)


class Reconfiguration:
    """The changes of one cluster. Implements `Reconciler`."""

    def __init__(
        self,
        commands: Commands,
        registry: NodeRegistry,
        paths: ClusterPaths,
        requests: Requests,
        transfers: Transfers,
        turns: Turns,
        try_backups: Callable[[ClusterConfig, ClusterConfig], Awaitable[list[str]]],
    ) -> None:
        """Register the command. `try_backups` gets the new and the old settings. It returns the
        warnings about the destination, or refuses it."""
        self._try_backups = try_backups
        self._commands = commands
        self._supervisor = commands.supervisor
        self._registry = registry
        self._paths = paths
        self._requests = requests
        self._transfers = transfers
        self._turns = turns
        self._intent = SettingsChange(paths, registry.config)
        self._is_spreading = False
        """`cluster.json` has new settings, and nodes may still run with the old ones."""
        self._error: ClusterError | None = None
        self._failed: Node | None = None
        """A later node that has not come back. No attempt restarts another one meanwhile."""
        commands.dispatcher.handle(Reconfigure, self._reconfigure)

    def unfinished(self) -> list[Unfinished]:
        if not (self._intent.settings or self._is_spreading):
            return []
        text = "'up --rolling' is in progress"
        if (error := self._error) is not None:
            hint = (error.advice or command("wait", "healthy")).on(self._registry.config.name)
            text = f"'up --rolling' is unfinished: {error.message}; next: {hint}"
            return [Unfinished("reconfigure", text, hint)]
        return [Unfinished("reconfigure", text)]

    async def attempt(self) -> None:
        failed = self._failed
        if failed and failed.state is not State.RUNNING and not failed.removed and self._outdated():
            return
        try:
            await self._change({})
        except DiskLow as error:
            self._error = error
        except (BadRequest, Conflict, StartFailed) as error:  # another attempt would fail too
            self._cancel(error)
        except ClusterError as error:
            self._error = self._error if self._is_spreading else error

    async def _reconfigure(self, params: Reconfigure) -> Reconfigured:
        began_ms = self._supervisor.events.now_ms()
        try:
            done = await self._turns.run("up --rolling", lambda: self._change(params.settings))
        except OSError as error:
            raise disk_refusal(error, self._paths.data) from error
        return {**done, "ms": round(self._supervisor.events.now_ms() - began_ms, 3)}

    async def _change(self, settings: Mapping[str, Any]) -> Reconfigured:
        """Make a change together with the unfinished one. Needs the turn."""
        self._supervisor.check_not_stopping()
        old, inherited = self._registry.config, self._intent.settings
        new = ClusterConfig.from_document({**old.document(), **inherited, **settings})
        changed, restarted = differences(old, new), list[str]()
        warnings = list[str]()
        if changed:
            await self._check(old, new)
            if new.begins_backups(old):
                warnings = await self._try_backups(new, old)
        elif not self.unfinished():
            return {"changed": [], "restarted": [], "warnings": [], "ms": 0.0}
        with without_caller():
            if needs_restart(old, new) and len(self._outdated(new)) == len(self._live()):
                await self._try_on_first_node(new, restarted)
            else:  # no node reads the settings, or one already works with them
                self._commit(new)
            await self._spread(restarted)
        warnings += self._warnings(changed, restarted)
        return {"changed": sorted(changed), "restarted": restarted, "warnings": warnings, "ms": 0.0}

    # Checks.

    async def _check(self, old: ClusterConfig, new: ClusterConfig) -> None:
        if error := refusal(old, new):
            raise error
        await asyncio.to_thread(check_new_backups, new, old)
        await asyncio.to_thread(check_new_metrics_port, new.metrics_listen, old.metrics_listen)
        if not needs_restart(old, new):
            return
        await asyncio.to_thread(self._commands.engine.check_settings, new)
        if release := self._commands.engine.release_with(new):
            last = {node.name: node.version for node in self._supervisor.nodes}
            await check_release(self._requests, last, last.keys(), release)
        if new.quota_backend_bytes != old.quota_backend_bytes:
            await self._check_quota(_quota_bytes(new))
        supervisor = self._supervisor
        for node in supervisor.nodes.serving:  # on a full disk, it would not start again
            folder = self._paths.folder(node.name)
            await asyncio.to_thread(check_room, f"the restart of {node.name}", folder, 0)
            with self._registry.trying(node.name, new):
                await self._commands.gate.check_return(node.name)
        with suppress(WaitTimeout):  # an election may be under way
            await supervisor.until(
                lambda: supervisor.health.ready() or supervisor.nodes.lacks_quorum,
                supervisor.health.limits.commit_ms,
                "health",
            )
        if not supervisor.health.ready():
            raise Degraded(
                supervisor.with_obstacles(f"{UNCHANGED}, because the cluster does not serve"),
                hint=command("health"),
            )

    async def _check_quota(self, quota_bytes: float) -> None:
        for node in self._supervisor.nodes.serving:
            if (size := await self._database_bytes(node)) >= quota_bytes:
                raise Conflict(
                    f"the database of {node.name} has {size} bytes, so puts would fail with "
                    f"NOSPACE under a quota of {quota_bytes}",
                    hint=Hint(
                        "use a larger quota, or discard old revisions first: ",
                        separated(" && ", command("compact"), DEFRAG),
                    ),
                )

    async def _database_bytes(self, node: Node) -> int:
        """A node's page is up to 5 s old. It counts only if the node does not tell its size, such
        as a real etcd that requires a login."""
        with suppress(ClusterError):
            size, _ = await self._requests.database_bytes(node)
            return size
        return totals.database_bytes if (totals := node.page.totals()) else 0

    # Steps.

    async def _try_on_first_node(self, new: ClusterConfig, restarted: list[str]) -> None:
        """Commit the settings if a node works with them. Otherwise, nothing changes."""
        old, inherited = self._registry.config, self._intent.settings
        self._intent.record(old, differences(old, new))
        self._error = None
        rolling = self._rolling()
        node = rolling.first(self._live())
        try:
            await rolling.prepare(node)
        except ClusterError as error:
            self._supervisor.check_not_stopping()
            if inherited:
                self._intent.record(old, inherited)
            else:
                self._cancel(error)
            raise type(error)(
                f"{UNCHANGED}: {node.name}: {error.message}", hint=error.advice
            ) from None
        try:
            with self._registry.trying(node.name, new):
                await self._restart(rolling, node, restarted)
                self._commit(new)
        except (ClusterError, OSError) as error:
            self._supervisor.check_not_stopping()  # the next supervisor tries again
            raise await self._return(rolling, node, error) from error

    async def _return(
        self, rolling: Rolling, node: Node, failure: ClusterError | OSError
    ) -> StartFailed:
        """Restart the first node with the old settings; returns the error of the change."""
        name, log = node.name, last_lines(self._paths.log(node.name), LOG_LINES)
        if isinstance(failure, OSError):
            reason, log = disk_refusal(failure, self._paths.data).message, []
        else:
            reason = f"{name} has failed with the new ones: {failure.message}"
        error = StartFailed(
            f"{UNCHANGED}, because {reason}",
            hint=command("logs", name),
            data={"log": log},
        )
        try:
            self._cancel(error)
        finally:
            try:
                await rolling.restart(node, ALL_NODES.timeout_ms)
                error.message += f"; {name} runs with the old settings again"
            except ClusterError as second:
                error.message += f"; {name} fails with the old settings too: {second.message}"
        return error

    def _commit(self, new: ClusterConfig) -> None:
        if differences(self._registry.config, new):
            self._registry.save_settings(new)
            self._supervisor.use(self._registry.config)
        self._is_spreading = True
        with suppress(OSError):  # the next supervisor ignores an intent that is fulfilled
            self._intent.clear()

    async def _spread(self, restarted: list[str]) -> None:
        """Restart the nodes that run with old settings.

        Raises:
            PartlyDone: a node has not come back, or the quorum needs the next one.
        """
        self._failed = None
        while waiting := self._outdated():
            rolling = self._rolling()
            node = rolling.first(waiting)
            try:
                await rolling.prepare(node)
                self._error = None
                if node in self._outdated():  # else it has exited or restarted in the meantime
                    self._failed = node
                    await self._restart(rolling, node, restarted)
                    self._failed = None
            except ClusterError as error:
                self._supervisor.check_not_stopping()
                if not (node.leaving or node.removed):
                    raise self._stuck(node, error, restarted) from error
        self._finish()

    def _stuck(self, node: Node, error: ClusterError, restarted: Sequence[str]) -> PartlyDone:
        name, hint = node.name, error.advice
        data: dict[str, object] = {"done": restarted, "failed": {name: error.message}}
        if not node.live:
            hint = either(command("start", name), command("replace", name))
            data["log"] = last_lines(self._paths.log(name), LOG_LINES)
        self._error = ClusterError(f"{name}: {error.message}", hint=hint)
        text = f"{self._error.message}; the new settings are remembered"
        if waiting := [each.name for each in self._outdated()]:
            text += f", and the supervisor restarts {' '.join(waiting)} as soon as that is safe"
        else:
            self._finish()
        return PartlyDone(text, hint=hint, data=data)

    async def _restart(self, rolling: Rolling, node: Node, restarted: list[str]) -> None:
        report(f"restarting {node.name}", len(restarted), len(self._live()))
        await rolling.restart(node, ALL_NODES.timeout_ms)
        restarted.append(node.name)

    def _finish(self) -> None:
        self._is_spreading, self._error, self._failed = False, None, None
        self._supervisor.events.append("change.finished", command="reconfigure")

    def _cancel(self, error: ClusterError) -> None:
        if self._intent.settings and not self._supervisor.closing:
            self._error = None
            self._intent.clear()
            events = self._supervisor.events
            events.append("change.cancelled", command="reconfigure", reason=error.message)

    # The actual state.

    def _rolling(self) -> Rolling:
        """For the present nodes."""
        return Rolling(self._commands, self._transfers, ALL_NODES, "restarted", can_force=False)

    def _live(self) -> list[Node]:
        """The nodes that have a process, and keep it."""
        nodes = (node for node in self._supervisor.nodes if node.live and not node.leaving)
        return [node for node in nodes if node.state is not State.STOPPING]

    def _outdated(self, config: ClusterConfig | None = None) -> list[Node]:
        """The nodes that need a restart to have some settings, by default the remembered ones."""
        wanted, started_with = config or self._registry.config, self._registry.started_with
        return [e for e in self._live() if needs_restart(started_with.get(e.name, wanted), wanted)]

    def _warnings(self, changed: Mapping[str, Any], restarted: Sequence[str]) -> list[str]:
        nodes, warnings = self._supervisor.nodes, []
        name = self._registry.config.name
        if restarted and nodes.voters <= 2:
            warnings.append(
                "the cluster was unavailable during each restart, because it has fewer than "
                "three voters"
            )
        if restarted and (down := [node.name for node in nodes if not node.live]):
            warnings += [f"{each} is down, and gets the settings when it starts" for each in down]
        reasons = self._supervisor.health.look()["reasons"]
        is_full = any(each.get("alarm") == "NOSPACE" for each in reasons)
        if "quota_backend_bytes" in changed and is_full:
            hint = command("alarm.disarm").on(name)
            warnings.append(f"{NOSPACE}; to accept them with the new quota: {hint}")
        return warnings


def _quota_bytes(config: ClusterConfig) -> float:
    quota = config.quota_backend_bytes or QUOTA_BYTES
    return quota if quota > 0 else float("inf")
