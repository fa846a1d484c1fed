"""Decides which files a program sees, and at which paths.

With namespaces, each volume is mounted at its path. Without them, the program only gets other
paths in its arguments and variables. In both cases, the stand-in does not start if the path of a
volume would lead to files of this machine.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.stand_in.files import layer
from conclave.tools.kube.stand_in.files.mounts import (
    OWN,
    TMP,
    Mount,
    container_path,
    link_below,
    mount_at,
    mounts_below,
    obstacle,
)
from conclave.tools.kube.stand_in.namespaces import HOW_TO_ALLOW
from conclave.tools.kube.stand_in.report import Report

MACHINES_TMP: Final = OWN / "tmp"
"""This machine's /tmp, if the pod has a volume at that path."""
LAST_RESORT: Final = (
    "to give the program this machine's files there, use --unmounted or the service's 'unmounted'"
)


class View:
    """The mounts of one start of a program.

    Args:
        volumes: the mounts of the pod.
        directory: for further files.
        needed: the paths that no mount may hide, with their descriptions.
        is_isolated: the program will have its own mount namespace.
        is_sealed: it replaces an image, so it gets a `layer`, and cannot write anywhere else.

    Raises:
        BadManifest: a volume cannot be at its path.
    """

    def __init__(
        self,
        volumes: Iterable[Mount],
        directory: Path,
        needed: Mapping[Path, str],
        report: Report,
        *,
        is_isolated: bool,
        is_sealed: bool = False,
    ) -> None:
        self._mounts = list(volumes)
        self._directory = directory
        self._needed = needed
        self._report = report
        self._is_isolated = is_isolated
        self.is_sealed = is_sealed
        self._shared: list[Mount] = []
        directory.mkdir()
        for mount in list(self._mounts):
            if mount.volume is not None:
                self._require_mountable(mount)
        has_tmp = any(each.path == TMP for each in self._mounts)
        self._has_own_tmp = is_isolated and has_tmp and not is_sealed
        if is_sealed:
            self._mounts += list(layer.private_mounts(directory / "layer", self._mounts))

    def mount_at(self, path: Path) -> Mount | None:
        """Return the mount that contains a path of the container."""
        return mount_at(path, self._mounts)

    def source_of(self, path: Path) -> Path | None:
        """Return where a path of the container is on this machine; None = it is in no mount."""
        mount = self.mount_at(path)
        return None if mount is None else mount.source / path.relative_to(mount.path)

    def entries_with_mounts(self, directory: Path) -> set[str]:
        """Return the names in a directory of the container that lead to a mount."""
        below = mounts_below(directory, self._mounts)
        return {each.path.relative_to(directory).parts[0] for each in below}

    def places(self) -> dict[Path, Path]:
        """Return the container's paths that the program finds elsewhere, each with its place."""
        return {} if self._is_isolated else {each.path: each.source for each in self._mounts}

    def outside(self, path: Path) -> Path:
        """Return where the program finds a path of this machine."""
        if self._has_own_tmp and path.is_relative_to(TMP):
            return MACHINES_TMP / path.relative_to(TMP)
        return path

    def add_own(self, path: Path, source: Path) -> Path:
        """Show a file of conclave, unless a volume has its path. Returns where it is seen."""
        if not self._is_isolated:
            return source
        if all(each.path != path for each in self._mounts):
            self._mounts.append(Mount(path, source))
        return path

    def add_directory(self, path: Path, purpose: str) -> Path:
        """Return the container's path of a directory that is not one of this machine.

        Args:
            purpose: one word, such as `HOME`.
        """
        if self.mount_at(path) is not None:
            self._place_in_mount(path).mkdir(parents=True, exist_ok=True)
            return path
        mount = Mount(path, self._directory / purpose)
        mount.source.mkdir()
        if reason := obstacle(mount, self._needed):
            self._report.note(f"{purpose} is a private directory instead of {path}: {reason}")
            self.link_volumes(path, mount.source)
            mount = replace(mount, path=OWN / purpose)
        self._mounts.append(mount)
        return mount.path

    def share(self, directory: Path) -> None:
        """Let a sealed program write to a directory of this machine, but not to all of /tmp."""
        if directory not in layer.PRIVATE:
            self._shared.append(Mount(directory, directory))

    def show_project(self, directory: Path) -> None:
        """Let the project's entries stand for the image's files in a directory of the container.

        They are read-only, because the program takes them for its own. Hidden ones are left out,
        because the directory may be HOME too.
        """
        for entry in Path.cwd().iterdir():
            path = directory / entry.name
            is_free = all(each.path != path for each in self._mounts)
            is_free = is_free and not os.path.lexists(self.source_of(path) or path)
            if is_free and os.path.exists(entry) and not entry.name.startswith("."):
                self._mounts.append(Mount(path, entry.resolve(), read_only=True, is_real=True))

    def add_temporary(self) -> Path:
        """Return a private directory for temporary files, as the program sees it."""
        if self._is_isolated:
            return TMP
        directory = self._directory / "tmp"
        directory.mkdir()
        self.link_volumes(TMP, directory)
        return directory

    def supply(self, wanted: str, local: str) -> None:
        """Copy a file or a directory of the user to a path of the container.

        An init container runs once for a pod, so a restart overwrites nothing.

        Raises:
            BadManifest: it does not exist, or cannot be at that path.
        """
        path, original = container_path(wanted), Path(local).expanduser()
        if not original.exists():
            raise BadManifest(
                f"cannot supply {path}: {local} does not exist",
                hint="local paths start at the service's working directory",
            )
        around = self.mount_at(path)
        if around is None or around.has_files:
            mount = Mount(path, self._directory / f"supplied-{len(self._mounts)}")
            if reason := obstacle(mount, self._needed):
                raise BadManifest(f"cannot supply {path}: {reason}", hint="choose another path")
            self._mounts.append(mount)
        _copy_missing(original, self._place_in_mount(path))

    def link_volumes(self, path: Path, directory: Path) -> None:
        """Show the mounts below a path of the container in a directory too."""
        targets = {}
        for mount in mounts_below(path, self._mounts):
            seen = mount.path if self._is_isolated else mount.source
            targets[mount.path.relative_to(path)] = seen
        link_below(directory, targets)

    def link_nested_volumes(self) -> None:
        """Without namespaces, a volume within another one is a link."""
        for mount in self._mounts:
            self.link_volumes(mount.path, mount.source)

    def mounts(self) -> list[Mount]:
        """Return all mounts for `change_root`."""
        found = [replace(each, path=each.path.resolve()) for each in self._mounts]
        if self._has_own_tmp:
            found += self._machines_tmp(found)
        if self.is_sealed:  # of two mounts at one path, the later one counts
            found = [*layer.kept_mounts(self._needed), *found, *self._shared]
        return found

    def kept_in_tmp(self) -> list[Path]:
        """Return the entries of this machine's /tmp that the program needs beside its volume."""
        if not self._has_own_tmp:
            return []
        names = {each.parts[2] for each in self._needed if TMP in each.parents}
        return sorted({TMP / name for name in names} - {each.path for each in self._mounts})

    def _machines_tmp(self, mounts: list[Mount]) -> list[Mount]:
        """The project may be below /tmp. At that path, the program can only read it."""
        found = [Mount(MACHINES_TMP, TMP, is_real=True)]
        for path in self.kept_in_tmp():
            found.append(Mount(path, path, read_only=True, is_real=True))
        # A relative path from the project must not lead around a volume.
        for mount in mounts:
            if TMP in mount.path.parents:
                found.append(replace(mount, path=self.outside(mount.path)))
        return found

    def _require_mountable(self, mount: Mount) -> None:
        subject = f"the volume {mount.volume} cannot be mounted at {mount.path}"
        if not self._is_isolated:
            if os.path.lexists(mount.path):
                raise BadManifest(
                    f"{subject}: that needs user namespaces, and the path exists on this machine",
                    hint=f"allow them ({HOW_TO_ALLOW}); {LAST_RESORT}",
                )
        elif mount.path == TMP and not mount.has_files:
            return  # most hardened pods have this volume, so `_machines_tmp` makes room for it
        elif (reason := obstacle(mount, self._needed)) and self.is_sealed:
            self._report.note(f"{subject}: {reason}")  # this machine's files there are read-only
            self._mounts.remove(mount)
        elif reason:
            raise BadManifest(
                f"{subject}: {reason}",
                hint=f"change its mountPath, or move those files; {LAST_RESORT}",
            )

    def _place_in_mount(self, path: Path) -> Path:
        """The program may have left a link in its volume, which must not lead conclave out."""
        mount, place = self.mount_at(path), self.source_of(path)
        assert mount is not None
        assert place is not None
        if not place.resolve().is_relative_to(mount.source.resolve()):
            raise OSError(f"a symbolic link leads {path} out of its volume")
        return place


def _copy_missing(original: Path, copy: Path) -> None:
    if copy.is_symlink():
        return
    if original.is_dir():
        copy.mkdir(parents=True, exist_ok=True)
        for entry in original.iterdir():
            _copy_missing(entry, copy / entry.name)
        return
    if copy.is_dir():  # a kubelet creates a missing `subPath` as a directory
        copy.rmdir()
    if not copy.exists():
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(original, copy)
