"""Refuses to delete the data of a cluster while it is the only copy of writes that its schedule
should have saved. A temporary cluster is exempt, and a connected one has no data to delete."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.destination.interface import destination_at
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
        saved, unreadable = _revision_in(location, data, known.writer)
        _check(cluster, known, saved, unreadable, is_running=False)


def stored_revision(data: Path) -> int | None:
    """The highest revision in the stores of a stopped cluster; None = none can be read. No record
    has the last writes before a supervisor was killed. Those of a real etcd may be only in its log,
    where each request counts as one."""
    with suppress(ClusterError, OSError):
        stores = survey(Site(data, None)).stores.values()
        revisions = (e.revision or e.revision_max for e in stores if e.condition != "foreign")
        return max(filter(None, revisions), default=None)
    return None


def _check(
    cluster: str, known: Shortfall, saved: int, unreadable: str | None = None, *, is_running: bool
) -> None:
    if known.revision > EMPTY and (lack := known.lack(saved)):
        cause = lack if saved or known.note else "it has no intact backup"
        raise unsaved_refusal(cluster, unreadable or cause, is_running=is_running)


def _revision_in(location: str, data: Path, writer: str) -> tuple[int, str | None]:
    """The last revision that can be restored, and why a later file cannot be read. The records
    stand for a destination that cannot be read at all, as without the credentials."""
    with suppress(ClusterError, OSError):
        archive = Archive(destination_at(location), data)
        own = [each for each in archive.backups if each.label.writer == writer]
        present = [each for each in own if each.label.history == own[-1].label.history]
        usable = [each for each in present if each.is_usable]
        changes = archive.after(usable[-1]) if usable else []
        archive.try_reading(changes)
        sequence = usable[-1].label.sequence if usable else 0
        later = (
            e for e in archive.unread() if e.sequence > sequence and writer.startswith(e.writer)
        )
        names = [e.name for e in reversed([*later])] + [each.name for each in changes]
        why = next((archive.why_unreadable(e) for e in names if e in archive.unreadable), None)
        return max((archive.reach(each, intact=True) for each in usable), default=0), why
    return saved_revision(data, location), None
