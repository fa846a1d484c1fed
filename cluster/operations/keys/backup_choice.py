"""Takes the source of a restore of keys from scheduled backups, if the user names them, or if the
cluster's history no longer has it. The snapshots before the compactions of repairs count too."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from shlex import quote

from msgspec.structs import replace

from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.operations.backups import before_compaction, catalogue
from conclave.cluster.operations.backups.state import State, Wanted, build
from conclave.cluster.operations.destination import encryption
from conclave.cluster.operations.destination.encryption import NoKey
from conclave.cluster.operations.keys.objects import deletion
from conclave.cluster.operations.keys.request import request_of
from conclave.cluster.operations.keys.sources import Compacted, History
from conclave.cluster.operations.params import FromSource, RestoreKeys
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
    connection: tuple[str, ...] = (),
) -> State:
    """Build the state of `wanted_by`. `connection` is as in a `Request`. Raises `ClusterError`."""
    found = None
    if params.seeks_deletion and not wanted.is_file:
        request = request_of(params, connection or ("-c", cluster))
        found = deletion.in_backups(request, deletion.Backups(wanted, cluster, data))
    if found is None:
        return build(wanted, cluster, data, directory)
    state = build(wanted._replace(revision=found.revision), cluster, data, directory)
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
        wanted = Wanted.of(LATEST, params)
        return build(wanted, cluster, data, directory) if has_backups else None
    if not history.is_compacted(revision := at["revision"] if at else params.revision or 0):
        return None
    saved = before_compaction.saved_in(ClusterPaths(data, Path()).snapshots)
    by_revision = Wanted.of(LATEST, params)._replace(at=None, revision=revision)
    local = before_compaction.leading_to(saved, history.is_compacted)
    try:
        if path := next((each.path for each in local if revision in each.revisions), None):
            wanted = by_revision._replace(source=str(path))
            return _timed(build(wanted, cluster, data, directory), at)
        if has_backups:
            return _from_backups(params, by_revision, at, cluster, data)
    except NoKey as error:
        error.message = f"{Compacted(revision).message}, and the backup {error.message}"
        raise
    except BadRequest as error:
        compacted = _not_in_backups(revision, error, cluster, data)
        raise _naming_snapshot(saved, compacted) or compacted from error
    if named := _naming_snapshot(saved, Compacted(revision)):
        raise named
    return None


def _from_backups(
    params: FromSource, by_revision: Wanted, at: RevisionAt | None, cluster: str, data: Path
) -> State:
    """Recorded changes have exact times. In a gap of them, a later snapshot has the revision."""

    def built(wanted: Wanted) -> State:
        return build(wanted, cluster, data, Path(tempfile.gettempdir()), present=True)

    if at is None:
        return built(by_revision)
    try:
        state = built(by_revision._replace(at=params.at, revision=None))
    except BadRequest:
        with suppress(BadRequest):
            return _timed(built(by_revision), at)
        raise
    if state.facts["revision"] < at["revision"]:
        with suppress(BadRequest):
            return _timed(built(by_revision), at)
    return state


def _timed(state: State, at: RevisionAt | None) -> State:
    """Add the time for which a revision was chosen."""
    if at is None:
        return state
    at_ms = datetime.fromisoformat(at["time"]).timestamp() * 1e3
    return state._replace(at_ms=round(at_ms), uncertain_ms=at["uncertain_ms"])


def _not_in_backups(revision: int, error: BadRequest, cluster: str, data: Path) -> Compacted:
    compacted = Compacted(revision)
    compacted.message += f", and {error.message}"
    compacted.hint = error.hint
    with suppress(BadRequest):
        rows = catalogue.listing(cluster, data=data)["snapshots"]
        if any(e["kept"] in (catalogue.EARLIER_HISTORY, catalogue.EARLIER_CLUSTER) for e in rows):
            compacted.data["cause"] = "the backups before a restore or a wipe were left out"
            compacted.hint = "to read those too, add --from latest"
    return compacted


def _naming_snapshot(saved: list[before_compaction.Saved], error: Compacted) -> Compacted | None:
    """The error with a hint at a snapshot of a repair; None = none has the revision."""
    path = next((each.path for each in reversed(saved) if error.revision in each.revisions), None)
    if path is None:
        return None
    options = f"--from {quote(str(path))} --rev {error.revision}"
    if path.suffix == encryption.SUFFIX:
        options += " --identity KEY"
    error.hint = f"a repair has saved that revision; instead of --at or --rev, use {options}"
    return error


def source_name(state: State) -> str:
    """For the report: a snapshot, or the directory that also has its changes."""
    return os.path.dirname(state.facts["path"]) if state.facts["changes"] else state.facts["path"]


def revision_at(state: State) -> RevisionAt | None:
    """For the report; None = no time was asked for."""
    if state.at_ms is None:
        return None
    time, revision = catalogue.time_text(state.at_ms), state.facts["revision"]
    return {"time": time, "revision": revision, "uncertain_ms": state.uncertain_ms}
