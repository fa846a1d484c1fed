"""Builds the state of one moment from scheduled backups, as a snapshot.

    survey ─► choose ─► fetch and check the snapshot ─► replay its changes
                 ▲                    │ a file is damaged
                 └────────────────────┘

So an earlier snapshot and more changes stand in for a damaged one. If nothing does, the state is
refused.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.backups import catalogue, lineage
from conclave.cluster.backups.archive import archive_at, of_one_cluster, reading_backups, unpacked
from conclave.cluster.backups.changes.layout import ms_of
from conclave.cluster.backups.changes.replay import REPLAYING, Doubt, Replay, Until
from conclave.cluster.backups.destination.encryption import Identity
from conclave.cluster.backups.destination.errors import ObjectError
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.histories.choice import Asked, Holdings, Plan
from conclave.cluster.backups.histories.history import has_outlasted
from conclave.cluster.backups.histories.reader import NEAREST_WHOLE, Reader, facts_of
from conclave.cluster.backups.shortfall import known_shortfall
from conclave.cluster.backups.snapshots.folder import (
    has_scheduled_backups,
    only_snapshot,
    opened_object,
)
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.directories.space import stopping_at_reserve
from conclave.cluster.engine.snapshot_input import STATUS_OF_STDIN, check_checksum, opened, reading
from conclave.cluster.host.refusal import FULL
from conclave.cluster.methods.data import CheckSnapshot, FromSource, OnState, RestoreSnapshot
from conclave.cluster.model.backup import LATEST, BackupState
from conclave.cluster.model.errors import BadRequest, ClusterError, NotExact
from conclave.cluster.model.location import STDIN, is_object_url, split_url
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.resources import aside
from conclave.cluster.times.lookup import Nearby, moment_of, revision_document
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.node.storage.snapshot_formats import START_BYTES, layer_of

LISTS_MAX: Final = 3
"""The schedule may delete a file between its listing and its reading."""


class Wanted(NamedTuple):
    """A state, as the user has named it."""

    source: str
    """`LATEST`, a directory with backups, or one snapshot. Paths are absolute, or URLs."""
    at: str | None = None
    revision: int | None = None
    identity: str | None = None
    skip_hash_check: bool = False
    history: str | None = None
    """The ID of one history in the backups."""
    keys_only: bool = False
    """The leases and the users will not be used, so they need not be known."""

    @classmethod
    def of(cls, source: str, params: OnState | FromSource) -> Wanted:
        """The state that the parameters of a command choose in a source."""
        skips = isinstance(params, RestoreSnapshot | FromSource) and params.skip_hash_check
        skips |= isinstance(params, CheckSnapshot) and params.revision is None  # it only warns
        chosen = params.at, params.revision, params.identity, skips, params.history
        return cls(source, *chosen, keys_only=isinstance(params, FromSource))

    @property
    def is_file(self) -> bool:
        """Whether the source is one snapshot, or a directory in which another tool may have put
        one. May raise `BadRequest`."""
        if self.source == LATEST:
            return False
        with reading_backups(self.source):
            return _is_file(self.source) or not has_scheduled_backups(destination_at(self.source))

    @property
    def needs_building(self) -> bool:
        """False for a file that can be read without a key, and for stores that were set aside."""
        is_chosen = (self.at, self.revision, self.history) != (None, None, None)
        if self.source == LATEST or is_object_url(self.source) or is_chosen:
            return True
        with suppress(OSError):
            if os.path.isdir(self.source):
                return not aside.has_stores(Path(self.source))
            if os.path.isfile(self.source) and self.source != STDIN:
                with open(self.source, "rb") as file:
                    layer = layer_of(file.read(START_BYTES))
                return layer == "age" or bool(layer and self.identity)
        return self.identity is not None


class State(NamedTuple):
    """The result."""

    snapshot: SnapshotFile
    facts: BackupState
    warnings: list[str]
    at: RevisionAt | None = None
    """None = no time was asked for."""
    notes: tuple[str, ...] = ()
    """Why this state was chosen."""


def build(
    wanted: Wanted, cluster: str, data: Path | None, directory: Path, *, present: bool = False
) -> State:
    """Build a state in a file without a name.

    Args:
        data: as in `catalogue`.
        directory: for that file and others.
        present: only the cluster's present history counts.

    Raises:
        NotExact: the backups do not have exactly that state.
        ClusterError: they cannot be read.
    """
    if wanted.at is not None and wanted.revision is not None:
        raise BadRequest("a time and a revision are mutually exclusive", hint="omit --at or --rev")
    moment = None if wanted.at is None else moment_of(wanted.at, time.time())
    if wanted.is_file:
        return _of_file(wanted, directory)
    for attempts_left in reversed(range(LISTS_MAX)):
        reader, asked = reader_of(wanted, cluster, data, directory, present=present)
        try:
            with fetching(reader.holdings.location, directory):
                return _of_backups(reader, asked._replace(moment=moment), wanted.keys_only)
        except NotExact:
            if not (reader.is_outdated and attempts_left):
                raise
    raise AssertionError


def reader_of(
    wanted: Wanted, cluster: str, data: Path | None, directory: Path, *, present: bool = False
) -> tuple[Reader, Asked]:
    """The backups in a source that is not a file, and the request without its time. The arguments
    and errors are as for `build`."""
    data, is_named = data or describe(cluster).directory, wanted.source != LATEST
    location = _location(wanted.source, cluster, data)
    known = known_shortfall(cluster, data, location)  # first, so that the list has what it names
    archive = archive_at(location, data, is_named=is_named)
    backups = of_one_cluster(archive, cluster, is_named=is_named)
    asked = Asked() if is_named else catalogue.asked_by(data)
    asked = asked._replace(revision=wanted.revision, history=wanted.history)
    if present:
        if not (own := [each for each in backups if catalogue.is_own(each, data)]):
            text = f"the backups in {location} are of earlier data, or of another machine"
            raise BadRequest(text, hint="to read them, add --from latest")
        asked = asked._replace(history=own[-1].label.history_id)
    with fetching(location, directory):
        return Reader(archive, backups, known, Identity(wanted.identity), directory), asked


def _of_backups(reader: Reader, asked: Asked, keys_only: bool) -> State:
    plan, snapshot, replay = reader.read(asked, keys_only=keys_only)
    label, exact, moment = plan.span.snapshot.label, plan.exact, asked.moment
    doubt = replay.doubt
    if moment and exact and (exact.time_s is None or ms_of(label.time) > moment.wall_ms):
        doubt = doubt or Doubt("only a later snapshot has its leases and users", plan.revision)
    if doubt and not keys_only:
        what = f"the state of {moment}" if moment else f"revision {plan.revision}"
        raise reader.refusal_of(plan, what, doubt)
    at = revision_document(moment, exact) if moment and exact else None
    return State(snapshot, facts_of(plan, replay), [*_warnings(reader.holdings, plan, asked)], at)


def _warnings(holdings: Holdings, plan: Plan, asked: Asked) -> Iterator[str]:
    """The state is the one that was asked for, but the user may not expect these facts."""
    yield from (f"{text}; the state does not need that file" for text in holdings.damaged.values())
    history, label = plan.history, plan.span.snapshot.label
    later = [
        e
        for line in holdings.lines
        if history not in line
        for e in line
        if has_outlasted(e, history)
    ]
    if any(each.label.home == label.home for each in later) and asked.history is None:
        yield "this state is from before a restore, a recovery or a wipe"
    if plan.is_newest and plan.revision == 1:
        yield "the latest backup has no keys"
    if plan.is_newest and not label.quorum and plan.revision == label.revision:
        yield "the latest backup was taken without a quorum"


def _location(source: str, cluster: str, data: Path) -> str:
    if location := catalogue.directory_of(cluster, data) if source == LATEST else source:
        return location
    text = f"cluster {cluster!r} has no scheduled backups"
    raise BadRequest(text, hint=catalogue.WITHOUT_DIRECTORY)


@contextmanager
def fetching(location: str, directory: Path) -> Iterator[None]:
    """Explain an `OSError` of a block that reads backups into temporary files in a directory."""
    with reading_backups(location):
        try:
            with stopping_at_reserve("the restored state", directory, REPLAYING):
                yield
        except OSError as error:
            if error.errno not in FULL:
                raise
            text = f"cannot write a temporary file in {directory}: {error.strerror}"
            raise ClusterError(text, hint="free space there") from error


def _is_file(source: str) -> bool:
    if not is_object_url(source):
        return not os.path.isdir(source)
    try:
        if split_url(source).prefix:
            with opened_object(source) as file:  # some programs make empty objects for folders
                return bool(file.seek(0, os.SEEK_END))
    except FileNotFoundError:
        pass
    except ObjectError:  # a policy for PREFIX/* does not cover the key PREFIX
        with suppress(OSError):
            if (destination := destination_at(source)).sizes() or destination.folders(""):
                return False
        raise
    return False


def _of_file(wanted: Wanted, directory: Path) -> State:
    """One snapshot, or an earlier revision of its history."""
    path, identity = wanted.source, Identity(wanted.identity)
    with fetching(path, directory), reading(None, STATUS_OF_STDIN):
        if not _is_file(path):
            path = only_snapshot(destination_at(path), identity, directory)
    if wanted.at:
        raise BadRequest(
            f"{path} is a single snapshot, which has no times of its revisions",
            hint="omit --at, or name the directory of the backups, or latest",
        )
    is_url = is_object_url(path)
    with (
        fetching(path, directory) if is_url else nullcontext(),
        reading(None if is_url else Path(path), STATUS_OF_STDIN),
        opened_object(path) if is_url else opened(Path(path)) as file,
    ):
        with fetching(path, directory):
            snapshot = unpacked(file, path, identity, directory)
        warnings = check_checksum(snapshot, skip=wanted.skip_hash_check)
        oldest, newest = lineage.compacted(snapshot) or 1, snapshot.revision()
        if not oldest <= (revision := wanted.revision or newest) <= newest:
            raise BadRequest(
                f"{path} has the revisions {oldest} to {newest}, but not {revision}",
                hint="omit --rev, or name the directory of the backups, or latest",
            )
        snapshot = (replay := Replay(snapshot, (), Until(revision))).write(directory)
    if (doubt := replay.doubt) and not wanted.keys_only:
        nearby = {doubt.revision: NEAREST_WHOLE, newest: "the snapshot itself"}
        candidates = [Nearby(each, text).candidate() for each, text in nearby.items() if each]
        what = f"{path} cannot give exactly revision {revision}"
        raise NotExact.among(what, doubt.reason, candidates)
    facts: BackupState = {
        "path": path,
        "history": None,
        "revision": revision,
        "changes": 0,
        "time": None,
    }
    return State(snapshot, facts, warnings)
