"""Refuses to delete the data of a cluster while it is the only copy of writes that its schedule
should have saved. A temporary cluster is exempt, and a connected one has no data to delete."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.record import damaged_paths
from conclave.cluster.backups.shortfall import (
    EMPTY,
    Shortfall,
    own_shortfall,
    saved_revision,
)
from conclave.cluster.model.backup import unsaved_refusal
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.stores.contents.revisions import last_seen
from conclave.cluster.stores.contents.site import Site
from conclave.cluster.stores.contents.survey import survey


def check_running(cluster: str, data: Path, location: str) -> None:
    """Call it if the supervisor could not confirm that all changes are saved. It does not touch the
    destination, which may hang.

    Raises:
        Conflict: the backups lack writes.
    """
    known = own_shortfall(data, location, last_seen(data))
    _check(cluster, known, saved_revision(data, location), is_running=True)


def check_stopped(cluster: str, data: Path, location: str, stored: int | None) -> None:
    """`stored` is from `stored_revision`. Raises like `check_running`."""
    if stored is None or stored > EMPTY:
        known = own_shortfall(data, location, stored or last_seen(data))
        _check(cluster, known, _revision_in(location, data, known.writer), is_running=False)


def stored_revision(data: Path) -> int | None:
    """The highest revision in the stores of a stopped cluster; None = none can be read. No record
    has the last writes before a supervisor was killed. Those of a real etcd may be only in its log,
    where each request counts as one."""
    with suppress(ClusterError, OSError):
        stores = survey(Site(data, None)).stores.values()
        revisions = (e.revision or e.revision_max for e in stores if e.condition != "foreign")
        return max(filter(None, revisions), default=None)
    return None


def _check(cluster: str, known: Shortfall, saved: int, *, is_running: bool) -> None:
    if known.revision > EMPTY and (lack := known.lack(saved)):
        cause = lack if saved or known.note else "it has no intact backup"
        raise unsaved_refusal(cluster, cause, is_running=is_running)


def _revision_in(location: str, data: Path, writer: str) -> int:
    """The records stand for a destination that cannot be read, as without the credentials."""
    with suppress(ClusterError, OSError):
        archive = Archive(destination_at(location), damaged_paths(data, location))
        own = [each for each in archive.backups if each.label.writer == writer]
        present = [each for each in own if each.label.history == own[-1].label.history]
        return max((archive.reach(e, intact=True) for e in present if not e.is_damaged), default=0)
    return saved_revision(data, location)
