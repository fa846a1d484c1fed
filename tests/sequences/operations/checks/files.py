"""Checks the stores and the user's files."""

import re
from collections.abc import Iterator
from pathlib import Path

from tests.sequences.operations.shell import WORK

Stores = dict[tuple[int, int], Path]
"""The database directories by device and inode. A store keeps both if it stays on its disk."""


def stores_in(data: Path) -> Stores:
    found = [*data.glob("n*/db"), *data.glob("removed/**/db")]
    stores = [path for path in found if path.is_dir() and any(path.iterdir())]
    return {(path.stat().st_dev, path.stat().st_ino): path for path in stores}


def deleted_stores(before: Stores, now: Stores) -> Iterator[str]:
    """A store that is set aside on another disk is a copy, under the name of its node."""
    copies = [(key[0], path) for key, path in now.items() if key not in before]
    for device, inode in before.keys() - now.keys():
        store = before[device, inode]
        aside = re.compile(rf"/removed/(.*/)?{store.parent.name}\b")
        if not any(other != device and aside.search(str(path)) for other, path in copies):
            yield f"the store {store} was deleted, and not set aside"


def public_stores(stores: Stores) -> Iterator[str]:
    for store in stores.values():
        for path in (store, *store.rglob("*")):
            try:
                mode = path.stat().st_mode & 0o777
            except FileNotFoundError:  # its node has just deleted it
                continue
            if mode & 0o077:
                yield f"a store is not private: {path} has mode {mode:o}"
                return


def user_files() -> dict[Path, bytes]:
    """The backup, and the notes that the user keeps in and beside the data directory."""
    places = ("backup.db", "volume/notes", "volume/data/notes", "disk/home/notes")
    return {WORK / each: (WORK / each).read_bytes() for each in places if (WORK / each).exists()}
