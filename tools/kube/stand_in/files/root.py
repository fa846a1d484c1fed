"""Gives an isolated thread a new root directory: this machine's files, with some paths replaced.

Mount points must not be created on this machine. So each real directory above one is rebuilt in
memory, and its entries are mounted into the copy. See mount(2) and mount_namespaces(7).
"""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from conclave import syscalls
from conclave.tools.kube.stand_in.files.mounts import TMP, Mount, mounts_below

PROC: Final = Path("/proc")
MS_RDONLY: Final = 1
MS_REMOUNT: Final = 0x20
LOCKED: Final = 2 | 4 | 8
"""nosuid, nodev and noexec, in mount(2) and in statvfs(3). A remount has to repeat them."""
MS_BIND: Final = 0x1000
MS_REC: Final = 0x4000
MS_UNBINDABLE: Final = 0x20000


def change_root(root: Path, mounts: Collection[Mount], *, is_sealed: bool = False) -> None:
    """Perform the mounts in an empty directory, and make it the root. Raises `OSError`.

    Args:
        mounts: their paths have no symbolic links.
        is_sealed: all files of this machine are read-only.
    """
    tree = _Tree(root.resolve(), mounts, is_sealed=is_sealed)
    tree.show(Mount(Path("/"), Path("/"), is_real=True))
    for target in tree.to_seal:
        syscalls.make_read_only(target)
    os.chroot(root)


class _Tree:
    def __init__(self, root: Path, mounts: Collection[Mount], *, is_sealed: bool) -> None:
        self._root = root
        self._mounts = {each.path: each for each in mounts}
        self._is_sealed = is_sealed
        self.to_seal: list[Path] = []

    def show(self, mount: Mount) -> None:
        """Perform a mount, and all mounts below it."""
        target = self._mount_point(mount)
        below = mounts_below(mount.path, self._mounts.values())
        # New files in /tmp stay in memory, so that programs with fixed names there do not collide.
        if mount.is_real and (below or mount.source == TMP.resolve()):
            self._rebuild(mount, target, below)
            return
        if mount.is_real and self._is_sealed and mount.path != PROC:
            syscalls.mount(mount.source, target, "", MS_BIND | MS_REC)
            self.to_seal.append(target)
            return
        # A remount does not reach the mounts inside. Without MS_REC, the kernel refuses those.
        syscalls.mount(mount.source, target, "", MS_BIND | (0 if mount.read_only else MS_REC))
        for each in below:
            self.show(each)
        if mount.read_only:
            locked = os.statvfs(mount.source).f_flag & LOCKED
            syscalls.mount("", target, "", MS_REMOUNT | MS_BIND | MS_RDONLY | locked)

    def _mount_point(self, mount: Mount) -> Path:
        target = self._root / mount.path.relative_to("/")
        if not target.resolve().is_relative_to(self._root):
            raise OSError(f"a symbolic link leads the mount at {mount.path} out of its volume")
        if os.path.isdir(mount.source) or not os.path.exists(mount.source):
            target.mkdir(parents=True, exist_ok=True)
        elif not target.exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            target.touch()
        return target

    def _rebuild(self, directory: Mount, target: Path, below: Collection[Mount]) -> None:
        def entry(name: str) -> Mount:
            own = replace(directory, path=directory.path / name, source=directory.source / name)
            return self._mounts.get(own.path, own)

        syscalls.mount("tmpfs", target, "tmpfs", 0)
        if directory.source != TMP.resolve():
            target.chmod(0o755)  # in a sticky directory, `>/dev/null` fails for all but root
        if target == self._root:  # it lies within a directory that it will contain
            syscalls.mount("", target, "", MS_UNBINDABLE)
        changed = {each.path.relative_to(directory.path).parts[0] for each in below}
        for name in changed:
            self.show(entry(name))
        for name in _names_in(directory.source) - changed:
            try:
                self._copy(entry(name), target / name)
            except OSError:  # it has just been deleted, or belongs to another user
                if directory.read_only:  # it may have stayed writable
                    raise

    def _copy(self, entry: Mount, target: Path) -> None:
        if entry.source.is_symlink():
            target.symlink_to(entry.source.readlink())
        else:
            self.show(entry)


def _names_in(directory: Path) -> set[str]:
    with suppress(OSError):  # it exists only in the container, or belongs to another user
        return set(os.listdir(directory))
    return set()
