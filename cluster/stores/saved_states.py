"""The commands `save` and `restore`, which bring a running cluster back to an earlier state.

    save      suspend all nodes ─► copy their databases ─► resume
    restore   link saved files into a scratch directory ─► `replacement`

A saved state has the files of all members. A restore continues with their keys, leases, users and
members, and bumps the revision (`cluster.stores.contents.revisions`).

The folders below `saved/`, and what the next start does with them after a crash:

    NAME/        saved.json, and n1/db … of each node
    .replaced/   the earlier state of a name during a save; put back if the new one is missing
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from conclave.atomic_file import sync_path
from conclave.cluster.directories.space import keeping_reserve
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.host.refusal import usable
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.data import NamedState, Restore, RestoredState, Save
from conclave.cluster.model.errors import BadRequest, Conflict, Degraded
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.model.names import NAME
from conclave.cluster.model.state import State
from conclave.cluster.operations.requests import Requests
from conclave.cluster.resources.aside import sync_tree
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.stores import intent
from conclave.cluster.stores.contents import revisions
from conclave.cluster.stores.replacement import Replacement
from conclave.progress import report
from conclave.store.errors import StoreError
from conclave.store.space import size_of_tree

if TYPE_CHECKING:
    from conclave.cluster.stores.formats.saved import Saved

P = TypeVar("P", bound=Save | Restore)
R = TypeVar("R", bound=NamedState)


def check_engine(engine: str) -> None:
    """Check that the files of the members are conclave's.

    Raises:
        BadRequest: they are not.
    """
    if engine != "conclave":
        raise BadRequest(
            "this cluster runs etcd, but only the conclave engine can save and restore a running "
            "cluster",
            hint=Hint(
                "use a file: ",
                command("snapshot.save", "FILE"),
                ", and later ",
                command("snapshot.restore", "FILE"),
            ),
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


@contextmanager
def _reading(name: str) -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        text = f"cannot restore state {name!r}: {error}"
        raise Conflict(text, hint="save the state again") from error


class SavedStates:
    """The saved states of one cluster."""

    def __init__(
        self,
        commands: Commands,
        registry: NodeRegistry,
        replacement: Replacement,
        requests: Requests,
    ) -> None:
        """Clean up after an interrupted save, and register the commands.

        Raises:
            StartFailed: the directory cannot be used.
        """
        self._supervisor = commands.supervisor
        self._registry = registry
        self._requests = requests
        self._newest: dict[str, Saved] = {}
        """By the state's name, because tests restore one state many times."""
        self._replacement = replacement
        self._paths = paths = replacement.paths
        self._replaced = paths.saved / ".replaced"
        with usable(paths.saved):
            put_back(self._replaced)
        commands.dispatcher.handle(Save, partial(self._in_turn, self._save))
        commands.dispatcher.handle(Restore, partial(self._in_turn, self._restore))

    async def _in_turn(self, act: Callable[[P], Awaitable[R]], params: P) -> R:
        """Run a command while no other operation runs, and add the time that it takes."""
        if not NAME.fullmatch(params.name):
            raise BadRequest(f"invalid state name {params.name!r}: use a-z 0-9 - _")

        async def timed() -> R:
            began_ms = self._supervisor.events.now_ms()
            self._check_all_members()
            done = await act(params)
            done["ms"] = round(self._supervisor.events.now_ms() - began_ms, 3)
            return done

        return await self._replacement.alone(params.declaration.name, timed)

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
                hint=f"{ETCDCTL} member list",
            )
        away = [node for node in nodes if node.state is not State.RUNNING]
        if away:
            raise Degraded(
                f"{away[0].name} is {away[0].state.value}, but all nodes must be running",
                hint=either(command("resume", "paused"), command("start", "down")),
            )

    # Save.

    async def _save(self, params: Save) -> NamedState:
        paths, name = self._paths, params.name
        self._newest.pop(name, None)
        members = {node.name: node.member_id for node in self._supervisor.nodes}
        needed = sum(size_of_tree(paths.database(member)) for member in members)

        def copy(folder: Path) -> None:
            from conclave.store.copy import copy_member

            for done, member in enumerate(members, 1):
                copy_member(paths.database(member), folder / member / "db")
                report("copying the stores", done, len(members))

        def finish(folder: Path, changed_at: int) -> None:
            from conclave.store.copy import settle

            for done, member in enumerate(members, 1):
                settle(folder / member / "db")
                report("syncing the copies", done, len(members))
            describe(folder, members, changed_at)
            put_in_place(folder, paths.saved / name, self._replaced)

        with keeping_reserve("the saved state", paths.data, needed), Scratch(paths) as scratch:
            async with self._supervisor.all_paused():
                await asyncio.to_thread(copy, scratch.path)
            await asyncio.to_thread(finish, scratch.path, self._supervisor.changed_at)
        self._supervisor.events.append("cluster.saved", name=name)
        return {"name": name, "ms": 0.0}

    # Restore.

    async def _restore(self, params: Restore) -> RestoredState:
        from conclave.cluster.stores.formats.saved import convert, create_store  # loads LevelDB

        supervisor, identity, name = self._supervisor, self._registry.identity, params.name
        nodes, document = list(supervisor.nodes), self._find(name)
        learners = [node.name for node in nodes if node.learner]
        has_same_ids = document["members"] == {node.name: f"{node.member_id:x}" for node in nodes}
        # The data of an ephemeral cluster do not outlive a power cut anyway.
        is_lasting = not supervisor.config.ephemeral
        with Scratch(self._paths) as scratch, _reading(name):
            saved = await self._newest_store(name, scratch.path)
            if is_lasting and not (saved.has_auth or params.disable_auth):
                await self._check_no_auth(name)
            shown = (page.revision for node in nodes if (page := node.page.status()))
            seen = revisions.highest_seen(self._paths, [saved.revision, *shown])
            bump_to = 0 if params.keep_revisions else revisions.bumped(saved.revision, seen)
            if has_same_ids:
                create = partial(
                    create_store, saved, scratch.path, bump_to=bump_to, sync=is_lasting
                )
                stores = [asyncio.to_thread(create, identity, node.name) for node in nodes]
                await asyncio.gather(*stores)  # together, because syncs wait
            else:  # after a snapshot's restore, a recovery or a replacement
                await asyncio.to_thread(convert, saved, scratch.path, identity, learners, bump_to)
                await asyncio.to_thread(sync_tree, scratch.path)
            wanted = intent.Intent(
                old=identity,
                new=identity,
                learners=learners,
                seed_digest=self._registry.config.seed_digest,
                state=name,
                changed_at=int(document["changed_at"]) if has_same_ids else 0,
                highest_revision=max(seen, bump_to),
            )
            await asyncio.to_thread(intent.write, scratch.path, wanted)
            self._replacement.commit(scratch.path)
        after = await self._replacement.complete()
        await asyncio.gather(*map(supervisor.ready, nodes))
        return {"name": params.name, "ms": 0.0, "restarted": after.restarted}

    async def _newest_store(self, name: str, scratch: Path) -> Saved:
        from conclave.cluster.stores.formats.saved import newest_store

        if name not in self._newest:
            folder = self._paths.saved / name
            databases = [folder / each / "db" for each in self._registry.identity.names]
            self._newest[name] = await asyncio.to_thread(newest_store, databases, scratch)
        return self._newest[name]

    async def _check_no_auth(self, name: str) -> None:
        """Only a lasting cluster is checked. A test may leave any state behind."""
        endpoints = [node.direct_endpoint for node in self._supervisor.nodes]
        if await asyncio.to_thread((await self._requests.client()).has_auth, endpoints):
            raise Conflict(
                f"the state {name!r} has no authentication, so its restore would turn that off",
                hint="to accept that, pass disable_auth",
            )

    def _find(self, name: str) -> Mapping[str, Any]:
        """The document of a saved state.

        Raises:
            BadRequest: there is none.
            Conflict: the members have changed, or the document is damaged.
        """
        path = self._paths.saved / name / "saved.json"
        try:
            saved: Mapping[str, Any] = read_json(path)
            members, _ = set(saved["members"]), int(saved["changed_at"])  # both are checked here
        except FileNotFoundError:
            known = sorted(each.parent.name for each in self._paths.saved.glob("*/saved.json"))
            text = f"saved states: {', '.join(known)}" if known else "save a state first"
            raise BadRequest(f"saved state {name!r} not found; {text}") from None
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise Conflict(f"{path} is corrupt: {error}", hint="save the state again") from error
        if members != {node.name for node in self._supervisor.nodes}:
            raise Conflict(
                f"cannot restore state {name!r}: the members have changed since it was saved",
                hint=command("snapshot.restore", str(path.parent)),
            )
        return saved
