"""Imports after the installed files have changed. Each test has its own Python, for the hook."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import bcrypt
import pytest

from tests.support.installation import PACKAGE, Installation

PRELUDE = """
import os, resource, shutil, sys
from pathlib import Path
from conclave.cluster.host import kept_code
from conclave.syscalls import memfd_create
def keep(*packages): kept_code.KEPT.keep(packages, memfd_create)
"""


def run(folder: Path, *lines: str, python: str | Path = sys.executable) -> str:
    command = [python, "-c", PRELUDE + "\n".join(lines)]
    ran = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    return (ran.stdout + ran.stderr).strip()


@pytest.fixture
def site(tmp_path: Path) -> Path:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/late.py").write_text("print('old')")
    return tmp_path


@pytest.mark.parametrize(
    "change",
    [
        "Path('shop/late.py').write_text('print(2)')",
        "Path('shop/late.py').write_text('half of a (')",
        "os.mkdir('shop/late'); Path('shop/late/__init__.py').touch()",
        "shutil.rmtree('shop')",
    ],
)
def test_late_import_gets_the_old_module(site: Path, change: str) -> None:
    assert run(site, "keep('shop', 'not.installed')", change, "import shop.late") == "old"


def test_copy_needs_no_disk(site: Path) -> None:
    no_disk = "kept_code.DISK = 'missing'"

    assert run(site, no_disk, "keep('shop')", "shutil.rmtree('shop')", "import shop.late") == "old"


def test_imports_work_if_the_system_refuses_the_copy(site: Path) -> None:
    limit = "resource.setrlimit(resource.RLIMIT_FSIZE, (1, 1))"

    assert run(site, limit, "keep('shop')", "import shop.late") == "old"


def test_overwritten_library_asks_for_a_restart(site: Path) -> None:
    shutil.copytree(Path(bcrypt.__file__).parent, site / "bcrypt")
    overwrite = "next(Path('bcrypt').glob('*.so')).write_text('new')"

    assert run(site, "keep('bcrypt')", overwrite, "import bcrypt").endswith("needs a restart")


@pytest.mark.slow
def test_all_imports_of_a_cluster_work_without_the_installation(tmp_path: Path) -> None:
    """If a package is missing here, add it to `PACKAGES`."""
    modules = {
        module
        for folder in ("cluster", "node", "store", "transport")
        for file in (PACKAGE / folder).rglob("*.py")
        for found in re.findall(
            r"(?m)^ *(?:from ([\w.]+) import |import ([\w.]+)(?:$|  #| as ))", file.read_text()
        )
        for module in found
    } - {"", "_typeshed", "plyvel", "plyvel_next"}  # `store.leveldb` chooses a plyvel

    printed = run(
        tmp_path,
        "keep(*kept_code.PACKAGES)",
        "shutil.rmtree('venv')",
        *(f"import {module}" for module in sorted(modules)),
        python=Installation(tmp_path / "venv").python,
    )

    assert printed == ""
