"""The steps of `recover` and `snapshot.restore` on a connected cluster. Implements `Placement`.

    copy the old stores here ─► build the new ones, as for local etcds ─► send them ─► commit
                                                       stop ─► swap on each machine ─► start

The ID in a machine's WAL shows whether it has its new store. So a new supervisor finds out what is
left, and does not stop a member that already runs with it.

After the commit, a machine that fails is *left out*, as long as the others are a majority. Its old
store has other IDs, and no quorum. Without a majority, the operation is rolled back if it can be.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path, PurePath
from typing import TypeVar

from conclave.cluster.directories.space import check_room
from conclave.cluster.drivers.machines.driver import MachineDriver
from conclave.cluster.drivers.machines.room import check_space, store_of
from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.external.view import database_of
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.log_file import size_of
from conclave.cluster.members.gate import Gate
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import ClusterError, Unsafe
from conclave.cluster.model.hints import Hint, command, separated, then
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.settings.config import ClusterPaths, Identity
from conclave.cluster.stores import intent
from conclave.cluster.stores.formats.etcd import DATABASE
from conclave.cluster.stores.intent import Intent
from conclave.cluster.stores.placement import Actual, Placement
from conclave.cluster.supervisor.supervisor import Supervisor

T = TypeVar("T")


class MachinePlacement(Placement):
    """The steps of one cluster."""

    installs_at_start = False

    def __init__(
        self,
        supervisor: Supervisor,
        engine: ConnectedEngine,
        tracker: Tracker,
        gate: Gate,
        driver: MachineDriver,
        registry: NodeRegistry,
        paths: ClusterPaths,
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._tracker = tracker
        self._gate = gate
        self._driver = driver
        self._registry = registry
        self._paths = paths
        self._copying = asyncio.Lock()
        """A dry run does not wait for its turn, but uses the same directories."""
        self._is_held = self._is_moved = self._has_waited = False
        self._were_running: list[str] = []
        self._failures: dict[str, ClusterError] = {}
        """The members that are left out, or whose last start has failed."""
        self.can_roll_back = False
        self._delete_copies(each.name for each in engine.view.monitor.cluster.members)

    @property
    def _names(self) -> list[str]:
        return list(self._engine.view.seen)

    # Before the commit.

    @asynccontextmanager
    async def readable(self, *, is_recovery: bool) -> AsyncIterator[None]:
        """Check the machines, and copy the stores that no quorum vouches for."""
        async with self._copying:
            names, view = self._names, self._engine.view
            for name in names:
                self._engine.check_repairable(name)
            if not self._is_held:
                await self._tracker.refresh()
            found = await _on_each(names, self._look)
            serves = not self._is_held and self._supervisor.health.ready()
            wanted = [name for name in names if not (serves and view.member(name).responds)]
            for name in wanted if is_recovery else ():
                self._check_not_in_memory(name, found[name])
            wanted = [name for name in wanted if store_of(found[name]).size_bytes]
            needed = sum(store_of(found[name]).size_bytes for name in wanted)
            check_room("the copies of the members' stores", self._paths.data, needed)
            try:
                await _on_each(wanted, self._fetch)
                if is_recovery and not serves:
                    sizes = [size_of(self._paths.database(name) / DATABASE) for name in wanted]
                    sizes += [database_of(view.member(name))[1] for name in names]
                    for name in names:
                        check_space(name, found[name], max(sizes))
                yield
            finally:
                await asyncio.to_thread(self._delete_copies, names)

    async def _look(self, name: str) -> Inspection:
        return await self._gate.check_start(name, with_new_store=True)

    def _check_not_in_memory(self, name: str, found: Inspection) -> None:
        if found.is_running and store_of(found).is_held_open:
            save = command("snapshot.save", "FILE")
            raise Unsafe(
                f"the files of {name} were deleted while it ran, so a stop would lose its data",
                hint=Hint(save, f", and restore that; or stop {name} to give its data up"),
            )

    async def _fetch(self, name: str) -> None:
        await self._driver.control(name).fetch(self._paths.database(name))

    def _delete_copies(self, names: Iterable[str]) -> None:
        """They have all keys of the cluster."""
        for name in names:
            shutil.rmtree(self._paths.database(name), ignore_errors=True)

    async def check_room(self, database_bytes: int) -> None:
        for name, found in (await _on_each(self._names, self._look)).items():
            check_space(name, found, database_bytes)

    async def deliver(self, folder: Path) -> None:
        names = self._names
        await self.check_room(size_of(folder / names[0] / "db" / DATABASE))
        try:
            await _on_each(names, lambda e: self._driver.send_store(e, folder / e / "db/member"))
        except ClusterError:
            await self._discard()
            raise
        self.can_roll_back = True

    async def _discard(self) -> None:
        await _on_each(self._names, lambda name: self._driver.control(name).discard())

    async def stop(self) -> None:
        wanted = intent.pending(self._paths)
        self._were_running, self._has_waited, self._failures = [], False, {}

        async def stop(name: str) -> None:
            found = await self._driver.look(name)
            if wanted and store_of(found).member_id == wanted.new.member_id(name):
                return
            self._were_running += [name] if found.is_running else []
            await self._gate.stop(name, 0)

        if wanted is None:  # a recovery needs the final log of every member
            await _on_each(self._names, stop)
        else:
            await self._on_majority(stop)
        self._is_held, self._is_moved = True, False

    async def resume(self) -> None:
        self._is_held = self.can_roll_back = False
        with suppress(ClusterError):  # the caller has the first error
            await _on_each(self._were_running, self._gate.start)
        await self._discard()

    # After it.

    def observe(self, wanted: Intent) -> Actual:
        return Actual(
            is_held=self._is_held,
            is_moved=self._is_moved,
            is_starting=not self._has_waited,
            is_hopeless=self._has_waited,
        )

    async def move(self, wanted: Intent) -> None:
        assert wanted.result is not None  # a connected cluster has no saved states
        aside = PurePath(wanted.result["set_aside"]).name

        due: set[str] = set()

        async def prepare(name: str) -> None:
            store, member_id = store_of(await self._driver.look(name)), wanted.new.member_id(name)
            if store.member_id != member_id:
                if store.new_member_id != member_id:
                    await self._look(name)  # the store may be missing with its disk
                    new = intent.committed(self._paths) / name / "db/member"
                    await self._driver.send_store(name, new)
                due.add(name)

        async def swap(name: str) -> None:
            if name in due:
                await self._driver.control(name).swap(aside)

        self._is_held = False  # after a failure, an owner may start a member again
        await self._on_majority(prepare)
        self.can_roll_back = False
        await self._on_majority(swap)
        self._is_held = self._is_moved = True

    async def adopt(self, wanted: Intent) -> None:
        intent.record_revision(self._paths, wanted)
        self._engine.adopt(wanted.new)
        self._registry.adopt(Identity(wanted.new.cluster_id, ()), "")
        self._tracker.update()
        self._is_held = self._is_moved = self._has_waited = False

    async def start(self) -> None:
        await self._unless_failed(self._gate.start)

    async def wait(self, is_over: Callable[[], bool]) -> list[str]:
        await self._unless_failed(lambda e: self._gate.await_service(e, self._lacks_majority))
        self._supervisor.check_not_stopping()
        await self._tracker.refresh()
        self._has_waited = True
        repair = command("repair").on(self._supervisor.config.name)
        return [
            f"{name} does not serve: {error.message}; once that is fixed: {repair}"
            for name, error in self._failures.items()
        ]

    def _lacks_majority(self) -> bool:
        """Whether the members that have failed could be a quorum, or leave none."""
        voters = {each.name for each, _ in self._engine.view.seen.values() if not each.learner}
        groups = voters, set(self._names)
        return any(len(each - self._failures.keys()) < quorum_of(len(each)) for each in groups)

    async def _on_majority(self, act: Callable[[str], Awaitable[None]]) -> None:
        """Leave out the machines on which an action fails, unless too few remain."""
        await self._unless_failed(act)
        if self._lacks_majority():
            first, *_ = self._failures.values()
            text = "; ".join(each.message for each in self._failures.values())
            raise ClusterError(text, hint=first.advice)

    async def _unless_failed(self, act: Callable[[str], Awaitable[None]]) -> None:
        async def note_failure(name: str) -> None:
            try:
                await act(name)
            except ClusterError as error:
                self._failures[name] = error

        await _on_each([e for e in self._names if e not in self._failures], note_failure)

    def tell_of_old(self, error: ClusterError, result: Replaced) -> None:
        error.data = {**error.data, "set_aside": result["set_aside"], "undo": ""}
        if not self._has_waited:
            error.message += (
                f"; '{result['operation']}' is unfinished, and the supervisor keeps trying"
            )
            to_wait = Hint("to wait for its end: ", command("recover"))
            error.advice = separated("; ", error.advice, to_wait)
            return
        causes = "".join(f"\n{name}: {each.message}" for name, each in self._failures.items())
        error.message += f"; the old data is in {result['set_aside']} on each machine{causes}"
        error.advice = then("remove the cause", command("start", "all"))


async def _on_each(names: Iterable[str], act: Callable[[str], Awaitable[T]]) -> dict[str, T]:
    """Act on all machines at once. The first error is raised only when all have ended."""
    tasks = {name: asyncio.ensure_future(act(name)) for name in names}
    await asyncio.gather(*tasks.values(), return_exceptions=True)
    return {name: task.result() for name, task in tasks.items()}
