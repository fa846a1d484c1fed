"""The life of a supervisor in its event loop: opens the sockets, starts the cluster, runs the
background tasks, and closes everything after the shutdown."""

from __future__ import annotations

import asyncio
import os
import signal
import time
import traceback
from contextlib import nullcontext, suppress
from typing import Any

from conclave.cluster.daemon.api import Api
from conclave.cluster.daemon.core import Core, Setup
from conclave.cluster.daemon.handlers import Handlers
from conclave.cluster.daemon.linked_socket import LinkedSocket
from conclave.cluster.daemon.shutdown import Shutdown
from conclave.cluster.daemon.startup import ProgressPipe, Startup
from conclave.cluster.daemon.trial import Trial
from conclave.cluster.dashboard.command import DashboardCommand
from conclave.cluster.dashboard.metrics_port import MetricsPort
from conclave.cluster.host import exit_message
from conclave.cluster.host.event import EventLog
from conclave.cluster.host.refusal import limit_behind, with_limit
from conclave.cluster.management.boundary import Boundary
from conclave.cluster.management.cluster_commands import ClusterCommands
from conclave.cluster.management.http import ManagementSocket
from conclave.cluster.model.errors import BadRequest, ClusterError, StartFailed
from conclave.cluster.process.orphans import Orphans
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.trend import EVERY_S
from conclave.node.log_file import recreate_log_file
from conclave.progress import listening, throttled

EXIT_INVARIANT = 72
OF_CONNECTIONS = frozenset({"protocol", "transport", "socket"})
"""Keys of asyncio's error context that mean that only a connection failed."""


