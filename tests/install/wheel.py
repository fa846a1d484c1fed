"""Builds the wheel, and reads what it says of itself."""

from __future__ import annotations

import shutil
import sys
import zipfile
from dataclasses import dataclass
from email.message import Message
from email.parser import Parser
from pathlib import Path

from packaging.requirements import Requirement

from tests.install.environment import Failed, run

ROOT = Path(__file__).resolve().parents[2]
BUILD_S = 300.0
PYTHON = "Programming Language :: Python :: "


@dataclass(frozen=True)
class Wheel:
    """A wheel and its metadata."""

    path: Path
    metadata: Message

    def pythons(self) -> list[str]:
        """The versions that the classifiers name, oldest first."""
        named = [line.removeprefix(PYTHON) for line in self.metadata.get_all("Classifier", [])]
        minors = [int(name.removeprefix("3.")) for name in named if name.startswith("3.")]
        return [f"3.{minor}" for minor in sorted(minors)]

    def lowest_versions(self) -> list[str]:
        """Constraints for pip: each required distribution in the lowest version allowed."""
        return lowest_versions(self.metadata.get_all("Requires-Dist", []))


def lowest_versions(requirements: list[str]) -> list[str]:
    """`name>=1; marker` as `name==1; marker`, without extras.

    Raises:
        ValueError: a requirement has no lower bound, so that any version would do.
    """
    constraints = []
    for requirement in map(Requirement, requirements):
        marker = f"; {requirement.marker}" if requirement.marker else ""
        if "extra ==" in marker:
            continue
        bounds = [each.version for each in requirement.specifier if each.operator == ">="]
        if len(bounds) != 1:
            raise ValueError(f"{requirement} has no lower bound")
        constraints.append(f"{requirement.name}=={bounds[0]}{marker}")
    return constraints


def build_wheel(directory: Path) -> Wheel:
    """Build a source distribution from a copy of the checkout, and the wheel from that.

    Raises:
        Failed: with what the build printed, or the wheel installs more than one package.
    """
    source = directory / "source"
    unwanted = shutil.ignore_patterns(".*", "__pycache__", "build", "dist", "*.egg-info")
    shutil.copytree(ROOT, source, symlinks=True, ignore=unwanted)
    run(
        [sys.executable, "-m", "build", "--installer=uv", "--outdir", directory, source],
        timeout_s=BUILD_S,
    )
    (path,) = directory.glob("*.whl")
    with zipfile.ZipFile(path) as archive:
        installed = {name.partition("/")[0] for name in archive.namelist()}
        others = {name for name in installed if not name.endswith(".dist-info")}
        if others != {"conclave"}:
            raise Failed(f"the wheel installs {', '.join(sorted(others))}")
        (name,) = (each for each in archive.namelist() if each.endswith(".dist-info/METADATA"))
        return Wheel(path, Parser().parsestr(archive.read(name).decode()))
