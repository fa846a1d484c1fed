"""The commands `save` and `restore`, which bring a running cluster back to an earlier state.

    save      suspend all nodes ─► copy their databases ─► resume
    restore   link the saved files into .next ─► kill all nodes ─► rename .next to .restore
              ─► move the files into the nodes' directories ─► start

A saved state has the files of all members. So Raft continues as after a power failure of all
members at the moment of the save: with the same keys, revisions, leases, users and members.

The folders below `saved/`, and what the next start does with them after a crash:

    NAME/        saved.json, and n1/db … of each node
    .next/       a state that is being copied; deleted
    .replaced/   the earlier state of a name during a save; put back if the new one is missing
    .restore/    a restore that is committed; completed
    import-…/    made from a snapshot file for one restore, marked by the file `imported`; deleted
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any, Final

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.host.refusal import refusal, usable
from conclave.cluster.management.commands import Commands
from conclave.cluster.management.params import SavedState
from conclave.cluster.management.registry import NodeRegistry
from conclave.cluster.model.errors import BadRequest, Conflict, Degraded
from conclave.cluster.model.names import NAME
from conclave.cluster.model.state import State
from conclave.cluster.operations.turns import Turns
from conclave.cluster.resources import restored_stores
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.progress import report
from conclave.store.directory import sync_path

START_MS: Final = 60_000
COMMITTED: Final = ".restore"
IMPORTED: Final = "imported"
"""This file is in a state that was made from a snapshot file, and is deleted after its use."""


def check_engine(engine: str) -> None:
    """Check that the files of the members are conclave's.

    Raises:
        BadRequest: they are not.
    """
    if engine != "conclave":
        raise BadRequest(
            "this cluster runs etcd, but only the conclave engine can save and restore a running "
            "cluster",
            hint="use a file: conclave snapshot save, and later conclave snapshot restore",
        )


def describe(folder: Path, members: Mapping[str, int], changed_at: int) -> None:
    """Write `saved.json`, which makes a folder with the files of all members a saved state.

    Args:
        members: node name → member ID.
        changed_at: log index of the last membership change that the supervisor knew.
    """
    ids = {name: f"{member_id:x}" for name, member_id in members.items()}
    write_json(folder / "saved.json", {"format": 1, "members": ids, "changed_at": changed_at})


def put_in_place(new: Path, place: Path, replaced: Path) -> None:
    """Rename a folder to its final name. An earlier folder of that name is deleted afterwards.

    Args:
        replaced: where that folder is in the meantime. After a kill, `put_back` finds it there.

    Raises:
        OSError: a folder cannot be moved.
    """
    shutil.rmtree(replaced, ignore_errors=True)
    replaced.mkdir(mode=0o700)
    try:
        if place.exists():
            os.rename(place, replaced / place.name)
        os.rename(new, place)
        sync_path(place.parent)
    finally:
        put_back(replaced)


def put_back(replaced: Path) -> None:
    """Finish an interrupted `put_in_place`: restore the earlier folder if the new one was not
    renamed, else delete it.

    Raises:
        OSError: a folder cannot be moved.
    """
    for folder in replaced.iterdir() if replaced.exists() else ():
        if not (place := replaced.with_name(folder.name)).exists():
            os.rename(folder, place)
    shutil.rmtree(replaced, ignore_errors=True)


def finish_restore(paths: ClusterPaths) -> None:
    """Put the copies of a committed restore in place, if there is one."""
    if not (committed := paths.saved / COMMITTED).exists():
        return
    from conclave.store.copy import place_member

    for folder in committed.iterdir():
        place_member(folder / "db", paths.database(folder.name))
    restored_stores.record(paths, {})
    shutil.rmtree(committed)


class SavedStates:
    """The saved states of one cluster."""

    def __init__(
        self,
        supervisor: Supervisor,
        registry: NodeRegistry,
        paths: ClusterPaths,
        commands: Commands,
        turns: Turns,
    ) -> None:
        """Complete an interrupted restore, and register the commands. No node runs yet.

        Raises:
            StartFailed: the restore cannot be completed.
        """
        self._supervisor = supervisor
        self._registry = registry
        self._paths = paths
        self._commands = commands
        self._turns = turns
        self._next = paths.saved / ".next"
        self._replaced = paths.saved / ".replaced"
        self._committed = paths.saved / COMMITTED
        with usable(paths.saved):
            put_back(self._replaced)
            for left in (self._next, *(file.parent for file in paths.saved.glob(f"*/{IMPORTED}"))):
                shutil.rmtree(left, ignore_errors=True)
            finish_restore(self._paths)
        commands.register(
            save=self._run("save", self._save), restore=self._run("restore", self._restore)
        )

    def _run(self, command: str, act: Callable[[str], Any]) -> Callable[[SavedState], Any]:
        """Make a handler that runs in its turn."""

        async def alone(name: str) -> Mapping[str, Any]:
            began_ms = self._supervisor.events.now_ms()
            self._check_all_members()
            try:
                await act(name)
            finally:
                shutil.rmtree(self._next, ignore_errors=True)
            ms = round(self._supervisor.events.now_ms() - began_ms, 3)
            return {"name": name, "ms": ms}

        async def run(params: SavedState) -> Mapping[str, Any]:
            if not NAME.fullmatch(params.name):
                raise BadRequest(f"invalid state name {params.name!r}: use a-z 0-9 - _")
            return await self._turns.run(command, partial(alone, params.name))

        return run

    def _check_all_members(self) -> None:
        """Check that all members can be saved or replaced together.

        Raises:
            BadRequest: the engine does not support it.
            Conflict: a member was not started by the supervisor.
            Degraded: a node does not run.
        """
        nodes = self._supervisor.nodes
        check_engine(self._supervisor.config.engine)
        if nodes.external_members:
            raise Conflict(
                "the cluster has members that conclave did not start and cannot restore",
                hint="etcdctl member list",
            )
        away = [node for node in nodes if node.state is not State.RUNNING]
        if away:
            raise Degraded(
                f"{away[0].name} is {away[0].state.value}, but all nodes must be running",
                hint="conclave resume paused, conclave start down",
            )

    # Save.

    async def _save(self, name: str) -> None:
        nodes, folder = list(self._supervisor.nodes), self._paths.saved / name
        async with self._supervisor.all_paused():
            await self._in_thread(lambda: self._copy([node.name for node in nodes]))
        members = {node.name: node.member_id for node in nodes}
        changed_at = self._supervisor.changed_at

        def finish() -> None:
            from conclave.store.copy import settle

            for done, member in enumerate(members, 1):
                settle(self._next / member / "db")
                report("syncing the copies", done, len(members))
            describe(self._next, members, changed_at)
            put_in_place(self._next, folder, self._replaced)

        await self._in_thread(finish)
        self._supervisor.events.append("cluster.saved", name=name)

    def _copy(self, names: list[str]) -> None:
        from conclave.store.copy import copy_member

        self._clear_next()
        for done, name in enumerate(names, 1):
            copy_member(self._paths.database(name), self._next / name / "db")
            report("copying the stores", done, len(names))

    # Restore.

    async def _restore(self, name: str) -> None:
        saved = self._find(name)
        nodes = list(self._supervisor.nodes)
        await self._in_thread(self._clear_next)
        links = (partial(self._link, name, node.name) for node in nodes)
        await asyncio.gather(*map(self._in_thread, links))  # together, because syncs wait
        await self._supervisor.kill_all()
        try:
            os.rename(self._next, self._committed)
            finish_restore(self._paths)
        except OSError as error:
            # Some nodes may have the new state, and others the old one: start none of them.
            self._supervisor.closing = True
            failed = refusal(error, self._paths.saved)
            failed.hint = "conclave down, then conclave up, which completes the restore"
            raise failed from error
        self._supervisor.rewind(int(saved["changed_at"]))
        self._supervisor.events.append("cluster.restored", name=name)
        with self._registry.equal_stores():
            await asyncio.gather(*(self._supervisor.start(node) for node in nodes))
        await asyncio.gather(*(self._supervisor.ready(node) for node in nodes))
        await self._supervisor.await_work(
            nodes,
            self._supervisor.health.ready,
            Deadline(START_MS),
            "waiting for the restored cluster to start",
        )

    def _link(self, name: str, node: str) -> None:
        from conclave.store.copy import link_member

        saved, copy = self._paths.saved / name / node / "db", self._next / node / "db"
        # The data of an ephemeral cluster do not outlive a power cut anyway.
        link_member(saved, copy, sync=not self._supervisor.config.ephemeral)

    def _clear_next(self) -> None:
        inner_folder(self._paths.saved)
        shutil.rmtree(self._next, ignore_errors=True)

    def _find(self, name: str) -> Mapping[str, Any]:
        """The document of a saved state.

        Raises:
            BadRequest: there is none.
            Conflict: the members have changed, or the document is damaged.
        """
        path = self._paths.saved / name / "saved.json"
        try:
            saved: Mapping[str, Any] = read_json(path)
            members, _ = saved["members"], int(saved["changed_at"])  # both are checked here
        except FileNotFoundError:
            known = sorted(each.parent.name for each in self._paths.saved.glob("*/saved.json"))
            text = f"saved states: {', '.join(known)}" if known else "save a state first"
            raise BadRequest(f"saved state {name!r} not found; {text}") from None
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise Conflict(f"{path} is corrupt: {error}", hint="save the state again") from error
        if members != {node.name: f"{node.member_id:x}" for node in self._supervisor.nodes}:
            raise Conflict(
                f"cannot restore state {name!r}: the members have changed since it was saved",
                hint=f"conclave snapshot restore {quote(str(path.parent))} "
                f"-c {self._supervisor.config.name}",
            )
        return saved

    async def _in_thread(self, work: Callable[[], None]) -> None:
        """Work on files in a thread.

        Raises:
            ClusterError: the system refused.
        """
        try:
            await asyncio.to_thread(work)
        except OSError as error:
            raise refusal(error, self._paths.saved) from error
