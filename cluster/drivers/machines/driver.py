"""The driver for the members of a connected cluster."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, Literal

from conclave.cluster.drivers.machines.control import Control
from conclave.cluster.drivers.machines.inspector import Inspectors
from conclave.cluster.drivers.machines.restart import Restarts
from conclave.cluster.drivers.machines.startup import Startup
from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.evidence import NEVER, PolledMember
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.own import Fork
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.driver import Driver
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import ClusterError, Conflict, StartFailed, Unsafe, WaitTimeout
from conclave.cluster.model.hints import Hint, again, command, then
from conclave.cluster.model.state import State
from conclave.cluster.operations.requests import Requests
from conclave.cluster.operations.upgrade import check_release
from conclave.cluster.process.attendant import STILL_RUNS
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.progress import report

PROBE_MS: Final = 1_000
"""Time between two looks at the machine of a starting member. Each may cost a login."""
PREPARE_S: Final = 15.0
"""A machine that does not respond delays the connection by no more than this."""
FOLLOW_S: Final = 2.0
RETRY_S: Final = 300.0
"""For a member that serves, but whose machine has not responded."""


class MachineDriver(Driver):
    """It also moves stores to and from the machines, for the steps of the operations."""

    def __init__(
        self,
        supervisor: Supervisor,
        engine: ConnectedEngine,
        tracker: Tracker,
        requests: Requests,
        fork: Fork,
        paths: ClusterPaths,
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._view = engine.view
        self._tracker = tracker
        self._requests = requests
        self._inspectors = Inspectors(engine, paths, engine.check_hint)
        self._restarts = Restarts(supervisor, engine, tracker, fork)
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """Held by the `start` and the `stop` command of a member, so that they keep their order."""
        self._stopped_s: dict[str, float] = {}
        self._inspected: dict[str, tuple[tuple[object, ...], float]] = {}
        """The process of each member that was inspected last, and when that is due again."""

    def control(self, name: str) -> Control:
        return self._inspectors.of(name).control

    # What the machines show.

    async def prepare(self) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._inspect_new_processes(), PREPARE_S)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(FOLLOW_S)
            await self._inspect_new_processes()

    async def _inspect_new_processes(self) -> None:
        """A store moves to another disk only with a new process, so each costs one login."""

        async def inspect(member: PolledMember) -> None:
            process = member.id, member.restarts, member.changed_s
            last, due_s = self._inspected.get(member.name, (None, 0.0))
            if last != process or time.monotonic() > due_s:
                found = await self.look(member.name)
                due_s = time.monotonic() + RETRY_S if found.error else float("inf")
                self._inspected[member.name] = process, due_s

        members = [each for each, _ in self._view.seen.values() if self._engine.machine(each.name)]
        for member in filter(self._is_apart, members):
            self._note_apart(member)
        for member in members:
            self._note_if_absent(member)
        await asyncio.gather(*(inspect(each) for each in members if self._serves(each.name)))

    async def refresh(self) -> None:
        await self._tracker.refresh()

    def check_able(self, name: str, action: Literal["start", "restart"]) -> None:
        if action == "start":
            self._engine.check_repairable(name)
        else:
            self._engine.process_of(name)

    def why_down(self, name: str) -> str | None:
        return None if self._responds(name) else self._view.member(name).error or "it was stopped"

    def _responds(self, name: str) -> bool:
        """The polls notice a stop only later."""
        member, _ = self._view.seen.get(name, (None, None))
        stopped_s = self._stopped_s.get(name, NEVER)
        return member is not None and member.responds and member.observed_s > stopped_s

    def _serves(self, name: str) -> bool:
        """Whether it serves in this cluster, and has not founded one with the same IDs."""
        if not self._responds(name):
            return False
        member, verdict = self._view.seen[name]
        return verdict.reason is None and not self._is_apart(member)

    def _is_apart(self, member: PolledMember) -> bool:
        is_estranged = member.id in self._view.monitor.evidence.estranged
        return self._responds(member.name) and (member.is_alone or is_estranged)

    def _note_apart(self, member: PolledMember) -> None:
        self._inspectors.of(member.name).note_apart(member.id)
        self._inspected.pop(member.name, None)

    def _note_if_absent(self, member: PolledMember) -> None:
        """The mark outlasts the record of the history, which an acceptance ends."""
        if member.id in self._view.monitor.history.record.absent and not member.responds:
            self._inspectors.of(member.name).note_absent(member.id)
            self._inspected.pop(member.name, None)

    async def look(self, name: str, *, with_release: bool = False) -> Inspection:
        """What the machine alone shows of a member."""
        member, _ = self._view.seen.get(name, (None, None))
        ids = (self._engine.cluster_id, member.id) if member else None
        inspector = self._inspectors.of(name)
        if member:
            self._note_if_absent(member)
        return await inspector.inspect(ids, serves=self._serves(name), with_release=with_release)

    async def inspect(self, name: str) -> Inspection:
        """Its log counts only after a start has failed. A member that crashes at work may start."""
        found = await self.look(name, with_release=True)
        if found.error:
            return found
        node = self._supervisor.nodes.get(name)
        if found.store and found.store.has_log and node and node.failures and not found.is_running:
            damage = await self.control(name).store_fault()
            found = replace(found, store=replace(found.store, damage=damage))
        defect = self._mismatch(name, found) or found.defect
        return replace(
            found,
            defect=defect or await self._against_joining(name, found.release),
            present_store_defect=found.present_store_defect or self._eviction(name),
        )

    def _eviction(self, name: str) -> ClusterError | None:
        """A forced member tells each former peer that it was removed, and that one exits."""
        history = self._view.monitor.history
        for member, _ in self._view.seen.values():
            if member.name != name and member.responds and history.has_seceded(member.id):
                return Conflict(
                    f"{name} would be evicted again: {member.name} runs as a forced cluster",
                    hint=then(
                        f"stop {member.name} on its machine, remove force-new-cluster from its "
                        "configuration",
                        again(),
                    ),
                )
        return None

    def _mismatch(self, name: str, found: Inspection) -> ClusterError | None:
        """Whether the commands and the data directory in the target file are another member's."""
        names = {each.id: each.name for each, _ in self._view.seen.values()}
        store, problem = found.store, None
        owner = names.get(store.member_id or 0) if store else None
        if store and owner not in (None, name):
            problem = f"{store.directory} on its machine has the data of {owner}"
        elif self._responds(name) and not found.is_running:
            problem = "it responds, but its 'check' command finds no process"
        elif self._responds(name) and store and owner is None and not store.is_held_open:
            problem = (
                f"it responds, but {store.directory} does not have its data; if that is lost, "
                "stop it"
            )
        hint = self._engine.check_hint
        return Conflict(f"cannot act on {name}: {problem}", hint=hint) if problem else None

    async def _against_joining(self, name: str, release: str | None) -> ClusterError | None:
        """Whether the certificates or its release keep a member from joining the others."""
        releases = {each.name: each.version for each, _ in self._view.seen.values()}
        try:
            await self._view.certificates.check_return(name)
            await check_release(self._requests, releases, [name], release)
        except (Unsafe, Conflict) as error:
            return error
        return None

    # Processes.

    async def start(self, name: str) -> None:
        async with self._locks[name]:
            self._supervisor.check_stores_free()
            self._supervisor.note_external_start(name)
            report(f"starting {name}", 0)
            await self.control(name).start()
        self._view.monitor.forget_foreign()

    async def stop(self, name: str, timeout_ms: float) -> bool:
        """A member is never killed, so its own `stop` command has the time limit."""
        async with self._locks[name]:
            if was_running := await self.control(name).is_running():
                self._supervisor.events.append("node.stopping", name)
            await self.control(name).stop()
            self._stopped_s[name] = time.monotonic()
        return was_running

    async def restart(self, name: str, timeout_ms: float) -> None:
        nodes = self._supervisor.nodes
        before = {each.name: each.version for each, _ in self._view.seen.values()}
        report(f"restarting {name}", 0)
        if name in nodes and nodes[name].state is State.EXITED:
            if await self.control(name).is_running():
                text = f"its port is closed, but its 'check' command says: {STILL_RUNS}"
                raise Conflict(text, hint=self._engine.check_hint)
            await self.start(name)
        elif reason := self.why_down(name):
            text = f"maintenance requires a response from {name} ({reason})"
            raise Unsafe(text, hint=command("health"))
        else:
            await self._restart_running(name)
        await self.await_service(name, lambda: self._lacks_quorum(name))
        await self._check_new_release(name, before)

    async def _restart_running(self, name: str) -> None:
        async def check_process() -> None:
            await self._stop_if_apart(name, await self.look(name))

        try:
            await self._restarts.restart(name, check_process)
        except ClusterError as error:
            if not error.advice:
                if (await self.look(name)).has_no_process:
                    error.message = (await self._failure(name, error.message)).message
                error.advice = then("fix that on its machine", command("start", name))
            raise

    def _lacks_quorum(self, coming: str) -> bool:
        voters = [each for each, _ in self._view.seen.values() if not each.learner]
        present = sum(each.responds or each.name == coming for each in voters)
        return present < self._supervisor.nodes.quorum_needed

    async def _check_new_release(self, name: str, before: dict[str, str]) -> None:
        """Without a `version` command, only the restarted member shows its release. The others
        then stay as they are."""
        try:
            release = self._view.member(name).version
            await check_release(self._requests, before, [name], release, has_started=True)
        except ClusterError as error:
            error.advice = Hint(f"give {name} another release, and restart it; ", error.advice)
            raise

    async def await_service(
        self,
        name: str,
        lacks_quorum: Callable[[], bool],
        deadline: Deadline | None = None,
        on_survival: Callable[[Inspection], None] | None = None,
    ) -> None:
        """As `Driver.await_service`.

        Args:
            on_survival: called for each look at a process that has had the time to open its store.

        Raises:
            StartFailed: it has exited, or does not serve in time. With the end of its log.
            WaitTimeout: the fixed `deadline` has passed.
        """
        startup = Startup(time.monotonic(), self.control(name).machine.start_timeout_s)
        while True:
            serves = await self._await_read(name, startup.began_s)
            found = await self.look(name)
            await self._stop_if_apart(name, found)
            if serves:
                return
            if reason := startup.take(found, time.monotonic()):
                raise found.error or await self._failure(name, reason)
            if startup.has_survived and not found.error:
                await self._stop_if_foreign(name)
                if on_survival is not None:
                    on_survival(found)
                if lacks_quorum():
                    return
            if deadline is not None and deadline.fixed and not deadline.left_s:
                raise WaitTimeout(f"waiting for {name} to serve: {deadline.expiry}")
            report(f"waiting for {name} to serve", 0)

    async def _stop_if_apart(self, name: str, found: Inspection) -> None:
        """A script can hide `--force-new-cluster` from the gate, and a store that the flag has
        changed looks like any other. Such a member must not take any write."""
        member = self._view.member(name)
        is_forced = found.runs_forced or (found.is_running and found.forced_by is not None)
        if is_forced or (self._responds(name) and member.is_alone):
            self._note_apart(member)
            await self.stop(name, 0)
            cause = ", with --force-new-cluster" if is_forced else ""
            replace = command("replace", name)
            raise StartFailed(
                f"it has started as a cluster of its own{cause}, so it was stopped",
                hint=then("remove that flag", replace) if is_forced else replace,
            )

    async def _stop_if_foreign(self, name: str) -> None:
        """With other IDs, it has not used its store. So that stays fit for the next start."""
        if self._view.monitor.foreign_endpoint(self._view.member(name)):
            await self.stop(name, 0)
            raise StartFailed(
                "it has started as another cluster, and not with its store, so it was stopped",
                hint=self._engine.check_hint,
            )

    async def _await_read(self, name: str, since_s: float) -> bool:
        """Whether it serves before the next look is due. A learner serves no linearizable read."""

        def serves() -> bool:
            if not self._responds(name):
                return False
            member = self._view.member(name)
            return member.learner or bool(member.reads and member.reads[-1].sent_s > since_s)

        self._supervisor.check_not_stopping()
        with suppress(WaitTimeout):
            await self._supervisor.until(serves, PROBE_MS, "service")
        return serves()

    async def _failure(self, name: str, reason: str) -> StartFailed:
        lines = await self.control(name).log_end()
        replace = command("replace", name)
        return StartFailed(
            "\n".join([f"{reason}; its log ends with:" if lines else reason, *lines]),
            hint=Hint("see its log on its machine; if its store is damaged: ", replace),
        )

    # Stores.

    async def send_store(self, name: str, store: Path) -> None:
        """Copy a new directory `member` beside that of a member which has just been inspected."""
        owner = self._inspectors.of(name).new_owner
        assert owner is not None  # the inspection has found its data directory
        await self.control(name).send(store, owner)
