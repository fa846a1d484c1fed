"""The changelog and the package name the same version."""

import re
from configparser import ConfigParser
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_changelog_begins_with_the_version_of_the_package() -> None:
    setup = ConfigParser(interpolation=None)
    setup.read(ROOT / "setup.cfg")

    versions = re.findall(r"(?m)^## (.+)$", (ROOT / "CHANGELOG.md").read_text())

    assert versions[0] == setup["metadata"]["version"]
