"""Decides whether a member of a real etcd may start with another release.

etcd's *cluster version* is the oldest minor release among all members, including those that are
down. A member may be of that release or of the next. An older one exits, and a newer one is not
supported. Source: etcd server/etcdserver/version (monitor.go, downgrade.go).
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from conclave.cluster.engine.binary import check_change, minor_of, next_minor
from conclave.cluster.management.members.requests import Requests

if TYPE_CHECKING:
    from conclave.cluster.engine.external.engine import ConnectedEngine

SETTLE_S: Final = 5.0
"""The leader raises the cluster version within 4 s after the last member's upgrade."""


async def check_release(requests: Requests, versions: Iterable[str], who: str, new: str) -> None:
    """Check the release with which a member would start. An unknown one passes.

    Args:
        versions: those with which the members have run last.
        who: the subject of the message.

    Raises:
        Conflict: it skips a minor release, or goes back to one that the data has left.
    """
    wanted, oldest = minor_of(new), min(filter(None, map(minor_of, versions)), default=())
    if not (wanted and oldest) or wanted == oldest:
        return
    current = minor_of(await requests.cluster_version()) or oldest
    if current < oldest and wanted <= next_minor(oldest):
        await asyncio.sleep(SETTLE_S)
        current = minor_of(await requests.cluster_version()) or oldest
    check_change(who, new, current)


async def check_member(requests: Requests, engine: ConnectedEngine, name: str) -> None:
    """As `check_release`, for the program on the machine of a connected cluster's member."""
    await check_release(requests, engine.releases(), name, await engine.next_release(name))
