"""Runs a function of a test module on a small disk: a tmpfs in a private mount namespace."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from conclave.store.space import free_bytes

UNSHARE = ["unshare", "--user", "--map-root-user", "--mount"]
ROOT = Path(__file__).parents[2]
CHILD = """
import importlib, pathlib, subprocess, sys
module, name, disk = sys.argv[1:]
subprocess.check_call(["mount", "-t", "tmpfs", "-o", "size=256m", "none", disk])
getattr(importlib.import_module(module), name)(pathlib.Path(disk))
"""


def run_on_small_disk(function: Callable[[Path], None], disk: Path) -> None:
    """Call `function(disk)` in another process, with 256 MiB mounted on that directory."""
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        pytest.skip("needs user namespaces")
    module = ".".join(Path(function.__code__.co_filename).relative_to(ROOT).with_suffix("").parts)
    command = [*UNSHARE, sys.executable, "-c", CHILD, module, function.__name__, str(disk)]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60)
    assert ran.returncode == 0, ran.stderr


def leave_free(disk: Path, size_bytes: int) -> None:
    """Grow or shrink another program's file, so that the disk has this much space."""
    with open(disk / "other-files", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, free_bytes(disk) - size_bytes)
