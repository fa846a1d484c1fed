"""A newcomer types the guide to real clusters, against three members on machines of their own."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml
from markdown_it import MarkdownIt

from conclave.tools.drill.target.file import read_target
from tests.support.guide import ROOT, newcomer_in
from tests.support.patient_drill import patient
from tests.support.staging import Staging, missing_rights
from tests.support.target_drill import STEADY, WORKLOAD, unharmed

PAGE = (ROOT / "docs" / "guide" / "real-clusters.md").read_text()
COMPARISON = "conclave drill compare REPORT-AT-HOME REPORT-OF-STAGING"


def blocks(language: str) -> list[str]:
    return [token.content for token in MarkdownIt().parse(PAGE) if token.info == language]


def test_target_files_of_the_page_can_be_read() -> None:
    found = [read_target(text, "staging.yaml", {}) for text in blocks("yaml")]

    assert [list(target.members) for target in found] == [["a", "b", "c"], ["cp1"]]


@pytest.mark.e2e
@pytest.mark.skipif(bool(missing_rights()), reason=missing_rights() or "-")
def test_commands_of_the_page_work_on_real_members(tmp_path: Path) -> None:
    """`leader-kill` runs one round, with a light load."""
    home = tmp_path / "home"
    home.mkdir()
    drill = yaml.safe_load((ROOT / "tools" / "drill" / "library" / "leader-kill.yaml").read_text())
    short = patient(drill) | {"repeat": 1, "workload": WORKLOAD, "steady": STEADY}
    (home / "leader-kill.json").write_text(json.dumps(short))
    before, after = PAGE.replace("run leader-kill", "run leader-kill.json").split(COMPARISON)
    shown = read_target(blocks("yaml")[0], "staging.yaml", {}).members["c"]
    with (
        Staging(tmp_path / "etcd") as staging,
        unharmed(staging, tmp_path),
        newcomer_in(
            home, CONCLAVE_DRILL_RUN_YES="1", CONCLAVE_DRILL_RUN_ALLOW_DATA_LOSS="1"
        ) as newcomer,
    ):
        staging.plug_in(int(newcomer.type("echo $$")[1][0]))
        own = {
            action: getattr(shown, action).replace("/run/etcd-c.pid", f"{staging.folder}/c/pid")
            for action in ("check", "kill")
        }
        staging.target(dict.fromkeys("c", own)).rename(home / "staging.yaml")
        light = f"@drill(workload={WORKLOAD}, steady={STEADY}, "
        (home / "defrag.py").write_text(blocks("python")[0].replace("@drill(", light))

        trouble = newcomer.try_page(f"{before}```")
        reports = json.loads("\n".join(newcomer.type("conclave drill reports --json")[1]))
        folders = " ".join(report["folder"] for report in reports["reports"])
        compare = f"conclave drill compare {folders}; test $? = 12"  # one round is too few
        rest = f"conclave drill run defrag.py --target staging.yaml\n{compare}"
        trouble += newcomer.try_page(f"```sh\n{rest}{after}")

    assert not trouble, "\n".join(trouble)
