"""The drill files in a folder of the user, for `conclave drill ls` and the dashboard."""

from __future__ import annotations

from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.host.ownership import read_found
from conclave.cluster.model.hints import command
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import load_drill
from conclave.tools.scenario.run.consent import starts_cluster
from conclave.transport.text_file import BYTES_MAX
from conclave.transport.yaml_tree import yaml_text

FOLDER: Final = "drills"
"""The usual folder, in the working directory."""
SUFFIXES: Final = (".yaml", ".yml")
FILES_MAX: Final = 1_000
"""Files of a folder that are looked at."""


class OwnDrill(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One file."""

    name: str
    title: str
    file: str
    """What `conclave drill run` takes."""
    error: str = ""
    """Why the file is no drill."""
    own_cluster: bool = False
    """The drill starts a cluster for itself."""


def load_found(path: Path, *, any_owner: bool = False, kubernetes: bool = False) -> Drill:
    """Read a drill that conclave has found, not one that a command names.

    Args:
        any_owner: the drill is only listed. To run it, the file has to belong to this user or root.
        kubernetes: as for `read_drill`.

    Raises:
        BadDrill: the file is no drill, or another account can have made or changed it.
    """

    def read(path: Path) -> str:
        return yaml_text(read_found(path, BYTES_MAX, any_owner=any_owner), path)

    return load_drill(path, read=read, kubernetes=kubernetes)


def own_drills(folder: Path, *, any_owner: bool = True) -> list[OwnDrill]:
    """Return the drills of a folder by file name. A file with a mistake is listed with it.

    Args:
        any_owner: as for `load_found`.

    Raises:
        BadDrill: the folder cannot be read.
    """
    try:
        entries = islice(folder.iterdir(), FILES_MAX)
        files = sorted(path for path in entries if path.suffix.lower() in SUFFIXES)
    except OSError as error:
        raise BadDrill(
            f"cannot read {folder}: {error.strerror}", hint=command("drill.ls")
        ) from error
    return list(map(partial(_own_drill, any_owner=any_owner), files))


def _own_drill(path: Path, *, any_owner: bool) -> OwnDrill:
    try:
        drill = load_found(path, any_owner=any_owner)
    except BadDrill as error:
        return OwnDrill(name=path.stem, title="", file=str(path), error=error.message)
    return OwnDrill(
        name=drill.name, title=drill.title, file=str(path), own_cluster=starts_cluster(drill)
    )
