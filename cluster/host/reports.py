"""Keeps drill reports when the data of their cluster is deleted.

    DATA/drills/20260131-092107-leader-kill/report.json

Reports in the default data directory stay where they are. Reports of a cluster with `--data` or
`--ephemeral` move to the default directory of its name.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.host.ownership import make_folder
from conclave.cluster.host.places import data_root, read_json
from conclave.cluster.model.names import NAME

DRILLS: Final = "drills"
REPORT: Final = "report.json"
REPORT_BYTES_MAX: Final = 256 << 20
RUN: Final = re.compile(r"\d{8}-\d{6}-.+", re.DOTALL)
"""The name of a run's folder."""
LOCK: Final = "lock"
"""Held by the drill that runs on the cluster."""


def is_archive(folder: Path) -> bool:
    """Whether reports in this folder stay when the cluster's data is deleted."""
    return folder.name == DRILLS and folder.parent.parent == data_root()


def keep_reports(directory: Path) -> None:
    """Prepare a data directory for deletion: keep runs with a report, delete the others.

    With `--data` in a project, the folder may also be the user's own `drills`. Its files stay.

    Raises:
        OSError: a run cannot be moved or deleted.
    """
    import shutil  # only a deletion needs it

    drills = directory / DRILLS
    if not drills.is_dir():
        return
    archive = drills if is_archive(drills) else data_root() / _name_of(directory) / DRILLS
    with suppress(OSError):  # a folder of the user has this name
        (drills / LOCK).unlink(missing_ok=True)
    for path in sorted(path for path in drills.iterdir() if RUN.fullmatch(path.name)):
        if path.is_symlink() or not path.is_dir():
            continue
        if not (path / REPORT).is_file():
            shutil.rmtree(path)
        elif archive != drills:
            make_folder(archive)
            shutil.move(path, _unused_path(archive / path.name))
    if not any(drills.iterdir()):
        drills.rmdir()


def _name_of(directory: Path) -> str:
    """The name of the cluster that has its data in a directory."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        name = str(read_json(directory / "cluster.json")["config"]["name"])
        if NAME.fullmatch(name):
            return name
    return directory.name


def _unused_path(path: Path) -> Path:
    """The path, or the path with the first unused number."""
    number, free = 1, path
    while free.exists():
        number += 1
        free = path.with_name(f"{path.name}-{number}")
    return free
