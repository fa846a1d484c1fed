"""The supervisor's process: locks the directories, builds all parts, runs, and cleans up.

`cluster.__main__` calls `run` while the zygote, the process that forks the nodes, loads its
modules. The *launcher* is the program that waits for the start, such as `conclave up`.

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
import sys
import time
import traceback
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from random import SystemRandom
from shlex import quote
from typing import TYPE_CHECKING, Any

from conclave.cluster.backups.commands import SnapshotCommands
from conclave.cluster.backups.schedule.change_recording import ChangeRecording
from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.daemon.directory import ClaimedDirectories, remove_recreated_logs
from conclave.cluster.daemon.linked_socket import LinkedSocket
from conclave.cluster.daemon.startup import ProgressPipe, Startup
from conclave.cluster.daemon.trial import Trial, may_begin_again, roll_back
from conclave.cluster.dashboard.command import DashboardCommand
from conclave.cluster.dashboard.metrics_port import MetricsPort
from conclave.cluster.drivers.local.retirement import Retirement
from conclave.cluster.drivers.wiring import drive
from conclave.cluster.engine.own import Engine
from conclave.cluster.entry import old_forms
from conclave.cluster.host import exit_message
from conclave.cluster.host.event import EventLog, read_events
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.host.refusal import limit_behind, unusable, with_limit
from conclave.cluster.keys.commands import KeyCommands
from conclave.cluster.management.actions import Actions
from conclave.cluster.management.cluster_commands import ClusterCommands
from conclave.cluster.management.diagnosis_commands import DiagnosisCommands
from conclave.cluster.management.fault_commands import FaultCommands
from conclave.cluster.management.http import ManagementSocket
from conclave.cluster.management.program import NODE, Program
from conclave.cluster.management.service_commands import ServiceCommands
from conclave.cluster.management.trace_commands import TraceCommands
from conclave.cluster.members.changes.change import Changes
from conclave.cluster.members.changes.commands import MemberCommands
from conclave.cluster.members.changes.controller import Controller
from conclave.cluster.members.commands import Commands
from conclave.cluster.members.defrag import Defragmentation
from conclave.cluster.members.disk_loss import DiskLoss
from conclave.cluster.members.maintenance import Maintenance
from conclave.cluster.members.process_commands import ProcessCommands
from conclave.cluster.members.registry import NodeRegistry
from conclave.cluster.members.requests import Requests
from conclave.cluster.members.settings.reconfiguration import Reconfiguration
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.methods.cluster import GetToken, History, Token
from conclave.cluster.model.backup import is_s3
from conclave.cluster.model.document import (
    HISTORY_SCHEMA,
    ActionsDocument,
    HealthDocument,
    HistoryDocument,
    StatusDocument,
)
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    StartFailed,
    Stopping,
    WaitTimeout,
)
from conclave.cluster.model.names import node_number
from conclave.cluster.model.state import LIVE
from conclave.cluster.operations.access import Access as JobAccess
from conclave.cluster.operations.caller import caller_interrupts, caller_login
from conclave.cluster.operations.reconciliation import Reconciliation
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker
from conclave.cluster.process.forker import Forker
from conclave.cluster.process.orphans import Orphans
from conclave.cluster.process.usage import NOTHING, Meter, Usage
from conclave.cluster.process.zygote import ForkedChild, Zygote, become_subreaper
from conclave.cluster.repair.repairs import Repairs
from conclave.cluster.resources.ports import Reservation, choose, reserve
from conclave.cluster.resources.served_nodes import ServedNodes, create_record
from conclave.cluster.services.relay import ServiceRelay
from conclave.cluster.services.services import Services
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.audience import client_audience
from conclave.cluster.settings.config import (
    ANY_PORTS,
    ClusterConfig,
    ClusterPaths,
    Identity,
    reach_of,
)
from conclave.cluster.settings.reach import Reach
from conclave.cluster.settings.tls import Credentials, prepare
from conclave.cluster.settings.variables import kube_variables
from conclave.cluster.stores import intent
from conclave.cluster.stores.alarm_commands import AlarmCommands
from conclave.cluster.stores.commands import RecoveryCommands
from conclave.cluster.stores.replacement import Replacement
from conclave.cluster.stores.saved_states import SavedStates
from conclave.cluster.stores.seeding import Seeding
from conclave.cluster.supervisor.donor import choose_donor
from conclave.cluster.supervisor.frame_totals import FrameTotals
from conclave.cluster.supervisor.health_monitor import Concerns
from conclave.cluster.supervisor.health_warnings import Certificate
from conclave.cluster.supervisor.last_outage import Outages
from conclave.cluster.supervisor.leadership import reigns
from conclave.cluster.supervisor.status import status_document
from conclave.cluster.supervisor.supervisor import Hooks, Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.cluster.supervisor.trend import EVERY_S, Trend
from conclave.cluster.times.recorder import RevisionRecorder
from conclave.cluster.traffic.taps import Taps
from conclave.node.errors import ConfigError
from conclave.node.log_file import recreate_log_file
from conclave.progress import Step, listening, throttled
from conclave.transport.shared_memory.document import DocumentWriter

if TYPE_CHECKING:
    from conclave.cluster.daemon.successor import Successor
    from conclave.cluster.measurement.access import Access
    from conclave.cluster.settings.connection_check import ConnectionCheck
    from conclave.node.client.etcd_client import EtcdClient

EXIT_INVARIANT = 72
OF_CONNECTIONS = frozenset({"protocol", "transport", "socket"})
"""Keys of asyncio's error context that mean that only a connection failed."""
KILL_TIMEOUT_MS = 5_000
PROBE_PAUSE_S = 0.02
LOG_LINES = 200
"""Lines of a node's log that clients get."""


