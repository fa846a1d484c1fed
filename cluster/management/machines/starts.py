"""The command `start` for a connected cluster, and the wait for a member that was started."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.machines.probe import Probe
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.machines.checks import check_machine
from conclave.cluster.management.members.requests import Requests
from conclave.cluster.management.members.upgrade import check_member
from conclave.cluster.management.params import Start
from conclave.cluster.model.errors import Conflict, StartFailed, WaitTimeout
from conclave.cluster.operations.turns import Turns
from conclave.cluster.supervisor.supervisor import OUTSIDE_START_MS
from conclave.cluster.supervisor.table import Node
from conclave.progress import report
from conclave.wording import command_for, listed

PROBE_MS: Final = 1_000
"""Time between two looks at the machine. Each may cost a login."""
SURVIVAL_S: Final = 3.0
"""etcd opens its store within this time, or exits."""


class Starts:
    """Registers the command."""

    def __init__(
        self,
        commands: Commands,
        engine: ConnectedEngine,
        tracker: Tracker,
        requests: Requests,
        turns: Turns,
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._engine = engine
        self._tracker = tracker
        self._requests = requests
        commands.register(start=lambda params: turns.run("start", lambda: self._start(params)))

    async def check(self, name: str) -> bool:
        """Check that a member may be started. Returns False if it runs and responds.

        Raises:
            ClusterError: it may not. Without its data, etcd could start a cluster of its own.
        """
        member, cluster = self._engine.view.member(name), self._supervisor.config.name
        self._supervisor.check_stores_free()
        if member.responds:
            return False
        found = await check_machine(self._engine, name)
        directory = self._engine.control(name).machine.data_dir
        if not found.has_store:
            problem = f"the data of {name} is gone: {directory} has no store"
        elif (found.cluster_id, found.member_id) != (self._engine.cluster_id, member.id):
            problem = f"{directory} has the data of member {found.member_id:x}, not {member.id:x}"
            if found.cluster_id != self._engine.cluster_id:
                problem = f"{directory} has the data of another cluster, {found.cluster_id:x}"
        else:
            await self.check_return([name])
            return True
        raise Conflict(problem, hint=command_for(cluster, f"replace {name}"))

    async def check_return(self, names: Sequence[str]) -> None:
        """Check that the certificates and their releases let these members join the others."""
        await self._engine.view.certificates.check_return(listed(names))
        for name in names:
            await check_member(self._requests, self._engine, name)

    async def _start(self, params: Start) -> Result:
        await self._tracker.refresh()
        nodes = self._commands.select_nodes(params.nodes)
        coming = {node.name for node in nodes}

        def lacks_quorum() -> bool:
            voters = [each for each, _ in self._engine.view.seen.values() if not each.learner]
            return sum(e.responds or e.name in coming for e in voters) <= len(voters) // 2

        async def start(node: Node) -> bool:
            try:
                if not await self.check(node.name):
                    return False
                node.failures += 1  # until it responds
                await self.launch(node.name)
                if params.wait:
                    await self.await_service(node.name, lacks_quorum=lacks_quorum)
                return True
            finally:
                coming.discard(node.name)

        return await self._commands.on_each(params, start, subjects=nodes)

    async def launch(self, name: str) -> None:
        """Run a member's `start` command."""
        self._supervisor.events.append("node.starting", name)
        report(f"starting {name}", 0)
        await self._engine.control(name).start()
        self._engine.view.monitor.forget_foreign()

    async def await_service(
        self,
        name: str,
        deadline: Deadline | None = None,
        *,
        lacks_quorum: Callable[[], bool] = lambda: False,
        on_survival: Callable[[Probe], Awaitable[None]] | None = None,
    ) -> None:
        """Wait until a started member serves. Without a quorum it cannot, so it only has to run.

        Args:
            on_survival: called for each probe of a process that has had the time to open its store.

        Raises:
            StartFailed: it has exited, or does not serve in time. With the end of its log.
            WaitTimeout: the fixed `deadline` has passed.
        """
        control, began_s = self._engine.control(name), time.monotonic()
        first: Probe | None = None
        first_s, grown_s, store_bytes = began_s, began_s, 0
        while not await self._serves(name, began_s):
            found, now_s = await control.reach(), time.monotonic()
            if first is None and found.is_running:
                first, first_s, grown_s = found, now_s, now_s
            if found.store_bytes > store_bytes:
                store_bytes, grown_s = found.store_bytes, now_s
            if first is None:
                if now_s - began_s > (limit_s := control.machine.start_timeout_s):
                    raise await self._failure(name, f"it is not running after {limit_s:g} s")
            elif not found.is_running or found.pid != first.pid:
                raise await self._failure(name, "it has exited again")
            elif now_s - grown_s > (limit_s := OUTSIDE_START_MS / 1e3):
                raise await self._failure(name, f"it does not serve after {limit_s:g} s")
            elif now_s - first_s > SURVIVAL_S:
                if on_survival is not None:
                    await on_survival(found)
                if lacks_quorum():
                    return
            if deadline is not None and deadline.fixed and not deadline.left_s:
                raise WaitTimeout(f"waiting for {name} to serve: {deadline.expiry}")
            report(f"waiting for {name} to serve", 0)

    async def _serves(self, name: str, since_s: float) -> bool:
        """Wait for that until the next probe is due. A learner serves no linearizable reads."""

        def serves() -> bool:
            member, _ = self._engine.view.seen.get(name, (None, None))
            if member is None or not member.responds:
                return False
            return member.learner or bool(member.reads and member.reads[-1].sent_s > since_s)

        self._supervisor.check_not_stopping()
        with suppress(WaitTimeout):
            await self._supervisor.until(serves, PROBE_MS, "service")
        return serves()

    async def _failure(self, name: str, reason: str) -> StartFailed:
        lines = await self._engine.control(name).log_end()
        replace = command_for(self._supervisor.config.name, f"replace {name}")
        return StartFailed(
            "\n".join([f"{reason}; its log ends with:" if lines else reason, *lines]),
            hint=f"see its log on its machine; if its store is damaged: {replace}",
        )
