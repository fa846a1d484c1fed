"""A saved state that is replaced exists at every moment: the earlier one or the new one."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from conclave.cluster.stores.saved_states import put_back, put_in_place

CALLS = ("os.mkdir", "os.rename", "os.rmdir", "os.remove")
"""Audit events of the calls that change a folder."""
DIED = 9


def die_at(number: int, saved: Path) -> bool:
    """Replace a state in a process that dies right before its call of this number; False = the
    process has ended before."""
    child = os.fork()
    if not child:
        seen = 0

        def count(event: str, _: object) -> None:
            nonlocal seen
            seen += event in CALLS
            if seen > number:
                os._exit(DIED)

        sys.addaudithook(count)
        try:
            put_in_place(saved / ".next", saved / "name", saved / ".replaced")
            os._exit(0)
        finally:
            os._exit(1)  # after an exception, the child must not go on as a second pytest
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert code in (0, DIED)
    return code == DIED


def test_kill_between_any_two_steps_leaves_a_whole_state(tmp_path: Path) -> None:
    found, died = [], True
    while died:
        assert len(found) < 100, "the replacement never completes"
        saved = tmp_path / str(len(found))
        for name, content in (("name", "earlier"), (".next", "new")):
            (saved / name).mkdir(parents=True)
            (saved / name / "saved.json").write_text(content)

        died = die_at(len(found), saved)
        put_back(saved / ".replaced")

        found.append((saved / "name" / "saved.json").read_text())
        assert not (saved / ".replaced").exists()
    assert found == sorted(found)
    assert set(found) == {"earlier", "new"}


def test_state_stays_if_the_new_one_cannot_be_moved(tmp_path: Path) -> None:
    (tmp_path / "name").mkdir()

    with pytest.raises(FileNotFoundError):
        put_in_place(tmp_path / "missing", tmp_path / "name", tmp_path / ".replaced")

    assert [path.name for path in tmp_path.iterdir()] == ["name"]
