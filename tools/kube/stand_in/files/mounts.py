"""Describes a mount, and decides whether a volume may be at its path."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from conclave.cluster.model.service_settings.command import SHELL_VARIABLES

TMP: Final = Path("/tmp")  # noqa: S108  the container's
OWN: Final = Path("/.conclave")
"""conclave's own mounts, as the program sees them."""
ESSENTIAL: Final = re.compile(
    r"/|/(dev|etc|tmp|usr(/local)?)|/(proc|\.conclave)(/.*)?|/(usr/(local/)?)?(s?bin|lib\w*)"
)
"""No program runs without these directories."""
CODE: Final = re.compile(r"/(usr/(local/)?)?(s?bin|lib\w*)/.*|/etc/ld\.so.*")
"""This machine runs the files at these paths."""


@dataclass(frozen=True, slots=True)
class Mount:
    """A file or a directory that the program sees at another path."""

    path: Path
    """In the container."""
    source: Path
    """On this machine."""
    volume: str | None = None
    """The name of the manifest's volume; None = conclave has added this mount."""
    read_only: bool = False
    has_files: bool = False
    """The cluster supplies its content, as for a ConfigMap."""
    is_real: bool = False
    """The source belongs to the user, so conclave creates nothing in it."""


def container_path(text: str) -> Path:
    """Return an absolute path without `..`."""
    return Path(os.path.normpath("/" + text.lstrip("/")))


def mount_at(path: Path, mounts: Iterable[Mount]) -> Mount | None:
    """Return the innermost mount that contains a path."""
    around = [each for each in mounts if path.is_relative_to(each.path)]
    return max(around, key=lambda each: each.path, default=None)


def mounts_below(path: Path, mounts: Iterable[Mount]) -> list[Mount]:
    """Return the mounts below a path, except those within one of the others."""
    below = {each.path: each for each in mounts if path in each.path.parents}
    return [each for each in below.values() if below.keys().isdisjoint(each.path.parents)]


def needed_paths(command: Iterable[str], variables: Mapping[str, str]) -> dict[Path, str]:
    """Return the real paths that a program needs, each with its description.

    Args:
        variables: those that the user has set for it.
    """
    needed = {}
    for name in SHELL_VARIABLES:
        for path in filter(os.path.exists, os.environ.get(name, "").split(os.pathsep)):
            needed[Path(path).resolve()] = f"{path}, which is on {name}"
    for word in re.findall(r"[\w./+-]+", " ".join([*command, *variables.values()])):
        if os.path.isfile(word):
            needed[Path(word).resolve()] = f"{word}, which the service names"
    temporary = Path(variables.get("TMPDIR", TMP)).resolve()
    if not temporary.is_relative_to(TMP):  # there, `View.outside` keeps it visible
        needed[temporary] = f"TMPDIR, {temporary}"
    return {Path.cwd(): f"the working directory {Path.cwd()}"} | needed


def obstacle(mount: Mount, needed: Mapping[Path, str]) -> str | None:
    """Return why a mount would hide or change the files of the program or of the system."""
    path = mount.path.resolve()
    if ESSENTIAL.fullmatch(str(path)):
        return "the system needs that directory"
    for each, description in needed.items():
        if each.is_relative_to(path):
            return f"it would hide {description}"
    if not mount.has_files:
        return None
    # A manifest is data. It must not choose the code that runs.
    on_path = [Path(each).resolve() for each in os.get_exec_path()]
    if CODE.fullmatch(str(path)) or path.parent in on_path:
        return "this machine would run its files"
    here = Path.cwd()
    if path.is_relative_to(here) and here not in (Path("/"), TMP) and os.path.exists(path):
        return "its files would replace those of your project"
    return None


def link_below(directory: Path, targets: Mapping[Path, Path]) -> None:
    """Create a link for each relative path. Of existing files, only links are replaced."""
    for relative, target in targets.items():
        link = directory / relative
        link.parent.mkdir(parents=True, exist_ok=True)
        if link.is_symlink() and link.readlink() != target:
            link.unlink(missing_ok=True)
        try:
            link.symlink_to(target)
        except FileExistsError:  # an earlier start or another replica has created it
            continue


def relocate(text: str, places: Mapping[Path, Path]) -> str:
    """Return an argument or a variable in which each of these paths is replaced by its place."""
    if not places:
        return text
    paths = "|".join(re.escape(str(each)) for each in sorted(places, reverse=True))
    return re.sub(rf"(?<![^=,\s])({paths})(?![^/,\s])", lambda it: str(places[Path(it[1])]), text)
