"""Damages the database of an etcd member in ways that the member does not notice.

database.py alter FILE OLD NEW    replaces bytes in place, also under a running member
database.py revert FILE EARLIER   puts an earlier copy in its place, without a replay of the log
"""

import mmap
import re
import sys
from pathlib import Path

APPLIED = re.compile(rb"(?<=consistent_index)\0{4}.{4}", re.DOTALL)
"""The index of the last applied entry. Free pages hold earlier values."""


def alter(path: str, old: str, new: str) -> None:
    with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as content:
        for found in re.finditer(re.escape(old.encode()), content[:]):
            content[found.start() : found.end()] = new.encode()


def revert(path: str, earlier: str) -> None:
    applied = max(APPLIED.findall(Path(path).read_bytes()))
    Path(path).write_bytes(APPLIED.sub(lambda _: applied, Path(earlier).read_bytes()))


if __name__ == "__main__":
    {"alter": alter, "revert": revert}[sys.argv[1]](*sys.argv[2:])
