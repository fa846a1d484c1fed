"""Finds the last revision before the deletion of a namespace, or of a definition, began.

The search reads the versions of the parent's key, the newest first: from the cluster's history,
and then from one backup after the other.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from itertools import chain, pairwise
from math import inf
from pathlib import Path
from tempfile import gettempdir
from typing import Final, NamedTuple

from conclave import progress
from conclave.cluster.backups import catalogue
from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.destination.encryption import Identity
from conclave.cluster.backups.histories.choice import Holdings, current_line
from conclave.cluster.backups.label import Backup
from conclave.cluster.backups.record import read_record
from conclave.cluster.backups.state import Wanted, fetching, reader_of
from conclave.cluster.keys.objects.parent import Keys, Parent, parents_of
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History, Snapshot, Version
from conclave.cluster.kubernetes.layout import DEFINITIONS
from conclave.cluster.kubernetes.stored import is_encrypted, read_stored
from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict, NotExact
from conclave.cluster.model.hints import Hint
from conclave.cluster.times.lookup import Nearby
from conclave.node.errors import ConfigError
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import kv_pb2, rpc

SHORT_LIFE_S: Final = 86_400
"""A younger parent may only have replaced the one that the user misses."""


class Period(NamedTuple):
    """The revisions in which the key has one state. `first <= last`."""

    first: int
    last: int
    state: kv_pb2.KeyValue | None


class Deletion(NamedTuple):
    """The result of the search."""

    revision: int
    """The last one at which the parent is known to be intact."""
    notes: list[str]
    warnings: list[str]
    history: str | None = None
    """That of the backups which were searched."""


class Backups(NamedTuple):
    """Scheduled backups. The fields are as for `build`."""

    wanted: Wanted
    cluster: str
    data: Path | None
    present: bool = False


def in_cluster(history: History, request: Request, backups: Backups | None) -> Deletion:
    """The last deletion in a cluster's history, or else in its backups.

    Raises:
        ClusterError: they have none.
    """
    newest = history.newest()

    def definitions() -> Iterator[Keys]:
        found = history.versions(*prefix_range(request.layout.key(DEFINITIONS, "")), newest)
        yield (each.state for each in found if each.state)
        yield from _definitions_in(request, backups) if backups else ()

    parents, others = parents_of(request, definitions())
    if others:
        raise BadRequest(
            f"--kind {others[0]} needs a time, because no CustomResourceDefinition of it is known",
            hint="check the kind and --etcd-prefix, or add --at 10m, --rev N or --from SNAPSHOT",
        )
    return _first([_in_cluster(history, newest, request, each, backups) for each in parents])


def _in_cluster(
    history: History, newest: int, request: Request, parent: Parent, backups: Backups | None
) -> Deletion:
    own = list(_periods(history.versions(parent.key, b"", newest), newest))
    search = _Search(request, parent, own, backups)
    found, now = search.last_deletion(), own[0].state
    if found is None and now is not None:
        raise BadRequest(
            f"{parent} exists, and no deletion of it is known",
            hint="for the objects of an earlier state, add --at 10m, --rev N or --from SNAPSHOT",
        )
    if found is None:
        where = "the history and the backups" if backups else "the history"
        cause = search.unread if backups else "there are no scheduled backups for older revisions"
        raise BadRequest(
            f"{parent} is not in {where} since revision {search.oldest}",
            hint="check the name and --etcd-prefix, or add --from SNAPSHOT",
            data={"cause": cause} if cause else {},
        )
    if now is not None and _uid(now) == _uid(found[0].state):
        raise Conflict(
            f"{parent} exists again since its deletion, so the state to restore is unclear",
            hint=Hint(
                request.command(revision=found[0].last),
                "  # the state before that deletion; it takes back the changes since. For a later "
                "state, use --at",
            ),
        )
    return search.result(*found)


def in_backups(request: Request, backups: Backups) -> Deletion | None:
    """The last deletion in backups that the user has named; None = they have none."""
    parents, _ = parents_of(request, _definitions_in(request, backups))
    return _first_of(_Search(request, each, [], backups) for each in parents)


def in_snapshot(request: Request, snapshot: Snapshot) -> Deletion | None:
    """None = each parent is intact at the end of the snapshot, or is not in its history."""
    searches = []
    for parent in parents_of(request, [snapshot.states(request.layout.key(DEFINITIONS, ""))])[0]:
        periods = list(_periods(snapshot.versions(parent.key), snapshot.newest))
        stored = read_stored(state.value) if (state := periods[0].state) else None
        if state is None or (stored and stored.deleted_s is not None):
            searches.append(_Search(request, parent, periods, None))
    return _first_of(searches)


def _first_of(searches: Iterable[_Search]) -> Deletion | None:
    found = [each.result(*periods) for each in searches if (periods := each.last_deletion())]
    return _first(found) if found else None


def _first(deletions: list[Deletion]) -> Deletion:
    """One restore has one state, so it is the one that has all parents."""
    notes = [*chain.from_iterable(each.notes for each in deletions)]
    if len(deletions) > 1:
        notes.append("All kinds return as they were before the first of these deletions.")
    notes.append("For objects that were deleted before that, choose an earlier time with --at.")
    warnings = chain.from_iterable(each.warnings for each in deletions)
    first = min(deletions, key=lambda each: each.revision)
    return first._replace(notes=notes, warnings=[*dict.fromkeys(warnings)])


class _Search:
    """Reads the periods only as far back as it needs them."""

    def __init__(
        self, request: Request, parent: Parent, newest: list[Period], backups: Backups | None
    ) -> None:
        self._request, self._parent, self._key = request, parent, parent.key
        self._earliest = newest[-1] if newest else None
        """The last period that was read."""
        self._history: str | None = None
        self.unread: str | None = None
        """Why the newest of the snapshots that the search has lacked cannot be read."""
        self._pairs = pairwise(self._all(newest, backups))
        self._warnings: list[str] = []

    @property
    def oldest(self) -> int:
        return self._earliest.first if self._earliest else 0

    def last_deletion(self, created: int = 0) -> tuple[Period, Period] | None:
        """The next period of an intact parent that has ended, and the period after it.

        With `created`, the search ends one period before the parent of that revision.
        """
        for after, period in self._pairs:
            if period.state and not read_stored(period.state.value):
                is_hidden = is_encrypted(period.state.value)
                cause = "is encrypted" if is_hidden else "has an encoding that conclave cannot read"
                raise BadRequest(
                    f"{self._parent} {cause}, so the beginning of its deletion is unknown",
                    hint="add --at TIME or --rev N, from before the deletion began",
                )
            is_same = _is_intact(after.state) and _uid(after.state) == _uid(period.state)
            if _is_intact(period.state) and not is_same:
                return period, after
            if after.last < created - 1 and not (after.state or period.state):
                break
        return None

    def result(self, period: Period, after: Period) -> Deletion:
        parent, revision = self._parent, period.last
        assert period.state is not None
        intact = read_stored(period.state.value)
        ending = read_stored(after.state.value) if after.state else None
        began_s = ending.deleted_s if ending else None
        time = f", at {datetime.fromtimestamp(began_s, UTC):%Y-%m-%dT%H:%M:%SZ}" if began_s else ""
        notes = [f"The deletion of {parent} began after revision {revision}{time}."]
        if after.first > revision + 1:
            raise NotExact.among(
                f"the last state of {parent} before its deletion is unknown",
                f"the revisions {revision + 1} to {after.first - 1} are neither in the history nor "
                "in the backups" + (f"; {self.unread}" if self.unread else ""),
                [Nearby(revision, "the last known state before it").candidate(self._history)],
            )
        ended_s = began_s or datetime.now(UTC).timestamp()
        if intact and ended_s - (intact.created_s or 0) < SHORT_LIFE_S:
            with suppress(ClusterError):  # such as backups whose key the user has not given
                if earlier := self.last_deletion(period.state.create_revision):
                    self._warnings.append(
                        f"{parent} was also deleted before; for the state before that "
                        f"deletion: {self._request.command(revision=earlier[0].last)}"
                    )
        return Deletion(revision, notes, self._warnings, self._history)

    def _all(self, newest: list[Period], backups: Backups | None) -> Iterator[Period]:
        yield from newest
        if backups is None or self.oldest == 1:
            return
        archive, holdings, usable = _usable(backups)
        if lacked := [each for each in holdings.unread if each.cost]:
            self.unread = lacked[-1].text
            if not newest and all(e.label.sequence < lacked[-1].name.sequence for e in usable):
                raise NotExact.among(
                    f"the last deletion of {self._parent} is unknown", self.unread, []
                )
        identity, total = Identity(backups.wanted.identity), len(usable)
        self._history = usable[-1].label.history_id if usable and not backups.present else None
        while usable:
            progress.report("searching the backups", total - len(usable), total)
            backup = usable.pop()
            earlier = archive.reach(usable[-1], intact=True) if usable else 0
            try:
                with fetching(holdings.location, Path(gettempdir())):
                    periods = self._of_backup(archive, backup, identity, earlier)
            except ConfigError as error:
                self._warnings.append(f"a backup was skipped: {error}")
                continue
            for period in periods:
                self._earliest = period
                yield period

    def _of_backup(
        self, archive: Archive, backup: Backup, identity: Identity, earlier: int
    ) -> list[Period]:
        """The periods before `oldest`, in a snapshot and its changes. The backup before it leads up
        to the revision `earlier`."""
        known, label = self._earliest, backup.label
        end, reach = known.first if known else inf, archive.reach(backup, intact=True)
        if max(label.compacted, 1) >= end:
            return []
        changes: list[Version] = []
        for file in archive.after(backup, intact=True):
            for batch in archive.batches(file, identity) if file.after < end else ():
                changes += _changes_in(batch.events, self._key, label.revision, end)
        if known and end <= reach and label.revision <= earlier and not changes:
            # The snapshot adds nothing, so it is not unpacked.
            if label.revision >= end:
                return []
            return [Period(label.revision, known.first - 1, known.state)]
        snapshot = Snapshot(self._request, archive.snapshot(backup, identity, Path(gettempdir())))
        return list(_periods([*snapshot.versions(self._key), *changes], int(min(reach, end - 1))))


def _usable(backups: Backups) -> tuple[Archive, Holdings, list[Backup]]:
    """Their archive, what it has, and the snapshots to search, the oldest first."""
    reader, asked = reader_of(*backups[:3], Path(gettempdir()), present=backups.present)
    history = current_line(reader.holdings, asked)[0]
    intact = [each for each in history.snapshots if each.is_usable]
    return reader.archive, reader.holdings, intact


def _definitions_in(request: Request, backups: Backups) -> Iterator[Keys]:
    """Yield the states of all definitions in each backup, the newest backup first."""
    archive, holdings, usable = _usable(backups)
    identity, prefix = Identity(backups.wanted.identity), request.layout.key(DEFINITIONS, "")
    for number, backup in enumerate(reversed(usable)):
        progress.report("searching the backups", number, len(usable))
        states: list[kv_pb2.KeyValue] = []
        # The search for the deletion reports a backup that cannot be read.
        with suppress(ConfigError), fetching(holdings.location, Path(gettempdir())):
            for file in archive.after(backup, intact=True):
                for batch in archive.batches(file, identity):
                    found = _events_with(prefix, batch.events)
                    states += (e.kv for e in found if e.kv.key.startswith(prefix) and not e.type)
            built = archive.snapshot(backup, identity, Path(gettempdir()))
            states += Snapshot(request, built).states(prefix)
        yield states


def own_backups(request: Request, cluster: str, data: Path) -> Backups | None:
    """Those that continue a cluster's history; None = it has no scheduled backups."""
    location = catalogue.directory_of(cluster, data)
    if not location or read_record(data).about(location).newest is None:
        return None
    return Backups(Wanted(LATEST, identity=request.identity or None), cluster, data, present=True)


def _changes_in(events: bytes, key: bytes, after: int, last: float) -> Iterable[Version]:
    return [
        Version(each.kv.mod_revision, None if each.type else each.kv)
        for each in _events_with(key, events)
        if each.kv.key == key and after < each.kv.mod_revision <= last
    ]


def _events_with(part: bytes, events: bytes) -> Iterable[kv_pb2.Event]:
    """All events of a batch, unless none has these bytes."""
    return rpc.WatchResponse.FromString(events).events if part in events else ()


def _periods(versions: list[Version], last: int) -> Iterator[Period]:
    """The periods up to a revision, the newest first."""
    for first, state in reversed(versions[: bisect_right(versions, last, key=lambda e: e[0])]):
        yield Period(first, last, state)
        last = first - 1


def _is_intact(state: kv_pb2.KeyValue | None) -> bool:
    stored = read_stored(state.value) if state else None
    return stored is not None and stored.deleted_s is None


def _uid(state: kv_pb2.KeyValue | None) -> str | None:
    return stored.uid if state and (stored := read_stored(state.value)) else None