class Daemon:
    """The supervisor's process. Implements `http.ClusterApi`, and what commands need."""

    def __init__(
        self,
        config: ClusterConfig,
        identity: Identity,
        paths: ClusterPaths,
        reservation: Reservation,
        zygote: Zygote,
        program: Program,
        engine: Engine,
        credentials: Credentials | None,
        reach: Reach,
        trial: Trial,
    ) -> None:
        own_token = engine.token()
        files = credentials.client if credentials is not None else None
        self._load_members = lambda: program.members(files, self._token(), engine.login())
        self._client_files = files
        self._own_token = own_token
        self._config = config
        self._tls = credentials.document() if credentials is not None else None
        self._engine = engine
        self._paths = paths
        self.events = EventLog(paths.events, time.time, time.monotonic)
        self._trial = trial
        self.events.follow(
            lambda event: trial.confirm() if event["type"] == "cluster.ready" else None
        )
        record = ServedNodes(paths.started, None if config.is_connected else self.events)
        server = credentials.server if credentials is not None else None
        self._registry = NodeRegistry(
            config, identity, paths, reservation, record, server, own_token, engine, reach
        )
        self._conclave = program.conclave
        self._forker = Forker(zygote, program.enter, self._log_zygote)
        self._shared_faults = DocumentWriter(self._registry.faults_path)
        # The parts that the hooks call need the supervisor, so they are built after it.
        hooks = Hooks(
            fork=self._fork,
            probe=self._commit_probe_write,
            post_faults=self._publish_faults,
            check_supported=engine.check_supported,
            service_pid=lambda name: self._services.process_of(name),
            await_stores=lambda: self._seeding.complete(),
            on_spawned=lambda node: engine.on_spawned(node, self._registry.page_path(node.name)),
            on_removed=lambda node: retirement.retire(node),
            concerns=self._concerns,
            store_fault=engine.store_fault,
        )
        self.supervisor = Supervisor(config, self._registry.rows(), self.events, hooks, engine.view)
        self._tracker = engine.tracker(self.supervisor)
        self._comparer = engine.comparer(self.supervisor)
        self._outages = Outages(lambda: self.supervisor.health.limits.notice_ms)
        self.events.follow(self._outages.take)
        self._taps = Taps(
            self.supervisor,
            engine,
            paths,
            self._registry.faults_path,
            credentials,
            reach,
            self._forker.fork,
            client_audience(config),
        )
        self._services = Services(
            paths.data,
            config.host,
            self.events,
            self.supervisor.faults,
            self._forker.fork,
            self._service_variables,
            self._connect,
            self._taps,
        )
        ServiceRelay(self._services, self.supervisor.faults, config.host)
        turns = Turns()
        self._requests = requests = Requests(self.supervisor, self._load_members)
        retirement = Retirement(self.supervisor, self._registry)
        self._drive = drive(
            self.supervisor,
            engine,
            self._tracker,
            self._registry,
            requests,
            retirement,
            self._forker.fork,
            paths,
        )
        self._commands = Commands(
            self.supervisor, self._services, SystemRandom(), self._drive.gate, engine
        )
        maintenance = Maintenance(self._commands, turns)
        transfers = Transfers(
            self._commands, maintenance, requests.move_leader, self._note_transfer
        )
        ClusterCommands(self._commands, self, self._tracker, self._comparer)
        ProcessCommands(self._commands, self, transfers, maintenance)
        self._actions = Actions(self._commands, FaultCommands(self._commands))
        ServiceCommands(self._commands)
        TraceCommands(self._commands)
        self._diagnosis = DiagnosisCommands(
            self._commands, paths, self.status, self._access, self._comparer
        )
        controller = Controller(self.supervisor, self._drive.steps, paths, requests, transfers)
        self._member_commands = MemberCommands(
            self._commands,
            self._registry,
            requests,
            controller,
            Defragmentation(self._commands, requests, transfers, maintenance),
            turns,
            self._comparer,
        )
        self._drive.register(self._commands, self._member_commands)
        replacement = Replacement(self._commands, self._drive.placement, paths, turns)
        worker = Worker(
            self._forker.fork, paths.supervisor_log, self._job_access, caller_interrupts
        )
        SavedStates(self._commands, self._registry, replacement, requests)
        self._revisions = revisions = RevisionRecorder(
            self.supervisor, paths, lambda: self._registry.identity.cluster_id
        )
        changes = ChangeRecording(
            self.supervisor, paths.data, worker, engine.await_login, self.status, revisions
        )
        self._backups = backups = BackupSchedule(
            self.supervisor, paths, worker, engine.await_login, changes, self._comparer
        )
        RecoveryCommands(self._commands, replacement, worker, backups)
        SnapshotCommands(self._commands, worker, backups)
        AlarmCommands(self._commands, worker, self.status)
        self._keys = KeyCommands(self._commands, worker, self._revisions, backups)
        self._seeding = Seeding(config, replacement, worker, self.events)
        reconfiguration = Reconfiguration(
            self._commands, self._registry, paths, requests, transfers, turns
        )
        self._reconciliation = Reconciliation(turns, [replacement, controller, reconfiguration])
        self._repairs = Repairs(
            self._commands,
            self.call,
            paths,
            turns,
            self._diagnosis,
            backups,
            self._comparer,
            self._access,
            self._job_access,
        )
        self._certificates: ConnectionCheck | None = None
        if credentials is not None and not config.target:
            from conclave.cluster.settings import connection_check  # loads cryptography

            self._certificates = connection_check.ConnectionCheck(credentials, config)
        self._commands.dispatcher.handle(GetToken, self._own_credential)
        self._commands.dispatcher.handle(History, self._history)
        self._meter = Meter()
        self._orphans = Orphans()
        self._trend = Trend()
        self._frames = FrameTotals()
        self._stopping: asyncio.Task[None] | None = None
        self._stopped = asyncio.Event()
        self.wipe = config.ephemeral
        self.failure = ""
        """Why the cluster ends, if no command stopped it."""
        self.successor: Successor | None = None
        """The supervisor that `conclave connect` has asked for."""
        self._is_owned = False

    def _note_transfer(self) -> None:
        self._diagnosis.note_transfer()
        self._repairs.note_transfer()
        self._outages.take_transfer(self.events.now_ms(), self.supervisor.readiness.leadership.term)

    # Start and stop.

    async def run(
        self, progress: ProgressPipe, launched_at: float, owner: int | None = None
    ) -> None:
        """Start the cluster and serve the management socket; returns when all nodes have
        stopped."""
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unexpected_exception)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            loop.add_signal_handler(number, self._stop_soon, KILL_TIMEOUT_MS)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})  # see `cluster.__main__`
        if owner is not None:
            self._is_owned = True
            loop.add_reader(owner, self._owner_ended, owner)
        self._services.recall()
        management = ManagementSocket(self)
        await management.listen(self._paths.socket)
        if self._paths.short_sockets is not None:
            await management.listen(self._paths.short_sockets / self._paths.inner_socket.name)
        linked = LinkedSocket(self._paths.runtime, management.handle)
        await linked.open()
        dashboard = DashboardCommand(
            self._commands,
            self.supervisor,
            self._paths,
            management.handle,
            self.status,
            self._client_files,
            self._token,
            self._conclave,
        )
        self.events.append(
            "cluster.starting", nodes=len(self.supervisor.nodes) or self._config.nodes
        )
        helpers = [
            asyncio.create_task(self.supervisor.tick()),
            asyncio.create_task(self.supervisor.health.watch()),
            asyncio.create_task(self._forker.watch()),
            asyncio.create_task(self._engine.work(self._forker.fork, self._registry.faults_path)),
            asyncio.create_task(self._drive.driver.run()),
            asyncio.create_task(self._taps.proxy.work()),
            asyncio.create_task(self._start_and_reconcile(progress, launched_at)),
            asyncio.create_task(self._sample_forever()),
            asyncio.create_task(self._revisions.run()),
            asyncio.create_task(self._backups.run()),
            asyncio.create_task(self._repair_after_start()),
            asyncio.create_task(dashboard.reopen()),
            asyncio.create_task(MetricsPort(self.supervisor, management.handle).run()),
            asyncio.create_task(linked.keep_linked()),
        ]
        if self._tracker is not None:
            helpers.append(asyncio.create_task(self._tracker.run()))
        if self._comparer is not None:
            helpers.append(asyncio.create_task(self._comparer.run()))
        for helper in helpers:
            helper.add_done_callback(_report_task_error)
        await self._stopped.wait()
        for helper in helpers:
            helper.cancel()
        await asyncio.gather(*helpers, return_exceptions=True)
        facts: dict[str, Any] = {"reason": self.failure, "reconnects": self.successor is not None}
        facts["wiped"] = self.wipe
        self.events.append("cluster.stopped", **{key: each for key, each in facts.items() if each})
        linked.close()
        await management.close()
        dashboard.close()  # after the end of the event streams, whose last event the page needs
        self._forker.close()
        self._registry.close()
        self.events.close()

    async def _start_and_reconcile(self, progress: ProgressPipe, launched_at: float) -> None:
        if self._tracker is not None:  # there is nothing to start
            await self._tracker.refresh()
            await self._drive.driver.prepare()
            if self._comparer is not None:
                await self._comparer.refresh()
            self.supervisor.health.record(not self.supervisor.closing)
            progress.report("ready", (time.monotonic() - launched_at) * 1e3, status=self.status())
            progress.close()
        else:
            await self._start(progress, launched_at)
        if self._config.capabilities.maintains:
            await self._reconciliation.keep_trying()

    async def _repair_after_start(self) -> None:
        """Until then, nodes that are down belong to the start."""
        while not self.supervisor.health.is_recording:
            await asyncio.sleep(EVERY_S)
        await self._repairs.run()

    async def _start(self, progress: ProgressPipe, launched_at: float) -> None:
        startup = Startup(
            self.supervisor, progress, self._paths.log, launched_at, self._member_commands.missing
        )
        # Load the modules for the first write while the zygote loads.
        loading = asyncio.create_task(asyncio.to_thread(self._load_members))
        for name, reason in self._services.held_ports():
            progress.report("node-failed", 0.0, node=f"service {name}", reason=reason)
        try:
            with (
                progress.watching_launcher(self._trial.abandon),
                listening(throttled(progress.step)),
                self._registry.equal_stores() if self._seeding.is_due else nullcontext(),
            ):
                if self._seeding.is_due:
                    await startup.seed(self._seed())
                await self._drive.driver.prepare()
                await self._taps.begin()
                await startup.run(self.status)
            await loading
        except ClusterError as error:
            self._trial.abandon()
            progress.fail(error)
            self.events.append("cluster.start_failed", reason=error.message)
            await self._reconciliation.attempt()
            return
        finally:
            progress.close()
            self.supervisor.health.record(not self.supervisor.closing)
        await self._member_commands.compare()
        await self._reconciliation.attempt()
        await self._services.resume_all()

    async def _seed(self) -> None:
        try:
            await self._seeding.complete()
        except (StartFailed, BadRequest) as error:
            if "snapshot" in error.data:  # the file is the cause, not the disk
                self._trial.refuse_snapshot()
            raise

    async def _sample_forever(self) -> None:
        while True:
            due_s = time.monotonic() + EVERY_S
            await asyncio.sleep(EVERY_S)
            self._take_sample(max(0.0, time.monotonic() - due_s))
            self.events.keep()
            self._reopen_log()
            managed = [*self.supervisor.nodes, *self._services]
            self._orphans.reap([self._forker.pid, *(e.child.pid for e in managed if e.child)])
            self._check_data()

    def _take_sample(self, late_s: float) -> None:
        """Add a sample to the trend and to the records of the diagnosis. Sampling changes no state,
        so an error is only logged."""
        try:
            status = self._plain_status()
            self._trend.add(status)
            self._diagnosis.record(status["health"], late_s)
        except Exception:
            traceback.print_exc()

    def _reopen_log(self) -> None:
        """Reopen a log that was deleted or rotated. A supervisor that was started by hand has no
        log file."""
        with suppress(OSError):
            if os.readlink("/proc/self/fd/2").startswith(str(self._paths.supervisor_log)):
                for stream in (1, 2):
                    recreate_log_file(stream, str(self._paths.supervisor_log))

    def _check_data(self) -> None:
        """Stop a cluster whose data directory was deleted. Its nodes would fail one by one, and the
        next `up` would start an empty cluster beside them."""
        paths, names = self._paths, [node.name for node in self.supervisor.nodes]
        if self._stopping is not None or paths.config.exists():
            return
        # A node may have created its log again to report its own end.
        if not any(set(paths.log(name).parent.glob("*")) - {paths.log(name)} for name in names):
            self.failure = (
                f"its data directory {paths.data} was deleted or moved while it was running"
            )
            sys.stderr.write(f"the cluster is stopping: {self.failure}\n")
            self.events.append("supervisor.failed", reason=self.failure)
            self._stop_soon(KILL_TIMEOUT_MS)

    def _owner_ended(self, owner: int) -> None:
        """The process that owns the cluster has ended."""
        asyncio.get_running_loop().remove_reader(owner)
        self._stop_soon(KILL_TIMEOUT_MS)

    def _unexpected_exception(
        self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]
    ) -> None:
        """Handle an exception that no code caught.

        On a connection, only that connection is lost. Anywhere else the process table may be wrong,
        and acting on it could do harm, so the supervisor and its nodes end.
        """
        loop.default_exception_handler(context)
        if not context.keys().isdisjoint(OF_CONNECTIONS) or "exception" not in context:
            return
        try:
            exit_message.leave(
                self._paths.runtime, describe_defect(context["exception"], self._paths)
            )
            traceback.print_exception(context["exception"])
            self.events.append("supervisor.failed", reason=repr(context["exception"]))
        finally:  # even if nothing can be written any more
            os._exit(EXIT_INVARIANT)

    async def check_wipe(self) -> None:
        """Raise `Conflict` if the data is the only copy of writes that should be backed up."""
        config = self.supervisor.config
        if config.ephemeral or config.is_connected or not (backups := self._backups.document()):
            return
        if not await self._backups.flush(times=True):
            from conclave.cluster.backups import wipe

            wipe.check_running(config.name, self._paths.data, backups["directory"])

    async def shut_down(self, *, wipe: bool, timeout_ms: int) -> None:
        """Stop all nodes; the process ends after this returns. After the timeout, nodes are
        killed."""
        self.wipe = self.wipe or wipe
        await asyncio.shield(self._stop_soon(timeout_ms))

    def expect_successor(self, wanted: Mapping[str, Any]) -> bool:
        """Return whether this process will launch it. Raises as `Successor`."""
        from conclave.cluster.daemon.successor import Successor  # few clusters need it

        self.successor = Successor(wanted, self._config)
        return self._is_owned

    def _stop_soon(self, timeout_ms: int) -> asyncio.Task[None]:
        if self._stopping is None:
            self._stopping = asyncio.create_task(self._stop_all(timeout_ms))
        return self._stopping

    async def _stop_all(self, timeout_ms: int) -> None:
        self._diagnosis.flush()
        self.supervisor.health.record(False)
        self.events.append("cluster.stopping")
        self.supervisor.closing = True
        self.supervisor.faults.clear_all()
        nodes = self._own_nodes()
        await self._keys.close()
        await self._services.close(timeout_ms)
        pages = [node.page.status() for node in nodes]
        await self._backups.flush(times=True)
        try:
            if self._engine.leader_leaves_last:
                await self._stop_followers(timeout_ms)
            await asyncio.gather(*(self.supervisor.leave(node) for node in nodes if node.outside))
            for node in nodes:
                self.supervisor.stop(node, hand_over=False)
                if self._config.unsafe_no_fsync:  # nothing of the nodes is kept
                    node.send(signal.SIGKILL)
            await self.supervisor.until(self._all_down, timeout_ms, "waiting for all nodes to stop")
        except WaitTimeout:
            for node in nodes:
                node.send(signal.SIGKILL)
            with suppress(WaitTimeout):
                await self.supervisor.until(
                    self._all_down, KILL_TIMEOUT_MS, "waiting for all nodes to exit"
                )
        if not self._config.ephemeral and os.path.exists(self._paths.data / "backups.json"):
            from conclave.cluster.backups import shortfall

            reached = max((page.revision for page in pages if page), default=0)
            shortfall.remember_shortfall(self._config.name, self._paths.data, reached)
        self._stopped.set()

    async def _stop_followers(self, timeout_ms: int) -> None:
        leader = self.supervisor.readiness.leadership.leader
        followers = [node for node in self.supervisor.nodes if node.name != leader]
        for node in followers:
            self.supervisor.stop(node, hand_over=False)
        await self.supervisor.until(
            lambda: not any(node.live for node in followers),
            timeout_ms,
            "waiting for the followers to stop",
        )

    def _all_down(self) -> bool:
        return all(node.state not in LIVE for node in self._own_nodes())

    def _own_nodes(self) -> Iterable[Node]:
        """The nodes that stop with the supervisor."""
        return () if self._config.is_connected else self.supervisor.nodes

    # Answers for the management socket.

    def status(self) -> StatusDocument:
        """The status document at this moment."""
        document = self._plain_status()
        document["causes"] = self._diagnosis.causes(document["health"])
        if self._tracker is None:
            document["last_outage"] = self._outages.last(document["uptime_ms"])
        return document

    def actions(self, status: StatusDocument) -> ActionsDocument:
        """The permitted actions at the moment of a status."""
        return self._actions.document(status)

    def _plain_status(self) -> StatusDocument:
        nodes = self.supervisor.nodes
        usage: dict[str, Usage] = {
            node.name: self._meter.sample(node.pid) for node in nodes if node.pid
        }
        services = self._services.documents(
            lambda each: self._meter.sample(each.pid, each.processes) if each.pid else NOTHING
        )
        pids = [node.pid for node in nodes if node.pid]
        self._meter.keep([*pids, *(service.pid for service in self._services if service.pid)])
        if self._tls and self._certificates and (expiries := self._certificates.expiries.current()):
            self._tls["not_after"] = expiries[0].not_after.isoformat()
        now_ns = time.monotonic_ns()
        document = status_document(
            self.supervisor,
            self._paths,
            self._forker.pid,
            usage,
            now_ns,
            self._tls,
            services,
            self._registry.reach_document(),
        )
        document["operation"] = next(
            (each.name for each in self._reconciliation.unfinished()), None
        )
        if backups := self._backups.document():
            document["backups"] = backups
        document["groups"] = self._services.group_documents()
        if self._tracker is not None:
            document = self._tracker.status(document)
        return self._taps.for_programs(self._engine.for_programs(document))

    def health(self) -> HealthDocument:
        """The health at this moment."""
        return self.explained(self.supervisor.health.look())

    def explained(self, health: HealthDocument) -> HealthDocument:
        """Add the known causes to a health that is not healthy."""
        return self._diagnosis.explained(health)

    def history(self) -> HistoryDocument:
        """The leaders of all runs in the event files."""
        rows = self._diagnosis.with_causes(reigns(read_events(self._paths.events)))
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

        pages = (node.page.status() for node in self.supervisor.nodes)
        own = self.supervisor.config.engine == "conclave"
        return exposition(self.status(), self._frames.update(pages) if own else {})

    def alive(self) -> bool:
        """Whether the zygote runs. That this code runs shows that the event loop does."""
        return self._forker.alive()

    async def call(self, method: str, params: Mapping[str, Any]) -> Mapping[str, Any]:
        """Run a command.

        Raises:
            ClusterError: as the command says.
        """
        await self._engine.await_login(method)
        seq = self.events.seq
        answer = await self._commands.dispatcher.call(method, params)
        if self.events.seq != seq:  # a traced service sees the effect as soon as others do
            await self._taps.proxy.catch_up()
        return answer

    async def _history(self, _: History) -> HistoryDocument:
        return self.history()

    async def _own_credential(self, _: GetToken) -> Token:
        """Return the supervisor's auth token, with which drills send their load. This grants
        nothing new: clients of the management socket have all rights already."""
        if (login := self._engine.login()) is not None:  # the token of a user expires
            with suppress(ClusterError):
                self._own_token = await asyncio.to_thread(self._engine.token)
        return {"token": self._token(), "login": login}

    def _token(self) -> str:
        return self._engine.token() if self._config.is_connected else self._own_token

    def _access(self) -> Access:
        """How a diagnosis reaches the members."""
        from conclave.cluster.engine.external.description import described_in  # few need them
        from conclave.cluster.measurement.access import Access

        config = self._config
        return Access(
            tls=self._client_files,
            token=self._token,
            metrics_endpoints=described_in(config).metrics_endpoints if config.target else (),
            name=config.name,
        )

    def _job_access(self) -> JobAccess:
        """How a job of the running command reaches the members."""
        own_login = self._requests.kept_login or self._engine.login()
        return JobAccess(self.status(), self._token(), caller_login(), own_login)

    def _connect(self, failures: int) -> EtcdClient:
        """A client that prefers the leader, and after each failure the next member."""
        from conclave.node.client.etcd_client import EtcdClient  # most clusters do not need it

        leader, nodes = self.supervisor.readiness.leadership.leader, self.supervisor.nodes
        serving = sorted(nodes.serving or nodes, key=lambda node: node.name != leader)
        first = failures % len(serving)
        endpoints = [node.direct_endpoint for node in (*serving[first:], *serving[:first])]
        return EtcdClient(endpoints, timeout_s=1.0, tls=self._client_files, token=self._own_token)

    def _service_variables(self) -> Mapping[str, str]:
        """Environment variables with which a service finds the cluster."""
        return {
            **self._taps.variables(),
            "CONCLAVE_CLUSTER": self._config.name,
            "CONCLAVE_SOCKET": str(self._paths.socket),
            **kube_variables(self._paths.data),
        }

    def log_path(self, node: str) -> str:
        """The log file of a node."""
        return str(self._paths.log(node))

    def check_power_loss(self) -> None:
        """Check that the nodes record what they have synced.

        Raises:
            BadRequest: they do not.
        """
        self._engine.check_power_loss()

    def lose_power(self, node: str) -> int:
        """Remove unsynced writes from the disk of a killed node; returns their size in bytes.

        Raises:
            ClusterError: failed; the disk is unchanged.
        """
        # Imported here: LevelDB, which the supervisor needs for nothing else.
        from conclave.store.errors import StoreError
        from conclave.store.power import cut_power

        try:
            return cut_power(self._paths.database(node), SystemRandom())
        except (OSError, StoreError) as error:
            raise ClusterError(f"cannot remove unsynced writes of {node}: {error}") from error

    def disk_loss(self) -> DiskLoss:
        """Begin a command that takes disks away."""
        return DiskLoss(self._commands.supervisor, self._paths, self._registry.identity)

    async def confirms_leader(self, node: Node, timeout_ms: float) -> bool:
        """Whether a majority confirms the leader that a node knows."""
        request = (await asyncio.to_thread(self._load_members)).confirms_leader
        return await asyncio.to_thread(request, node.direct_endpoint, timeout_ms / 1e3)

    # Parts.

    def _concerns(self) -> Concerns:
        check, now_s = self._certificates, time.time()
        expiring = check.expiries.expiring(self._config, now_s) if check else []
        return Concerns(
            unfinished=lambda: [each.text for each in self._reconciliation.unfinished()],
            access=check.reasons(now_s) if check else [],
            backups=self._backups.document(),
            unmanaged={each: self._engine.can_repair(each) for each in self.supervisor.nodes.names},
            warnings=self._repairs.warnings(),
            certificates=[Certificate(*each) for each in expiring],
        )

    def _publish_faults(self, document: bytes) -> None:
        self._shared_faults.post(document)
        self._engine.publish(entry.fault for entry in self.supervisor.faults)

    async def _fork(self, name: str) -> ForkedChild:
        nodes = self.supervisor.nodes
        donor = choose_donor(self.supervisor, nodes[name])
        try:
            payload = self._registry.payload(name, any_node_serves=bool(nodes.serving), donor=donor)
        except OSError as error:
            reason = f"cannot use {error.filename}: {error.strerror}"
            raise StartFailed(f"cannot start {name}: {reason}", hint="conclave doctor") from error
        child = await self._forker.fork(name, payload)
        if self._certificates is not None:
            self._certificates.node_started(name)
        return self._engine.on_forked(child, nodes[name], self._registry.page_path(name))

    def _log_zygote(self, kind: str, pid: int | None) -> None:
        self.events.append(kind, pid=pid)

    async def _commit_probe_write(self, endpoint: str) -> float:
        """Commit a write, however long it takes; returns milliseconds.

        The write goes through the member at `endpoint`. If that cannot be reached, it goes through
        the others in turn, because a follower may still reach a leader that clients cannot.
        """
        began = time.monotonic()
        members = await asyncio.to_thread(self._load_members)
        for attempt in count():
            serving = [node.direct_endpoint for node in self.supervisor.nodes.serving]
            endpoints = [endpoint, *(other for other in serving if other != endpoint)]
            try:
                await asyncio.to_thread(members.commit_write, endpoints[attempt % len(endpoints)])
            except ClusterError:
                await asyncio.sleep(PROBE_PAUSE_S)
            else:
                break
        return (time.monotonic() - began) * 1e3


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
    progress = ProgressPipe(progress_fd)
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
    wipe, failure, trial = wanted.ephemeral, "", Trial(paths)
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
        daemon = Daemon(
            config, identity, paths, reservation, zygote, program, engine, credentials, reach, trial
        )
        asyncio.run(daemon.run(progress, launched_at, owner))
        engine.close()
        reservation.close()
        wipe, failure = daemon.wipe, daemon.failure
        return daemon.successor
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
            raise Stopping("the cluster is being stopped", hint="conclave up")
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
    from conclave.cluster.backups.snapshots.read import check_checksum, open_regular
    from conclave.node.storage.snapshot_copy import Compressed, Encrypted, NoCopy

    path = config.seed_path
    if is_s3(path) or os.path.isdir(path):
        return ""
    try:
        snapshot = open_regular(Path(path))
    except Compressed as error:
        hint = f"{error.program} -dk {quote(path)}, then use the file without its extension"
        raise BadRequest(str(error), hint=hint) from error
    except Encrypted:
        return ""
    except NoCopy as error:
        raise BadRequest(str(error), hint="export TMPDIR=DIR") from error
    except ConfigError as error:
        raise BadRequest(str(error), hint="use another backup") from error
    check_checksum(snapshot, skip=config.skip_hash_check)
    return snapshot.digest


def describe_defect(error: BaseException, paths: ClusterPaths) -> str:
    """The exit message for an unexpected exception."""
    text = f"{type(error).__name__}: {error}"
    if limit_behind(text) is not None:
        return with_limit(text)
    return (
        f"the supervisor crashed because of a bug in conclave ({text}), see {paths.supervisor_log}"
    )


def _report_task_error(task: asyncio.Task[None]) -> None:
    """Pass an unexpected error of a task to the event loop's exception handler."""
    if not task.cancelled() and (error := task.exception()) is not None:
        raise error
