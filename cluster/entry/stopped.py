"""Recovers or restores a stopped cluster, from the caller's process.

This process runs the job that a worker would run, and commits its stores. It then launches a
supervisor, which installs them as it would after an interruption.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.interruption import add_response
from conclave.cluster.client.launch import launch
from conclave.cluster.directories.known_clusters import expect_down
from conclave.cluster.directories.lock import check_may_change, claim
from conclave.cluster.directories.missing import check_location, check_no_stores
from conclave.cluster.directories.removal import is_half_wiped
from conclave.cluster.entry import old_forms
from conclave.cluster.methods.data import RestoreSnapshot
from conclave.cluster.model.backup import RestoredSnapshot
from conclave.cluster.model.errors import ClusterError, Interrupted, NotRunning
from conclave.cluster.model.hints import command
from conclave.cluster.model.recovery import RECOVER_SCHEMA, Recovery, Replaced, has_done
from conclave.cluster.operations.access import Access
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.stores import intent, jobs
from conclave.cluster.stores.contents.site import Site

START_S: Final = 600.0
T = TypeVar("T")


def stopped_site(name: str) -> Site | None:
    """The data of a cluster that does not run; None = it has none.

    Raises:
        Held: its supervisor is starting.
        NotRunning: it is a connected cluster.
    """
    data = expect_down(name).directory
    check_location(name, None)
    if not (data / "cluster.json").exists():
        if not is_half_wiped(data):
            check_no_stores(data)
        return None
    if (site := Site(data)).config.ephemeral:
        return None
    if site.connected:  # only its supervisor has the commands of the target file
        raise NotRunning(f"cluster {name!r} is not connected now", hint=command("connect", name))
    if not intent.lacks_only_files(site.paths):
        return site
    with site.explaining(), closing(claim(site.paths.lock, data)):
        old_forms.convert_restore(site.paths)
        intent.resume(site.paths)
    return Site(data)


class Stopped:
    """One operation on a stopped cluster. All methods may raise `ClusterError`."""

    def __init__(self, site: Site, client: ClusterClient, conclave: Sequence[str]) -> None:
        """`conclave` is as for `launch`."""
        self._site = site
        self._client = client
        self._conclave = conclave
        self.data = site.paths.data
        self._access = Access(stopped=self.data)
        committed = intent.pending(site.paths)
        self._is_unfinished = committed is not None and committed.result is not None
        """A recovery or a restore is committed, and its result was not reported."""

    def recover(self, readings: dict[str, Any], *, dry_run: bool) -> Recovery:
        """Recover the quorum, or complete an unfinished operation. A dry run fills `readings`."""
        name, plan, result = self._client.name, None, None
        if self._is_unfinished:
            result = None if dry_run else self._complete()
        elif dry_run:
            surveyed = jobs.plan_recovery(self._access)
            plan = surveyed["plan"]
            readings |= surveyed["readings"]
        else:
            plan = self._commit(partial(jobs.build_recovery, self._access, readings))["plan"]
            result = self._complete()
        return {"schema": RECOVER_SCHEMA, "cluster": name, "plan": plan, "result": result}

    def restore(self, params: RestoreSnapshot) -> RestoredSnapshot | None:
        """Replace the data of all nodes; None = another operation was completed instead, and the
        cluster now runs."""
        if not (params.dry_run or self._is_unfinished):
            planned = self._commit(partial(jobs.build_restore, self._access, params))
            return {**planned, **self._complete()}
        planned = jobs.plan_restore(self._access, params)
        if params.dry_run:
            return planned
        earlier = self._complete()
        return {**planned, **earlier} if has_done(earlier, planned["sha256"], params.bump) else None

    def _commit(self, build: Callable[[Path], T]) -> T:
        """Build new stores in a scratch directory, and commit them."""
        site = self._site
        check_may_change(self.data)  # before the long build
        scratch = Scratch(site.paths)
        try:
            with site.explaining(), scratch:
                built = build(scratch.path)
                with closing(claim(site.paths.lock, site.paths.data)):
                    intent.commit(site.paths, scratch.path)
        except (KeyboardInterrupt, SystemExit) as interruption:
            if not scratch.was_taken:
                add_response(interruption, {"error": Interrupted().document()})
            raise
        return built

    def _complete(self) -> Replaced:
        """Start the cluster, and wait until the committed stores serve."""
        check_may_change(self.data)
        site, committed = self._site, intent.pending(self._site.paths)
        config = replace(site.config, name=self._client.name)
        if config.directory:
            config = replace(config, directory=str(site.paths.data))
        try:
            deque(launch(config, idle_s=START_S, retain=True, conclave=self._conclave), 0)
        except ClusterError as error:
            error.message = f"the cluster does not start with its new data: {error.message}"
            if committed and committed.result:
                intent.tell_of_old(error, site.paths, committed.result)
            raise
        return self._client.install()