class Daemon:
    """Builds the parts of one supervisor, and runs them."""

    def __init__(self, setup: Setup, trial: Trial) -> None:
        events = EventLog(setup.paths.events, time.time, time.monotonic)
        events.follow(lambda event: trial.confirm() if event["type"] == "cluster.ready" else None)
        # The lambdas refer to parts that are built later. None is called before `run`.
        self._core = core = Core(
            setup,
            events,
            await_stores=lambda: self._handlers.seeding.complete(),
            concerns=lambda: self._handlers.concerns(),
        )
        self._handlers: Handlers = Handlers(
            core,
            status=lambda: self._api.status(),
        )
        self._api: Api = Api(core, self._handlers)
        self.shutdown = Shutdown(core, self._handlers)
        commands = self._handlers.commands
        ClusterCommands(commands, self._api, self.shutdown, core.tracker, core.comparer)
        self._supervisor = core.supervisor
        self._config = setup.config
        self._paths = setup.paths
        self._orphans = Orphans()
        self._trial = trial

    async def run(
        self, progress: ProgressPipe, launched_at: float, owner: int | None = None
    ) -> None:
        """Start the cluster and serve the management socket; returns when all nodes have
        stopped."""
        core, handlers, shutdown = self._core, self._handlers, self.shutdown
        boundary = Boundary.of(self._config)
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unexpected_exception)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            loop.add_signal_handler(number, shutdown.begin)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})  # see `cluster.__main__`
        if owner is not None:
            shutdown.is_owned = True
            loop.add_reader(owner, self._owner_ended, owner)
        core.services.recall()
        management = ManagementSocket(self._api, boundary)
        await management.listen(self._paths.socket)
        if self._paths.short_sockets is not None:
            await management.listen(self._paths.short_sockets / self._paths.inner_socket.name)
        linked = LinkedSocket(self._paths.runtime, management.handle, boundary)
        await linked.open()
        dashboard = DashboardCommand(
            handlers.commands,
            core.supervisor,
            self._paths,
            management.handle,
            self._api.status,
            core.client_files,
            core.token,
            core.program.conclave,
        )
        core.events.append(
            "cluster.starting", nodes=len(core.supervisor.nodes) or self._config.nodes
        )
        tasks = [
            asyncio.create_task(core.supervisor.tick()),
            asyncio.create_task(core.supervisor.health.watch()),
            asyncio.create_task(core.forker.watch()),
            asyncio.create_task(core.engine.work(core.forker.fork, core.registry.faults_path)),
            asyncio.create_task(core.drive.driver.run()),
            asyncio.create_task(core.taps.proxy.work()),
            asyncio.create_task(self._start_and_reconcile(progress, launched_at)),
            asyncio.create_task(self._sample_forever()),
            asyncio.create_task(handlers.revisions.run()),
            asyncio.create_task(handlers.backups.run()),
            asyncio.create_task(self._repair_after_start()),
            asyncio.create_task(dashboard.reopen()),
            asyncio.create_task(MetricsPort(core.supervisor, management.handle).run()),
            asyncio.create_task(linked.keep_linked()),
        ]
        if core.tracker is not None:
            tasks.append(asyncio.create_task(core.tracker.run()))
        if core.comparer is not None:
            tasks.append(asyncio.create_task(core.comparer.run()))
        for task in tasks:
            task.add_done_callback(_report_task_error)
        await shutdown.stopped.wait()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        facts: dict[str, Any] = {
            "reason": shutdown.failure,
            "reconnects": shutdown.successor is not None,
            "wiped": shutdown.wipe,
        }
        core.events.append("cluster.stopped", **{key: each for key, each in facts.items() if each})
        linked.close()
        await management.close()
        dashboard.close()  # after the end of the event streams, whose last event the page needs
        core.forker.close()
        core.registry.close()
        core.events.close()

    async def _start_and_reconcile(self, progress: ProgressPipe, launched_at: float) -> None:
        if self._core.tracker is not None:  # there is nothing to start
            await self._core.tracker.refresh()
            await self._core.drive.driver.prepare()
            if self._core.comparer is not None:
                await self._core.comparer.refresh()
            self._supervisor.health.record(not self._supervisor.closing)
            progress.report(
                "ready", (time.monotonic() - launched_at) * 1e3, status=self._api.status()
            )
            progress.close()
        else:
            await self._start(progress, launched_at)
        if self._config.capabilities.maintains:
            await self._handlers.reconciliation.keep_trying()

    async def _repair_after_start(self) -> None:
        """Until then, nodes that are down belong to the start."""
        while not self._supervisor.health.is_recording:
            await asyncio.sleep(EVERY_S)
        await self._handlers.repairs.run()

    async def _start(self, progress: ProgressPipe, launched_at: float) -> None:
        core, handlers = self._core, self._handlers
        startup = Startup(
            self._supervisor,
            progress,
            self._paths.log,
            launched_at,
            handlers.member_commands.missing,
        )
        # Load the modules for the first write while the zygote loads.
        loading = asyncio.create_task(asyncio.to_thread(core.load_members))
        for name, reason in core.services.held_ports():
            progress.report("node-failed", 0.0, node=f"service {name}", reason=reason)
        try:
            with (
                progress.watching_launcher(self._trial.abandon),
                listening(throttled(progress.step)),
                core.registry.equal_stores() if handlers.seeding.is_due else nullcontext(),
            ):
                if handlers.seeding.is_due:
                    await startup.seed(self._seed())
                await core.drive.driver.prepare()
                await core.taps.begin()
                await startup.run(self._api.status)
            await loading
        except ClusterError as error:
            self._trial.abandon()
            progress.fail(error)
            core.events.append("cluster.start_failed", reason=error.message)
            await handlers.reconciliation.attempt()
            return
        finally:
            progress.close()
            self._supervisor.health.record(not self._supervisor.closing)
        await handlers.member_commands.compare()
        await handlers.reconciliation.attempt()
        await core.services.resume_all()

    async def _seed(self) -> None:
        try:
            await self._handlers.seeding.complete()
        except (StartFailed, BadRequest) as error:
            if "snapshot" in error.data:  # the file is the cause, not the disk
                self._trial.refuse_snapshot()
            raise

    async def _sample_forever(self) -> None:
        while True:
            due_s = time.monotonic() + EVERY_S
            await asyncio.sleep(EVERY_S)
            self._api.take_sample(max(0.0, time.monotonic() - due_s))
            self._core.events.keep()
            self._reopen_log()
            managed = [*self._supervisor.nodes, *self._core.services]
            self._orphans.reap([self._core.forker.pid, *(e.child.pid for e in managed if e.child)])
            self.shutdown.check_data()

    def _reopen_log(self) -> None:
        """Reopen a log that was deleted or rotated. A supervisor that was started by hand has no
        log file."""
        with suppress(OSError):
            if os.readlink("/proc/self/fd/2").startswith(str(self._paths.supervisor_log)):
                for stream in (1, 2):
                    recreate_log_file(stream, str(self._paths.supervisor_log))

    def _owner_ended(self, owner: int) -> None:
        """The process that owns the cluster has ended."""
        asyncio.get_running_loop().remove_reader(owner)
        self.shutdown.begin()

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
            self._core.events.append("supervisor.failed", reason=repr(context["exception"]))
        finally:  # even if nothing can be written any more
            os._exit(EXIT_INVARIANT)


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
