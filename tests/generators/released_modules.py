"""Adds the modules of the present version to `tests/released_modules.txt`."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from configparser import ConfigParser
from itertools import groupby
from pathlib import Path
from textwrap import fill

ROOT = Path(__file__).parents[2]
FILE = ROOT / "tests" / "released_modules.txt"


def released_names() -> Iterator[str]:
    """Yield the full name of each module in the file."""
    prefix = ""
    for line in FILE.read_text().splitlines():
        for word in line.partition("#")[0].split():
            if word.endswith(":"):
                prefix = "" if word == ":" else word.replace(":", ".")
            else:
                yield prefix + word


def present_names() -> Iterator[str]:
    """Yield the full name of each module and package in the checkout."""
    for directory, _, files in os.walk(ROOT / "conclave", followlinks=True):
        package = ".".join(Path(directory).relative_to(ROOT).parts)
        for file in files:
            if file.endswith(".py"):
                yield f"{package}.{file.removesuffix('.py')}".removesuffix(".__init__")


def section(version: str, names: Iterable[str]) -> str:
    """Return the lines of a release."""
    lines = ["", f"# {version}"]
    parts = sorted(name.rpartition(".") for name in names)
    for package, modules in groupby(parts, key=lambda part: part[0]):
        line = f"{package}: {' '.join(name for _, _, name in modules)}"
        lines.append(fill(line, 100, subsequent_indent="    "))
    return "\n".join(lines) + "\n"


def main() -> None:
    setup = ConfigParser()
    setup.read(ROOT / "setup.cfg")
    if new := set(present_names()) - set(released_names()):
        with FILE.open("a") as file:
            file.write(section(setup["metadata"]["version"], new))


if __name__ == "__main__":
    main()
