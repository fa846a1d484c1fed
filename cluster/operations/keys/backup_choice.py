"""Takes the source of a restore of keys from scheduled backups, if the user names them, or if the
cluster's history no longer has it."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.operations.backups import catalogue
from conclave.cluster.operations.backups.state import State, Wanted, build
from conclave.cluster.operations.destination.encryption import NoKey
from conclave.cluster.operations.keys.objects import deletion
from conclave.cluster.operations.keys.request import request_of
from conclave.cluster.operations.keys.sources import Compacted, History
from conclave.cluster.operations.params import FromSource, RestoreKeys


def named_state(source: FromSource) -> Wanted | None:
    """The state that `snapshot` names; None = it is a file that can be read as it is."""
    assert source.snapshot is not None
    fields = source.at, source.revision, source.identity, source.skip_hash_check
    return wanted if (wanted := Wanted(source.snapshot, *fields)).needs_building else None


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
    if params.snapshot or status is None or not catalogue.directory_of(cluster, data):
        return None
    wanted = Wanted(LATEST, params.at, params.revision, params.identity)
    if params.at and at is None:
        return build(wanted, cluster, data, directory)
    if not history.is_compacted(revision := at["revision"] if at else params.revision or 0):
        return None
    try:
        return build(wanted, cluster, data, directory, present=True)
    except NoKey as error:
        error.message = f"{Compacted(revision).message}, and the backup {error.message}"
        raise
    except BadRequest as error:
        compacted = Compacted(revision)
        compacted.message += f", and {error.message}"
        compacted.hint = error.hint
        with suppress(BadRequest):
            rows = catalogue.listing(cluster, data=data)["snapshots"]
            if any(
                e["kept"] in (catalogue.EARLIER_HISTORY, catalogue.EARLIER_CLUSTER) for e in rows
            ):
                compacted.data["cause"] = "the backups before a restore or a wipe were left out"
                compacted.hint = "to read those too, add --from latest"
        raise compacted from error


def source_name(state: State) -> str:
    """For the report: a snapshot, or the directory that also has its changes."""
    return os.path.dirname(state.facts["path"]) if state.facts["changes"] else state.facts["path"]


def revision_at(state: State) -> RevisionAt | None:
    """For the report; None = no time was asked for."""
    if state.at_ms is None:
        return None
    time, revision = catalogue.time_text(state.at_ms), state.facts["revision"]
    return {"time": time, "revision": revision, "uncertain_ms": state.uncertain_ms}
