"""Decides where a program finds its volumes: at their own paths, or else by changed arguments."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

TMP: Final = Path("/tmp")  # noqa: S108  the container's
SYSTEM: Final = re.compile(r"/(proc|sys|dev|(usr/(local/)?)?(s?bin|lib\w*))(/.*)?|/etc(/ld\.so.*)?")
"""A volume there would replace the code that this machine runs."""


def hides_program(path: Path, needed: Iterable[Path]) -> bool:
    """Whether a volume at a real path would hide or change the program's own files."""
    here = Path.cwd()
    is_in_project = path.is_relative_to(here) and here not in (Path("/"), TMP) and path.exists()
    on_path = [Path(each).resolve() for each in os.get_exec_path()]
    is_above = any(each.resolve().is_relative_to(path) for each in (here, TMP, *on_path, *needed))
    return is_above or is_in_project or path.parent in on_path or bool(SYSTEM.fullmatch(str(path)))


def paths_in(command: Iterable[str]) -> list[Path]:
    """Return the existing files that a command names."""
    return [Path(it) for it in re.findall(r"[\w./+-]+", " ".join(command)) if os.path.isfile(it)]


def link_into(temporary: Path, mounts: Iterable[Path], tmp: Path) -> None:
    """Show the volumes below /tmp in `TMPDIR` too. controller-runtime seeks its certificate there.

    Args:
        tmp: the container's /tmp, as the program sees it.
    """
    for name in {each.parts[2] for each in mounts if TMP in each.parents}:
        with suppress(OSError):  # an earlier start has made the link
            (temporary / name).symlink_to(tmp / name)


def relocate(text: str, places: Mapping[Path, Path]) -> str:
    """Return an argument or a variable with this machine's paths instead of the container's."""
    paths = "|".join(re.escape(str(each)) for each in sorted(places, reverse=True))
    return re.sub(rf"(?<![^=,\s])({paths})(?![^/,\s])", lambda it: str(places[Path(it[1])]), text)
