"""Records the syncs and renames of each Python process in a sandbox, for `checks/durability.py`.

A line of the journal is one of these lists. A *version* identifies a file and its content.

    [PID, "sync", VERSION]
    [PID, "rename", TARGET, VERSION OF ITS DIRECTORY, {PATH BELOW THE SOURCE: VERSION}]
"""

import os
import sys

JOURNAL = f"{os.path.dirname(sys.prefix)}/tmp/journal"


def install() -> None:
    if os.fsync.__module__ != __name__:  # Python may read a .pth file twice
        os.fsync, os.fdatasync = recorded_sync(os.fsync), recorded_sync(os.fdatasync)
        os.rename, os.replace = recorded_rename(os.rename), recorded_rename(os.replace)


def recorded_sync(real):
    def sync(file) -> None:
        version = version_of(os.fstat(file if isinstance(file, int) else file.fileno()))
        real(file)
        record("sync", version)

    return sync


def recorded_rename(real):
    def rename(source, target, **directories) -> None:
        if directories:
            return real(source, target, **directories)
        content = versions_below(os.fspath(source))
        real(source, target)
        target = os.path.abspath(target)
        return record("rename", target, version_of(os.stat(os.path.dirname(target))), content)

    return rename


def version_of(status: os.stat_result) -> tuple[int, int, int, int]:
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns


def versions_below(root: str) -> dict[str, tuple]:
    below = [f"{at}/{name}" for at, folders, files in os.walk(root) for name in folders + files]
    versions = {}
    for path in (root, *below):
        try:
            versions[path[len(root) :]] = version_of(os.lstat(path))
        except OSError:
            continue
    return versions


def record(*fields: object) -> None:
    with open(JOURNAL, "ab", buffering=0) as file:
        file.write(f"{[os.getpid(), *fields]!r}\n".encode())
