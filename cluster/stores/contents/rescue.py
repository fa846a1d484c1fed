"""Copies a store that was deleted under its running node, before an operation ends the node.

The data of a deleted file exists while a process has it open, and `/proc/PID/fd` leads to it. etcd
keeps its database and its log open, and conclave's nodes all their files (`store.background`).
The copy is `rescued/db` in the node's directory.
"""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.resources import aside
from conclave.cluster.resources.aside import RESCUED
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.settings.config import ClusterPaths

DELETED: Final = " (deleted)"
MAIN_FILES: Final = ("MANIFEST-*", "member/snap/db", "member/wal/*.wal")
"""Both engines delete obsolete files themselves, but never the last one of such a kind."""


def endangered_files(pid: int, database: Path) -> dict[Path, Path]:
    """The open files of a store by their relative paths; empty if its main files have names."""
    root, files = database.resolve(), {}
    with suppress(FileNotFoundError, PermissionError):  # the process has exited
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                target = Path(os.readlink(link).removesuffix(DELETED))
                if target.is_relative_to(root) and link.is_file() and target.suffix != ".tmp":
                    files[target.relative_to(root)] = link
    kinds = (kind for kind in MAIN_FILES if any(name.match(kind) for name in files))
    return files if any(not any(root.glob(kind)) for kind in kinds) else {}


def rescue(paths: ClusterPaths, node: str, pid: int) -> None:
    """Copy the store of a paused process, if it was deleted."""
    if not (files := endangered_files(pid, paths.database(node))):
        return
    with Scratch(paths) as scratch:
        copy = scratch.path / RESCUED / "db"
        for name, link in files.items():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(link, copy / name)
        aside.sync_tree(copy.parent)
        inner_folder(paths.folder(node))
        # The process has newer data than the copy of an earlier attempt.
        shutil.rmtree(paths.folder(node) / RESCUED, ignore_errors=True)
        aside.move(copy.parent, paths.folder(node) / RESCUED)
