"""Whether a Python has all names of `os`, `fcntl` and the like that the product uses.

They depend on the libc that Python was built against. A tour reaches only some of them.
"""

from __future__ import annotations

import importlib
import re
from pathlib import Path

from tests.install.environment import Failed, run

USE = re.compile(
    r"(?<![\w.`])(errno|fcntl|mmap|os|resource|select|signal|socket|termios|time)\.(\w+)"
)
PROBE = """
import importlib, sys
for used in sys.argv[1:]:
    module, name = used.split(".")
    if not hasattr(importlib.import_module(module), name):
        print(used)
"""


def check(python: Path, package: Path) -> None:
    """Look for the names that the modules below `package` use, and that this Python has.

    Raises:
        Failed: `python` lacks some.
    """
    found = {use for file in package.rglob("*.py") for use in USE.findall(file.read_text())}
    used = [
        f"{module}.{name}"
        for module, name in sorted(found)
        if hasattr(importlib.import_module(module), name)  # others belong to variables
    ]
    if lacking := run([python, "-I", "-c", PROBE, *used], timeout_s=60).split():
        raise Failed(f"this Python lacks {', '.join(lacking)}; add them to conclave/syscalls.py")
