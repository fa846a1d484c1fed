"""The snapshots that a repair keeps on this machine."""

import os
import time
from pathlib import Path

from conclave.cluster.backups.schedule.before_compaction import (
    Saved,
    leading_to,
    prune,
    save,
    saved_in,
)
from conclave.cluster.backups.schedule.retention import HISTORY_S
from conclave.cluster.backups.snapshots.newest import Newest
from tests.support.snapshots import snapshot_bytes


def test_name_has_the_revisions_of_the_snapshot(tmp_path):
    saved = save(Newest("n1", "", [snapshot_bytes([b"v"] * 3)]), tmp_path, "")

    assert saved_in(tmp_path) == [Saved(Path(saved["path"]), range(1, saved["revision"] + 1))]


def test_only_old_files_expire_and_the_newest_two_never(tmp_path):
    paths = [tmp_path / f"before-compaction-2027010{day}T000000Z.db" for day in range(1, 6)]
    for path in (*paths, tmp_path / "mine.db"):
        path.touch()
        if path != paths[2]:
            os.utime(path, (0, time.time() - HISTORY_S - 60))

    prune(tmp_path)

    assert sorted(tmp_path.iterdir()) == [*paths[2:], tmp_path / "mine.db"]


def test_file_from_before_a_restore_does_not_lead_to_the_present():
    abandoned, first, second = (
        Saved(Path(), revisions) for revisions in (range(1, 101), range(1, 81), range(80, 121))
    )

    def found(compacted):
        return list(leading_to([abandoned, first, second], lambda each: each < compacted))

    assert (found(120), found(130)) == ([second, first], [])
