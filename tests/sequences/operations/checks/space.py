"""Measures the bytes on disk, as the kernel counts them and not as the product reports them."""

import os
import shutil
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

from tests.sequences.operations.shell import WORK
from tests.support.polling import pauses

MIB = 1 << 20
SMALL_BYTES = 256 << 10
"""Deleted files of this total size do not matter."""
DELETED = " (deleted)"
TEMPORARY = (".scratch-*", "*.conclave-part", "*.new", "db.tmp*", "tmp*.db", "*.part")
"""The names of conclave's and etcd's unfinished files."""
NEVER_NAMED = "#[0-9]*"
"""What the kernel calls a file that was created without a name, such as a snapshot for a client."""
STALLED_CLIENT = WORK / "tmp/stalled/pid"
CLEANUP_S = 5
POLL_S = 0.001
RESERVE_MIN, RESERVE_MAX = 4 * MIB, 64 * MIB
"""For each node, as docs/reference/backups.md promises."""


def held_files(root: Path) -> dict[str, int]:
    """The sizes of the deleted files below a directory that a process has open or mapped."""
    mapped, opened = {}, {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited
            for line in (process / "maps").read_text().splitlines():
                if line.endswith(DELETED):
                    span, *_, name = line.split(maxsplit=5)
                    start, end = (int(each, 16) for each in span.split("-"))
                    mapped[name] = end - start
            for descriptor in (process / "fd").iterdir():
                with suppress(OSError):  # it was closed
                    if (name := os.readlink(descriptor)).endswith(DELETED):
                        opened[name] = descriptor.stat().st_blocks * 512
    # A mapping may be longer than its file, so the size of an open file comes first.
    return {name: size for name, size in (mapped | opened).items() if name.startswith(f"{root}/")}


def used_bytes(root: Path) -> int:
    """The space of all files below a directory, including those that are deleted but held."""
    total = sum(held_files(root).values())
    for directory, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                found = os.lstat(f"{directory}/{name}")
                total += found.st_blocks * 512 * stat.S_ISREG(found.st_mode)
    return total


def unreturned_space(root: Path) -> Iterator[str]:
    held = held_files(root)
    if STALLED_CLIENT.exists():  # `Leftovers` checks that its copy goes when the client does
        held = {name: size for name, size in held.items() if not Path(name).match(NEVER_NAMED)}
    if sum(held.values()) > SMALL_BYTES:
        names = ", ".join(sorted(name.removeprefix(f"{root}/") for name in held)[:3])
        yield f"{sum(held.values()) / MIB:.1f} MiB of deleted files are still held, such as {names}"


def reserve_on_disk(stores: list[Path]) -> int:
    """The reserve of the stores that are on the sandbox's main disk."""
    device = (WORK / "disk").stat().st_dev
    sizes = [used_bytes(each) for each in stores if each.exists() and each.stat().st_dev == device]
    return sum(min(max(size, RESERVE_MIN), RESERVE_MAX) for size in sizes)


@contextmanager
def free_space_samples() -> Iterator[list[int]]:
    """Collect the free bytes of the main disk during the block. The first is from before it."""
    samples, is_over = [shutil.disk_usage(WORK / "disk").free], Event()

    def sample() -> None:
        while not is_over.wait(POLL_S):
            samples.append(shutil.disk_usage(WORK / "disk").free)

    sampler = Thread(target=sample)
    sampler.start()
    try:
        yield samples
    finally:
        is_over.set()
        sampler.join()


class Leftovers:
    """Finds the temporary files that outlast their work, with a name or without."""

    def __init__(self) -> None:
        self.has_killed = False
        """Whether a process was killed since the last check, and could not clean up."""
        self._known: set[str] = set()

    def violations(self) -> list[str]:
        for pause_s in pauses(CLEANUP_S):
            if not (new := _temporary_files() - self._known) or self.has_killed:
                break
            time.sleep(pause_s)
        self._known |= new
        excused, self.has_killed = self.has_killed, False
        return [] if excused else [f"a temporary file stays: {name}" for name in sorted(new)]


def _temporary_files() -> set[str]:
    found = {name for name, size in held_files(WORK).items() if size > SMALL_BYTES}
    found |= {str(path) for path in (WORK / "tmp").glob("tmp*")}
    for directory, folders, files in os.walk(WORK):
        folders[:] = [name for name in folders if name not in ("venv", "removed")]
        paths = (Path(directory, name) for name in (*folders, *files))
        found |= {str(path) for path in paths if any(map(path.match, TEMPORARY))}
    return found
