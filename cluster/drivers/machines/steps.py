"""The steps of `replace` on a connected cluster. Implements `members.steps.Steps`.

    RETIRE   stop the process of the removed member
    START    set its store aside, put a *seed* into its place, and start it

A seed is a WAL that has only the IDs of the cluster and the new learner. With any WAL, etcd ignores
`--initial-cluster` and `--initial-cluster-state`. So the user's flags stay as they are, and cannot
start another cluster. See docs/adr/0058.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from conclave.cluster.drivers.machines.driver import MachineDriver
from conclave.cluster.drivers.machines.room import check_space, store_of
from conclave.cluster.engine.etcd_log import write_seed
from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.tracker import REFRESH_MS
from conclave.cluster.engine.external.view import database_of
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.changes.next_step import Actual, Progress
from conclave.cluster.members.changes.steps import STARTS_MAX, Steps
from conclave.cluster.members.gate import Gate
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import ClusterError, StartFailed
from conclave.cluster.resources.aside import place_name
from conclave.cluster.supervisor.supervisor import Supervisor

REMOVED: Final = -1
"""Stands for the ID of a removed member whose process may still run."""


class MachineSteps(Steps):
    """The steps of one cluster."""

    def __init__(
        self, supervisor: Supervisor, engine: ConnectedEngine, gate: Gate, driver: MachineDriver
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._gate = gate
        self._driver = driver
        self._stopped: set[str] = set()
        """The names that have no member, and whose process this supervisor has stopped."""
        self._failures: Counter[int] = Counter()
        """The failed starts of each new member."""
        self._last_failure: dict[str, str] = {}

    def peer_url(self, name: str) -> str:
        return self._engine.peer_url(name)

    async def check(self, name: str) -> None:
        found = await self._gate.check_start(name, with_new_store=True)
        others = [each for each, _ in self._engine.view.seen.values() if each.responds]
        check_space(name, found, max((database_of(each)[1] for each in others), default=0))

    def prepare(self, name: str) -> None:
        """The new member has the addresses of the old one."""

    async def observe(self, name: str, actual: Actual) -> Actual:
        """The polls show a change of the members a moment after its request."""
        view = self._engine.view

        def is_current() -> bool:
            return {each.id for each, _ in view.seen.values()} == actual.members.keys()

        await self._supervisor.until(is_current, REFRESH_MS, "waiting for the member list")
        if name not in view.seen:
            return replace(actual, node_id=0 if name in self._stopped else REMOVED)
        self._stopped.discard(name)
        member_id = view.member(name).id
        progress = await self._progress(name) if actual.members[member_id] else "has-data"
        return replace(actual, node_id=member_id, progress=progress)

    async def _progress(self, name: str) -> Progress:
        member = self._engine.view.member(name)
        if member.responds:
            return "has-data"
        if self._failures[member.id] >= STARTS_MAX:
            return "down"
        found = await self._driver.look(name)
        has_store = store_of(found).member_id == member.id
        return "catching-up" if found.is_running and has_store else "startable"

    async def retire(self, name: str) -> None:
        await self._gate.stop(name, 0)
        self._stopped.add(name)

    def admit(self, name: str, member_id: int) -> None:
        """The polls find the new member, and name it by its peer URL."""

    async def start(self, name: str, deadline: Deadline) -> None:
        member_id = self._engine.view.member(name).id
        if store_of(await self._driver.look(name)).member_id != member_id:
            if (await self._gate.check_start(name, with_new_store=True)).is_running:
                await self._gate.stop(name, 0)  # its machine has restarted since `retire`
            with TemporaryDirectory() as directory:
                store = Path(directory, "member")
                await asyncio.to_thread(write_seed, store, self._engine.cluster_id, member_id)
                await self._driver.send_store(name, store)
            await self._driver.control(name).swap(place_name("replace"))
        await self._counting(name, deadline, launches=True)

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        await self._counting(name, deadline, launches=False)

    async def _counting(self, name: str, deadline: Deadline, *, launches: bool) -> None:
        """Wait for the learner, and count its failures."""
        member_id = self._engine.view.member(name).id

        async def check_store(found: Inspection) -> None:
            if not (store := store_of(found)).has_database:  # it may be a cluster of its own
                await self._gate.stop(name, 0)
                self._failures[member_id] = STARTS_MAX
                raise StartFailed(
                    f"it does not use {store.directory}, so it was stopped",
                    hint=self._engine.check_hint,
                )

        try:
            if launches:
                await self._gate.start(name)
            await self._driver.await_service(name, lambda: False, deadline, check_store)
        except StartFailed as error:
            self._failures[member_id] += 1
            self._last_failure[name] = error.message
            raise

    def down_error(self, name: str) -> ClusterError:
        return ClusterError(
            f"the new member is down: {self._last_failure[name]}",
            hint=f"remove the cause on its machine, then conclave replace {name}",
        )
