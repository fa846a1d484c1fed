"""What `conclave mirror` prints."""

from __future__ import annotations

from queue import Queue

import pytest

from conclave.tools.cli.commands.mirror import progress_printer
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.mirror.follower import Progress
from conclave.tools.terminal.progress_bar import ProgressBar
from tests.support.command import RunConclave
from tests.support.conclave_process import DEADLINE_S
from tests.support.management_server import ManagementServer


@pytest.mark.parametrize("ends", [("default", "nosuch"), ("nosuch", "default")])
def test_mirror_names_the_end_that_does_not_run(
    run: RunConclave, server: ManagementServer, ends: tuple[str, str]
) -> None:
    result = run("mirror", *ends)

    assert result.exit_code == Exit.NOT_RUNNING
    assert "no cluster named 'nosuch' is known" in result.stderr
    assert "conclave up -c nosuch" in result.stderr


def test_mirror_prints_the_last_of_many_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    lines: Queue[str] = Queue()
    monkeypatch.setattr(Session, "line", lambda _, text: lines.put(text))
    progress = Progress("follow", 7)
    show = progress_printer(Session(), ProgressBar("reading", shown=False))

    for progress.revision in (7, 8, 9):
        show(progress)

    printed = [lines.get(timeout=DEADLINE_S) for _ in range(2)]
    assert [line.split(",")[0] for line in printed] == [
        "synced to revision 7",
        "synced to revision 9",
    ]
