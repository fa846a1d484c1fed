"""Files that are no snapshot are refused at once, with an explanation."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_file import SnapshotFile


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (os.mkfifo, "is not a regular file"),
        (Path.touch, "is empty"),
        (lambda path: path.write_text("hello"), "is not an etcd snapshot: "),
        (lambda _: None, "cannot read .*saved.db: "),
    ],
)
def test_digest_of_another_file_is_refused(
    make: Callable[[Path], object], reason: str, tmp_path: Path
) -> None:
    path = tmp_path / "saved.db"
    make(path)

    with pytest.raises(ConfigError, match=reason):
        SnapshotFile.at(path)
