"""Commands for the whole cluster: ping, status, health, leader, resolve, wait, down."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from conclave.cluster.management.condition import (
    EventCondition,
    Healthy,
    StatusCondition,
    parse,
    without_contact,
)
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.cluster import (
    Down,
    Health,
    Leader,
    Ping,
    Pong,
    Status,
    StoppedCluster,
    Wait,
)
from conclave.cluster.methods.nodes import Resolve, Resolved
from conclave.cluster.model.document import (
    ConditionMet,
    HealthDocument,
    LeaderDocument,
    StatusDocument,
)
from conclave.cluster.model.errors import BadRequest, Degraded, NoSuchNode, WaitTimeout
from conclave.cluster.model.hints import command
from conclave.cluster.model.selector import resolve
from conclave.cluster.process import backup_credentials
from conclave.cluster.supervisor.catching_up import reporting
from conclave.cluster.supervisor.health import of_members
from conclave.cluster.supervisor.health_warnings import strictly
from conclave.cluster.supervisor.status import leader_document
from conclave.cluster.supervisor.table import Node

if TYPE_CHECKING:
    from conclave.cluster.engine.comparer import Comparer
    from conclave.cluster.engine.external.tracker import Tracker

RETRY_S = 0.05
CONFIRMATION_MS_MAX = 5_000.0
"""The longest wait for a majority to confirm the leader, however long the election timeout is."""


class StatusSource(Protocol):
    """The state of the whole cluster. `daemon.api.Api` implements it."""

    def status(self) -> StatusDocument:
        """The status document at this moment."""

    def explained(self, health: HealthDocument) -> HealthDocument:
        """Add the known causes to a health that is not healthy."""

    async def confirms_leader(self, node: Node, timeout_ms: float) -> bool:
        """Whether a majority confirms the leader that a node knows."""


class Stopper(Protocol):
    """The end of the cluster. `daemon.shutdown.Shutdown` implements it."""

    async def check_wipe(self) -> None:
        """Raise `Conflict` if the data is the only copy of writes that should be backed up."""

    async def shut_down(self, *, wipe: bool, timeout_ms: int) -> None:
        """Stop all nodes. The supervisor ends after the answer was sent."""

    def expect_successor(self, wanted: dict[str, Any]) -> bool:
        """Note the next supervisor, and return whether this one will launch it."""


class ClusterCommands:
    """Registers the commands."""

    def __init__(
        self,
        commands: Commands,
        api: StatusSource,
        stopper: Stopper,
        tracker: Tracker | None = None,
        comparer: Comparer | None = None,
    ) -> None:
        """`tracker` is that of a connected cluster, and `comparer` that of a real etcd."""
        self._tracker = tracker
        self._comparer = comparer
        self._commands = commands
        self._supervisor = commands.supervisor
        self._api = api
        self._stopper = stopper
        commands.dispatcher.handle(Ping, self._ping)
        commands.dispatcher.handle(Status, self._status)
        commands.dispatcher.handle(Health, self._health)
        commands.dispatcher.handle(Leader, self._leader)
        commands.dispatcher.handle(Resolve, self._resolve)
        commands.dispatcher.handle(Wait, self._wait)
        commands.dispatcher.handle(Down, self._down)

    async def _ping(self, _: Ping) -> Pong:
        status = self._api.status()
        return {
            "pid": status["supervisor"]["pid"],
            "uptime_ms": status["uptime_ms"],
            "started_monotonic_ms": self._supervisor.events.began_s * 1e3,
        }

    async def _status(self, _: Status) -> StatusDocument:
        return self._api.status()

    async def _health(self, params: Health) -> HealthDocument:
        since_ns = time.monotonic_ns()
        if self._tracker is not None:
            await self._tracker.refresh()
        if self._comparer is not None:
            await self._comparer.refresh()
        await self._commands.gate.review()
        await self._supervisor.health.measure_disks()
        health = await self._supervisor.measured_health(params.heartbeat_max_ms, since_ns)
        health = self._api.explained(health)
        return strictly(health) if params.strict else health

    async def _leader(self, _: Leader) -> LeaderDocument:
        """A leader that is cut off, or hangs, reports nothing new for an election timeout. So the
        last report counts only if a majority confirms it now."""
        supervisor = self._supervisor
        leadership, clock = supervisor.readiness.leadership, supervisor.events.now_ms
        timeout_ms = min(2 * supervisor.health.limits.contact_ms, CONFIRMATION_MS_MAX)
        end_ms = clock() + timeout_ms
        last_end_ms = end_ms + timeout_ms
        while (name := leadership.leader) is not None:
            term = leadership.term
            confirmed = await self._is_confirmed(name, end_ms - clock())
            if (leadership.leader, leadership.term) != (name, term):
                # The response was about an earlier leader, which may have used up the time.
                end_ms = min(clock() + timeout_ms, last_end_ms)
                continue
            if confirmed:
                return leader_document(supervisor, self._api.status())
            if clock() < end_ms:  # a new leader fails the reads that waited for its election
                await asyncio.sleep(RETRY_S)
                continue
            raise Degraded(
                f"there is no leader right now: no majority confirms {name}, which was elected "
                f"in term {term}",
                hint=command("health"),
            )
        raise Degraded("there is no leader right now", hint=command("wait", "leader"))

    async def _is_confirmed(self, leader: str, timeout_ms: float) -> bool:
        if self._tracker is not None:
            return await self._tracker.confirms_leader(timeout_ms)
        nodes = self._supervisor.nodes
        # The endpoint of an external member is not known, but a follower's read needs it too.
        asked = nodes.get(leader) or next((n for n in nodes.serving if not n.learner), None)
        if asked is None or timeout_ms <= 0:
            return False
        return await self._api.confirms_leader(asked, timeout_ms)

    async def _resolve(self, params: Resolve) -> Resolved:
        names = resolve(params.selector, self._commands.candidates(), self._commands.random)
        return {"selector": params.selector, "resolved": names}

    async def _wait(self, params: Wait) -> ConditionMet:
        began_ms = self._supervisor.events.now_ms()
        nodes = self._supervisor.nodes
        with reporting(nodes if params.condition == "ready" else (), nodes):  # for a second `up`
            await self._until(params)
        if self._comparer is not None and params.condition.strip() == "healthy":
            await self._comparer.refresh()  # a member that has just started may differ
            left_ms = max(0, began_ms + params.timeout_ms - self._supervisor.events.now_ms())
            if self._supervisor.health.has_differences:
                await self._until(msgspec.structs.replace(params, timeout_ms=left_ms))
        waited_ms = round(self._supervisor.events.now_ms() - began_ms, 3)
        return {"condition": params.condition, "waited_ms": waited_ms}

    async def _down(self, params: Down) -> StoppedCluster:
        if params.wipe and not params.allow_data_loss:
            await self._stopper.check_wipe()
        names = [node.name for node in self._supervisor.nodes if node.live and node.starts]
        relaunches = params.reconnect and self._stopper.expect_successor(params.reconnect)
        await self._stopper.shut_down(wipe=params.wipe, timeout_ms=params.timeout_ms)
        stopped: StoppedCluster = {"stopped": names, "wiped": params.wipe}
        if relaunches:
            stopped["relaunches"] = True
        elif params.reconnect:
            location = params.reconnect["settings"].get("backup_to", "")
            if variables := backup_credentials.variables_of(location):
                stopped["variables"] = variables
        return stopped

    async def _until(self, params: Wait) -> None:
        condition = parse(params.condition)
        if params.heartbeat_max_ms is not None:
            if params.condition.strip() != "healthy":
                raise BadRequest(
                    f"a heartbeat limit applies only to 'healthy', not to {params.condition!r}",
                    hint=command("wait", "healthy", heartbeat_max=f"{params.heartbeat_max_ms:g}ms"),
                )
            condition = self._healthy_within(params.heartbeat_max_ms)
        match condition:
            case StatusCondition(holds, node):
                if node is not None:
                    self._check_exists(node)
                await self._until_holds(holds, params)
            case EventCondition(matches):
                await self._until_event(matches, params)

    def _check_exists(self, name: str) -> None:
        """Raise `NoSuchNode` for a name whose condition would only time out."""
        status = self._api.status()
        if status["operation"] in ("add", "replace"):  # its node may be absent for a moment
            return
        nodes = [node["name"] for node in status["nodes"]]
        if name not in nodes and name not in self._commands.services.selectors:
            raise NoSuchNode(
                f"no node matches {name!r}",
                hint=command("status"),
                data={"selector": name, "nodes": nodes},
            )

    def _healthy_within(self, limit_ms: float) -> StatusCondition:
        healthy, since_ns = Healthy(), time.monotonic_ns()

        def holds(status: StatusDocument) -> bool:
            health, conclusive = self._supervisor.health.look_with_limit(limit_ms, since_ns)
            return healthy.holds({**status, "health": health}) and conclusive

        return StatusCondition(holds)

    async def _until_holds(self, holds: Callable[[StatusDocument], bool], params: Wait) -> None:
        clock = self._supervisor.events.now_ms
        since: float | None = None

        def held() -> bool:
            nonlocal since
            if not holds(self._api.status()):
                since = None
                return False
            since = clock() if since is None else since
            return clock() - since >= params.for_ms

        await self._until_true(held, params)

    async def _until_event(self, matches: Callable[[Any], bool], params: Wait) -> None:
        seen: list[Any] = []
        unfollow = self._supervisor.events.follow(
            lambda event: seen.append(event) if matches(event) else None
        )
        try:
            await self._until_true(lambda: bool(seen), params)
        finally:
            unfollow()

    async def _until_true(self, true: Callable[[], bool], params: Wait) -> None:
        text, limit_ms = params.condition, params.heartbeat_max_ms
        try:
            await self._supervisor.until(true, params.timeout_ms, text)
        except WaitTimeout as error:
            status = self._api.status()
            if limit_ms is not None:
                status["health"], _ = self._supervisor.health.look_with_limit(limit_ms, 0)
            error.data = {"condition": text, "status": status}
            if text.strip() in ("healthy", "ready"):
                reasons = [reason["text"] for reason in of_members(status["health"])]
                if text.strip() == "healthy" and not reasons:
                    reasons = without_contact(status["health"], params.timeout_ms)
                causes = self._api.explained(status["health"]).get("causes", [])
                if limit_ms is not None:
                    reasons += [f"cause: {cause['summary']}" for cause in causes]
                error.message = "; ".join([error.message, *reasons])
                limit = None if limit_ms is None else f"{limit_ms:g}ms"
                error.advice = command("health", heartbeat_max=limit)
            raise
