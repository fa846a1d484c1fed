"""The rules of etcd that depend on its release.

etcd's *cluster version* is the oldest minor release among all members, including those that are
down. A member may be of that release or of the next. An older one exits, and a newer one is not
supported. Source: etcd server/etcdserver/version (monitor.go, downgrade.go).
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from conclave.cluster.model.errors import Conflict

UPGRADE_NEEDS: Final[dict[tuple[int, ...], tuple[int, ...]]] = {
    (3, 5): (3, 5, 32),
    (3, 6): (3, 6, 11),
}
"""The patch release that each member needs before any runs the next minor release. Source: etcd's
upgrade guides for 3.6 and 3.7."""
ADDS_WITH_QUORUM: Final[dict[tuple[int, ...], tuple[int, ...]]] = {
    (3, 5): (3, 5, 30),
    (3, 6): (3, 6, 11),
}
"""Earlier patch releases add a member only while all voters are connected."""


def numbers_of(version: str) -> tuple[int, ...]:
    """(3, 5, 21) for "3.5.21", and (3, 5) for "3.5"; () = it is not a version."""
    found = re.match(r"(\d{1,6})\.(\d{1,6})(?:\.(\d{1,6}))?", version, re.ASCII)
    return tuple(int(each) for each in found.groups() if each) if found else ()


def minor_of(version: str) -> tuple[int, ...]:
    """(3, 5) for "3.5.21"; () = it is not a version."""
    return numbers_of(version)[:2]


def version_text(numbers: tuple[int, ...]) -> str:
    """The reverse of `numbers_of`."""
    return ".".join(map(str, numbers))


def next_minor(minor: tuple[int, ...]) -> tuple[int, ...]:
    return minor[0], minor[1] + 1


def adds_with_quorum(release: str) -> bool:
    """Whether a quorum is enough for that release to add a member."""
    return numbers_of(release) >= ADDS_WITH_QUORUM.get(minor_of(release), (3, 7))


def check_change(
    nodes_text: str,
    new: str,
    current: tuple[int, ...],
    last: Iterable[str] = (),
    *,
    has_started: bool = False,
) -> None:
    """Check the release with which members would start.

    Args:
        nodes_text: the subject of the message.
        current: the cluster version.
        last: the releases with which the members have run last.
        has_started: the one member already runs `new`.

    Raises:
        Conflict: it skips a minor or a required patch release, or goes back.
    """
    wanted = minor_of(new)
    subject = "it now runs" if has_started else f"{nodes_text} would run"
    change = f"{subject} etcd {new}, but the cluster is at {version_text(current)}"
    if wanted > next_minor(current):
        raise Conflict(
            f"{change}, and an upgrade cannot skip a minor release",
            hint=f"upgrade all members to etcd {version_text(next_minor(current))} first",
        )
    if wanted < current:
        raise Conflict(
            f"{change}, and an older release cannot open its data",
            hint=f"use etcd {version_text(current)}, or follow etcd's downgrade guide",
        )
    needed = UPGRADE_NEEDS.get(current, ())
    oldest = min((each for each in map(numbers_of, last) if len(each) == 3), default=needed)
    if wanted > current and oldest < needed:
        raise Conflict(
            f"{subject} etcd {new}, but that upgrade needs {version_text(needed)} or later "
            f"on all members, and the oldest has {version_text(oldest)}",
            hint=f"upgrade all members to the latest etcd {version_text(current)} first",
        )
