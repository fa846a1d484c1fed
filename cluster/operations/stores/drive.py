"""Recovers or restores a cluster from the user's process, whether the cluster runs or not.

A running supervisor commits the new stores itself. For a stopped cluster, this process commits
them and launches a supervisor, which installs them as it would after an interruption.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.launch import launch
from conclave.cluster.directories.known_clusters import expect_down
from conclave.cluster.directories.lock import claim
from conclave.cluster.directories.missing import check_location, check_no_stores, unused_name
from conclave.cluster.directories.removal import is_half_wiped
from conclave.cluster.host.places import read_json
from conclave.cluster.model.errors import ClusterError, Conflict, Held, NotRunning
from conclave.cluster.model.recovery import RECOVER_SCHEMA, Recovery, Replaced
from conclave.cluster.operations.stores import intent
from conclave.cluster.operations.stores.prepare import (
    Source,
    prepare_recovery,
    prepare_restore,
)
from conclave.cluster.operations.stores.readings import Readings
from conclave.cluster.operations.stores.rescue import endangered_files
from conclave.cluster.operations.stores.revisions import Bump
from conclave.cluster.operations.stores.scratch import Scratch
from conclave.cluster.operations.stores.site import Site
from conclave.cluster.operations.stores.survey import survey
from conclave.cluster.operations.stores.survivor import Survey, plan
from conclave.cluster.settings.config import FORMAT_VERSION

START_S: Final = 600.0
RECENT_S: Final = 1.0
T = TypeVar("T")


class Driver:
    """The operations on one cluster. All methods may raise `ClusterError`."""

    def __init__(self, client: ClusterClient, conclave: Sequence[str] = ()) -> None:
        """`conclave` is as for `launch`."""
        self._client = client
        self._conclave = conclave
        self.has_begun = False
        """The operation goes on if this process is interrupted."""
        self._recent: tuple[float, Site, Survey] | None = None
        """The time and the findings of `examine`."""
        self._readings = Readings()
        """Of the last dry run of a recovery."""

    def site(self) -> Site:
        """The cluster as it is now.

        Raises:
            NotRunning: it neither runs nor has data.
        """
        try:
            return self._site()
        except Held:  # the supervisor of an interrupted command may have been starting
            return self._site()

    def _site(self) -> Site:
        try:
            status = self._client.status()
        except NotRunning:
            data = expect_down(self._client.name).directory
            check_location(self._client.name, None)
            if not (data / "cluster.json").exists():
                if not is_half_wiped(data):
                    check_no_stores(data)
                raise
            if (site := Site(data)).config.ephemeral:
                raise
            if not intent.lacks_only_files(site.paths):
                return site
            with site.explaining(), closing(claim(site.paths.lock, data)):
                intent.resume(site.paths)
            return Site(data)
        return Site(Path(status["directory"]), status, self._client.token())

    def recover(self, *, dry_run: bool = False) -> Recovery:
        """Recover a lost quorum, or complete an unfinished operation."""
        site = self.site()
        if site.status is not None and "operation" not in site.status:
            raise _restart_error(site)
        if site.status is not None:
            self.has_begun = not dry_run
            return self._client.recover(dry_run=dry_run)
        made, result = None, None
        readings, self._readings = self._readings, Readings()
        if _is_unfinished(site):
            result = None if dry_run else self._complete(site)
        elif dry_run:
            with site.explaining():
                made = plan(survey(site))
            self._readings = site.readings
        else:
            site.readings = readings
            made, result = self._replace(site, partial(prepare_recovery, site))
        name = self._client.name
        return {"schema": RECOVER_SCHEMA, "cluster": name, "plan": made, "result": result}

    def examine(self) -> tuple[Site, Survey]:
        """Read the stores. A restore that follows at once does not read them again."""
        site = self.site()
        _check_can_install(site)
        if intent.pending(site.paths) is not None:  # its stores are being moved
            return site, Survey(cluster=site.config.name, nodes=())
        with site.explaining():
            found = survey(site)
        self._recent = time.monotonic(), site, found
        return site, found

    def restore(self, source: Source, bump: Bump) -> Replaced:
        """Replace the data of all nodes. An unfinished operation is completed first."""
        recent, self._recent = self._recent, None
        found: Survey | None
        if recent is not None and time.monotonic() - recent[0] < RECENT_S:
            _, site, found = recent
        else:
            site, found = self.site(), None
            _check_can_install(site)
        if _is_unfinished(site):
            earlier = self._complete(site)
            if _is_same(earlier, source, bump):
                return earlier
            site, found, self.has_begun = self.site(), None, False
        return self._replace(site, partial(prepare_restore, site, source, bump, found=found))[1]

    def _replace(self, site: Site, prepare: Callable[[Path], T]) -> tuple[T, Replaced]:
        """Prepare new stores in a scratch directory, commit them, and wait until they serve."""
        scratch = Scratch(site.paths)
        try:
            with site.explaining(), scratch:
                prepared = prepare(scratch.path)
                if site.status is not None:
                    return prepared, self._client.install(scratch.path.name)
                with closing(claim(site.paths.lock, site.paths.data)):
                    intent.commit(site.paths, scratch.path)
        finally:
            self.has_begun = scratch.was_taken
        return prepared, self._complete(site)

    def _complete(self, site: Site) -> Replaced:
        """Wait until the committed stores serve."""
        self.has_begun = True
        if site.status is None:
            committed = intent.pending(site.paths)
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


def _is_unfinished(site: Site) -> bool:
    """Whether a recovery or a restore is committed, and its result was not reported."""
    committed = intent.pending(site.paths)
    return committed is not None and committed.result is not None


def _check_can_install(site: Site) -> None:
    """Check that a running supervisor's nodes can open the stores that this process builds.

    Raises:
        Conflict: it has written an earlier format.
    """
    if site.status is not None and read_json(site.paths.config)["format"] < FORMAT_VERSION:
        raise _restart_error(site)


def _restart_error(site: Site) -> ClusterError:
    """Advise to stop such a supervisor, unless data would end with it."""
    nodes = site.status["nodes"] if site.status else ()
    hint = f"{site.command('down')}, then run the command again with -c {site.config.name}"
    if site.config.ephemeral or any(
        endangered_files(node["pid"], site.paths.database(node["name"]))
        for node in nodes
        if node["pid"]
    ):
        copy = f"conclave up -c {unused_name()} --from-snapshot FILE"
        hint = f"{site.command('snapshot save FILE')}, then {copy}"
    return Conflict(f"the supervisor of {site.config.name!r} is of an earlier version", hint=hint)


def _is_same(earlier: Replaced, source: Source, bump: Bump) -> bool:
    """Whether an operation has done what this restore would do."""
    jump = (earlier["bumped_to"] or earlier["revision"]) - earlier["revision"]
    jump_min = 1 if bump == "auto" else bump
    same_jump = jump >= jump_min if jump_min else jump == 0
    return earlier["sha256"] == source.summary.sha256 and same_jump
