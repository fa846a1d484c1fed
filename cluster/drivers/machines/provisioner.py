"""The `Provisioner` for `replace` on a connected cluster.

Before the new learner starts, the old store is set aside, and a *seed* is put into its place.

A seed is a WAL that has only the IDs of the cluster and the new learner. With any WAL, etcd ignores
`--initial-cluster` and `--initial-cluster-state`. So the user's flags stay as they are, and cannot
start another cluster. See docs/adr/0058.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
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
from conclave.cluster.members.changes.controller import STARTS_MAX, Provisioner, StoreUnusedError
from conclave.cluster.members.changes.next_step import Actual, Progress
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import ClusterError, StartFailed
from conclave.cluster.model.hints import command, then
from conclave.cluster.resources.aside import place_name
from conclave.cluster.supervisor.supervisor import Supervisor

REMOVED: Final = -1
"""Stands for the ID of a removed member whose process may still run."""


class MachineProvisioner(Provisioner):
    """The new member runs on the machine of the old one."""

    needs_stop = True

    def __init__(
        self, supervisor: Supervisor, engine: ConnectedEngine, driver: MachineDriver
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._driver = driver
        self._stopped: set[str] = set()
        """The names that have no member, and whose process this supervisor has stopped."""
        self._failures: Counter[int] = Counter()
        """The failed starts of each new member."""
        self._last_failure: dict[str, str] = {}

    def peer_url(self, name: str) -> str:
        return self._engine.peer_url(name)

    def can_inspect(self, name: str) -> bool:
        return True

    def check_room(self, name: str, found: Inspection | None) -> None:
        assert found is not None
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
        self._stopped.add(name)

    def admit(self, name: str, member_id: int) -> None:
        """The polls find the new member, and name it by its peer URL."""

    async def id_for_seed(self, name: str) -> int | None:
        member_id = self._engine.view.member(name).id
        if store_of(await self._driver.look(name)).member_id == member_id:
            return None
        return member_id

    async def put_seed(self, name: str, member_id: int) -> None:
        with TemporaryDirectory() as directory:
            store = Path(directory, "member")
            await asyncio.to_thread(write_seed, store, self._engine.cluster_id, member_id)
            await self._driver.send_store(name, store)
        await self._driver.control(name).swap(place_name("replace"))

    @contextmanager
    def counting_failures(self, name: str) -> Iterator[None]:
        member_id = self._engine.view.member(name).id
        try:
            yield
        except StoreUnusedError as unused:
            self._failures[member_id] = STARTS_MAX  # another start would end in the same way
            text = self._last_failure[name] = (
                f"it does not use {unused.directory}, so it was stopped"
            )
            raise StartFailed(text, hint=self._engine.check_hint) from None
        except StartFailed as error:
            self._failures[member_id] += 1
            self._last_failure[name] = error.message
            raise

    async def await_start(self, name: str, deadline: Deadline) -> None:
        """Only its response shows that the learner runs, and then it also has data."""
        await self.catch_up(name, deadline)

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        await self._driver.await_service(name, lambda: False, deadline, _check_store_is_used)

    def down_error(self, name: str) -> ClusterError:
        return ClusterError(
            f"the new member is down: {self._last_failure[name]}",
            hint=then("remove the cause on its machine", command("replace", name)),
        )


def _check_store_is_used(found: Inspection) -> None:
    """etcd creates its database as soon as it opens the seed."""
    store = store_of(found)
    if not store.has_database:
        raise StoreUnusedError(store.directory)
