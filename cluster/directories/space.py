"""Keeps maintenance from filling a disk on which nodes run. A node exits if a write fails.

Work names the space that it expects to need, and is refused if that would touch the reserve of the
running nodes (`store.space`). The nodes of all this user's clusters count.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import cache, partial
from pathlib import Path
from shlex import quote

from conclave.cluster.directories.known_clusters import known_clusters
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import again, then
from conclave.progress import Step, also_listening
from conclave.store.space import free_bytes, reserve_on
from conclave.wording import format_needed


class DiskLow(Conflict):
    """Maintenance was refused or stopped, because a disk lacks the space."""


def running_reserve(directory: Path) -> int:
    """The bytes that the running nodes need on the disk of a directory."""
    running = (each.directory for each in known_clusters() if each.state == "running")
    return reserve_on(directory, [store for data in running for store in data.glob("n*/db")])


def check_room(
    what: str, directory: Path, needed_bytes: int, reserve: int | None = None, later_bytes: int = 0
) -> None:
    """Check that some bytes fit in a directory. `what` names the work, such as "the snapshot".

    Args:
        reserve: by default that of the running nodes.
        later_bytes: the most that the next steps need. Only the hint counts them.

    Raises:
        DiskLow: they do not.
        OSError: the directory cannot be examined.
    """
    reserve = running_reserve(directory) if reserve is None else reserve
    free = free_bytes(directory)
    if free >= needed_bytes + reserve:
        return
    needs = []
    if needed_bytes:
        needs.append(f"about {format_needed(needed_bytes)} for {what}")
    if reserve:
        needs.append(f"{format_needed(reserve)} for the running nodes")
    missing = (
        format_needed(needed_bytes + later_bytes + reserve - free) if needed_bytes else "more space"
    )
    raise DiskLow(
        f"there is not enough space for {what} in {directory}",
        hint=then(f"free {missing} there (df -h {quote(str(directory))})", again()),
        data={"cause": f"{free >> 20} MiB are left, but conclave needs {', and '.join(needs)}"},
    )


@contextmanager
def keeping_reserve(what: str, directory: Path, needed_bytes: int) -> Iterator[None]:
    """Check the room before a block, and again at each progress that it reports. An estimate may be
    too low, and other programs write too. Raises like `check_room`."""
    reserve = running_reserve(directory)
    check_room(what, directory, needed_bytes, reserve)
    with also_listening(lambda _: check_room(what, directory, 0, reserve)):
        yield


def stopping_at_reserve(
    what: str, directory: Path, activity: str, later_bytes: Callable[[int], int] = lambda _: 0
) -> AbstractContextManager[None]:
    """Check the room while a block reports an activity that counts the bytes which it writes.

    Args:
        later_bytes: as for `check_room`, from the activity's total.
    """
    reserve = cache(partial(running_reserve, directory))

    def check(step: Step) -> None:
        if step.activity == activity:
            needed = max(0, step.total - step.done)
            check_room(what, directory, needed, reserve(), later_bytes(step.total))

    return also_listening(check)
