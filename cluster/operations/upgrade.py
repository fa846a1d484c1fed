"""Asks a real etcd for its cluster version, to check the release with which members would start."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Final

from conclave.cluster.members.rules.releases import check_change, minor_of, next_minor
from conclave.cluster.operations.requests import Requests

SETTLE_S: Final = 5.0
"""The leader raises the cluster version within 4 s after the last member's upgrade."""


async def check_release(
    requests: Requests,
    last: Mapping[str, str],
    names: Collection[str],
    new: str | None,
    *,
    has_started: bool = False,
) -> None:
    """Check the release with which some members would start. An unknown one passes.

    Args:
        last: the release with which each member of the cluster has run last.
        has_started: the one member already runs `new`.

    Raises:
        Conflict: as `check_change`.
    """
    wanted, oldest = (
        minor_of(new or ""),
        min(filter(None, map(minor_of, last.values())), default=()),
    )
    if not (new and wanted and oldest) or wanted == oldest:
        return
    current = minor_of(await requests.cluster_version()) or oldest
    if current < oldest and wanted <= next_minor(oldest):
        await asyncio.sleep(SETTLE_S)
        current = minor_of(await requests.cluster_version()) or oldest
    # A member that has already run that release may do so again.
    is_upgraded = all(minor_of(last.get(name, "")) == wanted for name in names)
    nodes_text = next(iter(names)) if len(names) == 1 else "the nodes"
    check_change(
        nodes_text, new, current, () if is_upgraded else last.values(), has_started=has_started
    )
