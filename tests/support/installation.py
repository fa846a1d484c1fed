"""Installations that a test may replace or delete."""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

import conclave

PACKAGE = Path(conclave.__file__).parent
RELEASES = {
    "0.1.0": "7a16f95a",
    "0.2.0": "698192c0",
    "0.3.0": "a789f930",
    "0.4.0": "09935330",
    "0.5.0": "5a5a4768",
    "0.6.0": "30a49109",
    "0.7.0": "ae5a73be",
    "0.8.0": "84c4c3d6",
    "0.9.0": "e3163990",
    "0.10.0": "f0551039",
    "0.11.0": "45885ad7",
}
"""A commit with the code of each release."""
PREVIOUS = [*RELEASES][-1]


class Installation:
    """A virtual environment of links to a conclave, and to the other packages of this one."""

    def __init__(self, folder: Path, package: Path = PACKAGE) -> None:
        venv.create(folder, symlinks=True)
        self.folder = folder
        self.python = folder / "bin" / "python"
        self.site = folder / f"lib/python3.{sys.version_info.minor}/site-packages"
        for entry in Path(sysconfig.get_path("purelib")).iterdir():
            if entry.name != "conclave" and not entry.name.startswith("__editable__"):
                (self.site / entry.name).symlink_to(entry)
        self.install(package)

    def install(self, package: Path = PACKAGE) -> None:
        (self.site / "conclave").unlink(missing_ok=True)
        (self.site / "conclave").symlink_to(package)

    def delete(self) -> None:
        shutil.rmtree(self.folder)


def package_of(release: str, folder: Path) -> Path:
    """The package of a release. Skips the test in a checkout without its commit."""
    commit = RELEASES[release]
    command = ["git", "-C", Path(__file__).parents[2], "archive", commit, ":!tests", ":!docs"]
    try:
        archive = subprocess.run(command, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        pytest.skip(f"needs git and the commit {commit}")
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    return folder / "conclave"
