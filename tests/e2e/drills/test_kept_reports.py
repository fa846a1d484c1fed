"""Reports of drills are kept when the data of their cluster is deleted."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from conclave.tools.drill.report.archive import new_folder
from conclave.tools.drill.view.directory import write_report
from tests.support.conclave_process import ConclaveHome
from tests.support.drill_report import leader_kill
from tests.support.home import at_home
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    with at_home(tmp_path) as home:
        yield home
        home("down", "--all", "--wipe", "--yes")


@pytest.mark.first_in_ci
@pytest.mark.parametrize("options", [(), ("--data", "here"), ("--ephemeral",)])
@pytest.mark.parametrize("deed", [("down", "--wipe", "--yes"), ("rm", "--force", "--yes")])
def test_reports_survive_the_data(
    home: ConclaveHome, options: tuple[str, ...], deed: tuple[str, ...]
) -> None:
    up = ("up", "1", "-c", "lab", "--ports", str(free_block(1)), *options)
    home.done(*up)
    data = Path(home.document("status")["directory"])
    folder = new_folder(data / "drills", "leader-kill", datetime.now(UTC))
    write_report(leader_kill(), folder)
    data.joinpath("drills", "20260101-000000-killed").mkdir()
    own = data / "drills" / "mine.yaml"  # with --data in a project, ./drills is this folder
    own.write_text("steps: heal")

    home.done(*deed, "-c", "lab")

    assert home.document("ls")["clusters"] == []
    assert not data.joinpath("n1").exists()
    assert own.exists()
    (kept,) = home.document("drill", "reports")["reports"]
    assert (kept["run"], kept["cluster"]) == (folder.name, "lab")
    assert home.done("drill", "report", folder.name).startswith("leader-kill")
    home.done(*up)
    assert len(home.document("drill", "reports")["reports"]) == 1
