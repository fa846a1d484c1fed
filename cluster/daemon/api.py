"""The functions behind the management socket: the status, the health, the metrics, and calls."""

from __future__ import annotations

import asyncio
import time
import traceback
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from conclave.cluster.daemon.core import Core
from conclave.cluster.daemon.handlers import Handlers
from conclave.cluster.host.event import last_events, read_events
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.methods.cluster import GetToken, History, Token
from conclave.cluster.model.document import (
    HISTORY_SCHEMA,
    ActionsDocument,
    HealthDocument,
    HistoryDocument,
    StatusDocument,
)
from conclave.cluster.model.summary import SUMMARY_SCHEMA, SummaryAnswer, SummaryDocument
from conclave.cluster.process.usage import NOTHING, Meter, Usage
from conclave.cluster.summary.backups import backups_answer, unscheduled
from conclave.cluster.summary.health import health_answer
from conclave.cluster.summary.journal import Journal
from conclave.cluster.supervisor.frame_totals import FrameTotals
from conclave.cluster.supervisor.leadership import reigns
from conclave.cluster.supervisor.status import status_document
from conclave.cluster.supervisor.table import Node
from conclave.cluster.supervisor.trend import Trend

LOG_LINES = 200
"""Lines of a node's log that clients get."""


class Api:
    """Implements `http.ClusterApi` and `cluster_commands.StatusSource`."""

    def __init__(self, core: Core, handlers: Handlers) -> None:
        self._core = core
        self._handlers = handlers
        self._supervisor = core.supervisor
        self._config = core.config
        self._paths = core.paths
        self.events = core.events
        self._meter = Meter()
        self._trend = Trend()
        self._frames = FrameTotals()
        self._journal = Journal(last_events(self._paths.events))
        self.events.follow(self._journal.take)
        handlers.commands.dispatcher.handle(GetToken, self._own_credential)
        handlers.commands.dispatcher.handle(History, self._history)

    def status(self) -> StatusDocument:
        """The status document at this moment."""
        document = self._plain_status()
        document["causes"] = self._handlers.diagnosis.causes(document["health"])
        if self._core.tracker is None:
            document["last_outage"] = self._core.outages.last(document["uptime_ms"])
        return document

    def actions(self, status: StatusDocument) -> ActionsDocument:
        """The permitted actions at the moment of a status."""
        return self._handlers.actions.document(status)

    def summary(self, status: StatusDocument) -> SummaryDocument:
        """The health, the backups and the repairs at the moment of a status, in sentences."""
        return {
            "schema": SUMMARY_SCHEMA,
            "health": health_answer(self.explained(status["health"].copy())),
            "backups": self._backups_answer(status),
            "repairs": self._handlers.repairs.answer(self._journal.repairs),
        }

    def _backups_answer(self, status: StatusDocument) -> SummaryAnswer:
        config = self._config
        if (backups := status.get("backups")) is None:
            return unscheduled(config.name, config.capabilities, is_ephemeral=config.ephemeral)
        return backups_answer(config.name, backups, self._journal.unverified, datetime.now(UTC))

    def _plain_status(self) -> StatusDocument:
        nodes = self._supervisor.nodes
        usage: dict[str, Usage] = {
            node.name: self._meter.sample(node.pid) for node in nodes if node.pid
        }
        services = self._core.services.documents(
            lambda each: self._meter.sample(each.pid, each.processes) if each.pid else NOTHING
        )
        pids = [node.pid for node in nodes if node.pid]
        self._meter.keep([*pids, *(service.pid for service in self._core.services if service.pid)])
        tls, check = self._core.tls, self._core.certificates
        if tls and check and (expiries := check.expiries.current()):
            tls["not_after"] = expiries[0].not_after.isoformat()
        now_ns = time.monotonic_ns()
        document = status_document(
            self._supervisor,
            self._paths,
            self._core.forker.pid,
            usage,
            now_ns,
            tls,
            services,
            self._core.registry.reach_document(),
        )
        document["operation"] = next(
            (each.name for each in self._handlers.reconciliation.unfinished()), None
        )
        if backups := self._handlers.backups.document():
            document["backups"] = backups
        document["groups"] = self._core.services.group_documents()
        if self._core.tracker is not None:
            document = self._core.tracker.status(document)
        return self._core.taps.for_programs(self._core.engine.for_programs(document))

    def health(self) -> HealthDocument:
        """The health at this moment."""
        return self.explained(self._supervisor.health.look())

    def explained(self, health: HealthDocument) -> HealthDocument:
        """Add the known causes to a health that is not healthy."""
        return self._handlers.diagnosis.explained(health)

    def history(self) -> HistoryDocument:
        """The leaders of all runs in the event files."""
        rows = self._handlers.diagnosis.with_causes(reigns(read_events(self._paths.events)))
        return {"schema": HISTORY_SCHEMA, "cluster": self._config.name, "reigns": rows}

    def log_end(self, node: str) -> bytes:
        """The last lines of a node's log."""
        return "".join(
            f"{line}\n" for line in last_lines(self._paths.log(node), LOG_LINES)
        ).encode()

    def trend(self, since_ms: int) -> bytes:
        """Samples of the last minutes."""
        return self._trend.since(since_ms)

    def metrics(self) -> bytes:
        """Prometheus text."""
        # Imported here: it takes a quarter of the start, and most clusters have no Prometheus.
        from conclave.cluster.supervisor.metrics import exposition

        pages = (node.page.status() for node in self._supervisor.nodes)
        own = self._supervisor.config.engine == "conclave"
        return exposition(self.status(), self._frames.update(pages) if own else {})

    def alive(self) -> bool:
        """Whether the zygote runs. That this code runs shows that the event loop does."""
        return self._core.forker.alive()

    async def call(self, method: str, params: Mapping[str, Any]) -> Mapping[str, Any]:
        """Run a command.

        Raises:
            ClusterError: as the command says.
        """
        await self._core.engine.await_login(method)
        seq = self.events.seq
        answer = await self._handlers.commands.dispatcher.call(method, params)
        if self.events.seq != seq:  # a traced service sees the effect as soon as others do
            await self._core.taps.proxy.catch_up()
        return answer

    async def _history(self, _: History) -> HistoryDocument:
        return self.history()

    async def _own_credential(self, _: GetToken) -> Token:
        """Return the supervisor's auth token, with which drills send their load. This grants
        nothing new: clients of the management socket have all rights already."""
        if (login := self._core.engine.login()) is not None:
            await self._core.renew_token()
        return {"token": self._core.token(), "login": login}

    async def confirms_leader(self, node: Node, timeout_ms: float) -> bool:
        """Whether a majority confirms the leader that a node knows."""
        request = (await asyncio.to_thread(self._core.load_members)).confirms_leader
        return await asyncio.to_thread(request, node.direct_endpoint, timeout_ms / 1e3)

    def take_sample(self, late_s: float) -> None:
        """Add a sample to the trend and to the records of the diagnosis. Sampling changes no state,
        so an error is only logged."""
        try:
            status = self._plain_status()
            self._trend.add(status)
            self._handlers.diagnosis.record(status["health"], late_s)
        except Exception:
            traceback.print_exc()
