"""Whether an installation is still the one that was loaded."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.cluster.host.installation import Installation


@pytest.fixture
def package(tmp_path: Path) -> Path:
    package = tmp_path / "package.py"
    package.write_text("VERSION = 1")
    return package


def test_unchanged_installation_is_no_cause(package: Path) -> None:
    assert Installation([str(package), None]).change() == ""


def test_deleted_installation_is_named(package: Path) -> None:
    installation = Installation([str(package)], "/venv")

    package.unlink()

    assert "in /venv was deleted" in installation.change()


def test_replaced_installation_is_named(package: Path) -> None:
    installation = Installation([str(package)], "/venv")

    package.write_text("VERSION = 1.1")

    assert "in /venv was replaced" in installation.change()
