"""Takes the source of a restore of keys from scheduled backups, if the user names them, or if the
cluster's history no longer has it. The snapshots before the compactions of repairs count too."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from shlex import quote

from msgspec.structs import replace

from conclave.cluster.backups import catalogue
from conclave.cluster.backups.destination import encryption
from conclave.cluster.backups.destination.encryption import NoKey
from conclave.cluster.backups.schedule import before_compaction
from conclave.cluster.backups.state import State, Wanted, build
from conclave.cluster.keys.objects import deletion
from conclave.cluster.keys.request import Connection, request_of
from conclave.cluster.keys.sources import Compacted, History
from conclave.cluster.methods.data import FromSource, RestoreKeys
from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, NotExact
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.settings.config import ClusterPaths


def named_state(source: FromSource) -> Wanted | None:
    """The state that `snapshot` names; None = it is a file that can be read as it is."""
    assert source.snapshot is not None
    return wanted if (wanted := Wanted.of(source.snapshot, source)).needs_building else None


def wanted_by(params: RestoreKeys) -> Wanted | None:
    """As `named_state`. A restore can read the history of a file, too."""
    if params.snapshot is None or params.copy:
        return None
    wanted = named_state(replace(params, revision=None))
    return wanted and wanted._replace(revision=params.revision)


def named_build(
    params: RestoreKeys,
    wanted: Wanted,
    cluster: str,
    data: Path | None,
    directory: Path,
    connection: Connection = (),
) -> State:
    """Build the state of `wanted_by`. `connection` is as in a `Request`. Raises `ClusterError`."""
    found = None
    if params.seeks_deletion and not wanted.is_file:
        request = request_of(params, connection or (("c", cluster),))
        found = deletion.in_backups(request, deletion.Backups(wanted, cluster, data))
    if found is None:
        return build(wanted, cluster, data, directory)
    chosen = wanted._replace(revision=found.revision, history=found.history)
    state = build(chosen, cluster, data, directory)
    return state._replace(warnings=[*found.warnings, *state.warnings], notes=tuple(found.notes))


def state_for(
    params: FromSource, at: RevisionAt | None, history: History, status: StatusDocument | None
) -> State | None:
    """The source of the keys; None = it is the cluster's history, or a file.

    Args:
        at: from the supervisor's record of revisions; None = that does not have `params.at`.

    Raises:
        ClusterError: the backups do not have it.
    """
    directory = Path(tempfile.gettempdir())
    if status is None and params.snapshot == LATEST:
        raise BadRequest(
            "'latest' requires a cluster, because --endpoints have no scheduled backups",
            hint="name the directory of the backups, or a snapshot",
        )
    cluster, data = (status["cluster"], Path(status["directory"])) if status else ("", directory)
    if isinstance(params, RestoreKeys) and (wanted := wanted_by(params)):
        return named_build(params, wanted, cluster, data, directory, history.connection)
    if params.snapshot or status is None:
        return None
    has_backups = bool(catalogue.directory_of(cluster, data))
    if params.at and at is None:
        with _from_latest():
            return (
                build(Wanted.of(LATEST, params), cluster, data, directory) if has_backups else None
            )
    if not history.is_compacted(revision := at["revision"] if at else params.revision or 0):
        return None
    saved = before_compaction.saved_in(ClusterPaths(data, Path()).snapshots)
    by_revision = Wanted.of(LATEST, params)._replace(at=None, revision=revision)
    local = before_compaction.leading_to(saved, history.is_compacted)
    try:
        if path := next((each.path for each in local if revision in each.revisions), None):
            wanted = by_revision._replace(source=str(path))
            return build(wanted, cluster, data, directory)._replace(at=at)
        if has_backups:
            with _from_latest():
                return _from_backups(by_revision, at, cluster, data, directory)
    except NoKey as error:
        error.message = f"{Compacted(revision).message}, and the backup {error.message}"
        raise
    except BadRequest as error:
        if named := _naming_snapshot(saved, Compacted(revision)):
            raise named from error
        error.message = f"{Compacted(revision).message}, and {error.message}"
        raise
    if named := _naming_snapshot(saved, Compacted(revision)):
        raise named
    return None


def _from_backups(
    by_revision: Wanted, at: RevisionAt | None, cluster: str, data: Path, directory: Path
) -> State:
    """The recorded changes have finer times than the supervisor's record, unless they have none."""
    with suppress(NotExact):
        if at is not None:
            by_time = by_revision._replace(at=at["time"], revision=None)
            state = build(by_time, cluster, data, directory, present=True)
            if state.facts["revision"] >= at["revision"]:
                return state
    return build(by_revision, cluster, data, directory, present=True)._replace(at=at)


@contextmanager
def _from_latest() -> Iterator[None]:
    """The request has named no source, and the cluster's own history may lack the candidates."""
    try:
        yield
    except NotExact as error:
        if not error.data["candidates"]:
            raise
        candidates = [{**each, "source": LATEST} for each in error.data["candidates"]]
        raise NotExact.among(error.message, error.data["cause"], candidates) from error


def _naming_snapshot(saved: list[before_compaction.Saved], error: Compacted) -> Compacted | None:
    """The error with a hint at a snapshot of a repair; None = none has the revision."""
    path = next((each.path for each in reversed(saved) if error.revision in each.revisions), None)
    if path is None:
        return None
    options = f"--from {quote(str(path))} --rev {error.revision}"
    if path.suffix == encryption.SUFFIX:
        options += " --identity KEY"
    error.advice = Hint(
        f"a repair has saved that revision; instead of --at or --rev, use {options}"
    )
    return error


def source_name(state: State) -> str:
    """For the report: a snapshot, or the directory that also has its changes."""
    return os.path.dirname(state.facts["path"]) if state.facts["changes"] else state.facts["path"]
