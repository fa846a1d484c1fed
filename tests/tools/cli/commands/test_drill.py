"""`conclave drill` where no cluster is needed: drills are listed, shown, begun and checked."""

from __future__ import annotations

import json
import os
import shlex
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml
from msgspec.structs import replace

from conclave.cluster.host.places import runtime_root
from conclave.cluster.host.reports import DRILLS
from conclave.tools.cli.drill_result import check_passed
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.drill.library import NAMES
from conclave.tools.drill.plan.chaos import KINDS
from conclave.tools.drill.report.archive import new_folder, standalone_reports
from conclave.tools.drill.report.document import Outcome
from conclave.tools.drill.view.directory import write_report
from tests.support.command import RunConclave, document_of, error_of
from tests.support.drill_report import leader_kill


def test_ls_names_every_drill_and_what_it_shows(run: RunConclave) -> None:
    lines = run("drill", "ls").stdout.splitlines()

    assert [line.split()[0] for line in lines] == list(NAMES)
    assert all(len(line.split()) > 5 for line in lines)


def test_new_drill_is_valid_and_kept(run: RunConclave, home: Path) -> None:
    Path("other.yaml").write_text("name: 'on'\nsteps: {pause: leader}\n")

    assert run("drill", "new", "mine.yaml", "--from", "other.yaml").exit_code == Exit.DONE
    shown = document_of(run("drill", "show", "mine.yaml", "--json"))

    assert shown["name"] == "mine"
    assert "pause" in shown["steps"][0]
    assert run("drill", "validate", "mine.yaml").exit_code == Exit.DONE
    assert run("drill", "new", "mine.yaml").exit_code == Exit.CONFLICT


@pytest.mark.parametrize(
    ("cluster", "said"),
    [
        ("{nodes: 0}", "0 is not in the range"),
        ('{nodes: 3, settings: {bogus: "1"}}', "--bogus"),
        ("{settings: {election-timeout: soon}}", "'soon' is not a duration"),
    ],
)
def test_validate_refuses_a_cluster_that_up_refuses(
    run: RunConclave, home: Path, cluster: str, said: str
) -> None:
    Path("bad.yaml").write_text(f"cluster: {cluster}\nsteps: heal\n")

    result = run("drill", "validate", "bad.yaml")

    assert result.exit_code == Exit.USAGE
    assert result.stderr.startswith("error: bad.yaml:1: cluster: ")
    assert said in result.stderr


def test_validate_says_where_it_is_wrong(run: RunConclave, home: Path) -> None:
    Path("bad.yaml").write_text("steps:\n  - kil: leader\n")

    result = run("drill", "validate", "bad.yaml", "--json")

    assert result.exit_code == Exit.USAGE
    assert error_of(result)["message"] == (
        "bad.yaml:2: steps[0]: unknown step 'kil', did you mean kill?"
    )


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["run", "leader-kil"], "did you mean leader-kill?"),
        (["run", "leader-kill", "--for", "3s"], "--for requires --endpoints"),
        (["run", "leader-kill", "--user", "a:b"], "--user requires --endpoints"),
        (
            ["run", "leader-kill", "--service", "a", "--endpoints", "b:1"],
            "cannot be used with --endpoints",
        ),
        (["chaos", "--faults", "fire"], ", ".join(KINDS)),
        (["report"], "no report found for any drill"),
    ],
)
def test_usage_error_names_the_fix(run: RunConclave, arguments: list[str], said: str) -> None:
    result = run("drill", *arguments)

    assert result.exit_code == Exit.USAGE
    assert said in result.stderr


def test_chaos_plan_follows_from_its_seed(run: RunConclave) -> None:
    asked = ("drill", "chaos", "--seed", "7", "--for", "20s", "--faults", "kill,pause", "--dry-run")
    first, second = run(*asked), run(*asked)
    steps = yaml.safe_load(first.stdout)["steps"]

    assert first.stdout == second.stdout
    assert any("kill" in step or "pause" in step for step in steps)


def test_report_is_found_by_its_drill(run: RunConclave, home: Path) -> None:
    report = leader_kill()
    folder = new_folder(standalone_reports(), report.name, datetime.now(UTC))
    write_report(report, folder)

    shown = run("drill", "report", report.name, "--junit", "junit.xml")
    replayed = run("drill", "replay", folder.name, "--dry-run")

    assert shown.exit_code == Exit.DONE, shown.stderr
    assert shown.stdout.startswith(report.name)
    assert Path("junit.xml").read_text().startswith("<testsuites")
    assert replayed.exit_code == Exit.DONE, replayed.stderr


RUNS = """
import pathlib
from conclave import drill
pathlib.Path("it-ran").touch()

@drill(title="t")
def mine(cluster, load): ...
"""


@pytest.mark.parametrize(
    "command",
    [
        ["validate", "x.py"],
        ["show", "x.py"],
        ["new", "y.yaml", "--from", "x.py"],
        ["run", "x.py", "--dry-run"],
        ["run", "x.py", "--dry-run", "--endpoints", "127.0.0.1:1"],
    ],
)
def test_drill_in_python_is_not_run_to_be_shown(
    run: RunConclave, home: Path, command: list[str]
) -> None:
    Path("x.py").write_text(RUNS)

    result = run("drill", *command)

    assert result.exit_code == Exit.DONE, result.stderr
    assert not Path("it-ran").exists()


def test_drill_is_shown_with_its_variables(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TOKEN", "tok-12345")
    Path("x.yaml").write_text(
        "title: with ${TOKEN}\nservices: {web: {run: 'web ${TOKEN}', env: {A: '${TOKEN}'}}}\n"
        "steps: [{exec: 'check --token ${TOKEN}'}, {kill: '${TOKEN}'}]\n"
    )
    (Path("bad.yaml")).write_text("steps: [{sleep: '${TOKEN}'}]\n")

    shown = run("drill", "show", "x.yaml")
    run("drill", "new", "copy.yaml", "--from", "x.yaml")
    wrong = [run("drill", "validate", name) for name in ("x.yaml", "bad.yaml")]

    assert shown.stdout.count("${TOKEN}") == 5
    assert run("drill", "show", "copy.yaml").stdout == shown.stdout.replace("name: x", "name: copy")
    assert "${TOKEN}" in wrong[0].stderr
    assert "'${TOKEN}' is not a duration" in wrong[1].stderr
    assert "tok-12345" not in shown.output + "".join(one.output for one in wrong)


def test_replay_uses_the_seed_of_its_report(run: RunConclave, home: Path) -> None:
    folder = new_folder(Path("theirs"), "leader-kill", datetime.now(UTC))
    write_report(replace(leader_kill(), plan="seed: 77\nsteps: [heal]"), folder)

    shown = run("drill", "replay", str(folder), "--dry-run")
    described = " ".join(run("drill", "replay", "--help").stdout.split())

    assert yaml.safe_load(shown.stdout)["seed"] == 77
    assert "[default: the report's seed]" in described


def test_replay_of_a_service_drill_needs_its_saved_run(run: RunConclave, home: Path) -> None:
    folder = new_folder(Path("theirs"), "service-kill", datetime.now(UTC))
    write_report(replace(leader_kill(), name="service-kill", title="Finds a client that …"), folder)

    refused = run("drill", "replay", str(folder), "--yes")

    assert refused.exit_code == Exit.USAGE
    assert "cannot read the checks of this run" in refused.stderr


def test_replay_of_a_restore_needs_consent(run: RunConclave, home: Path) -> None:
    folder = new_folder(standalone_reports(), "service-restore", datetime.now(UTC))
    report = replace(leader_kill(), name="service-restore", title="Finds a client that …")
    write_report(report, folder)

    refused = run("drill", "replay")

    assert (refused.exit_code, "add --allow-data-loss" in refused.stderr) == (Exit.USAGE, True)


def test_report_from_elsewhere_is_repeated_after_a_question(run: RunConclave, home: Path) -> None:
    plan = "steps: [{exec: 'make deploy'}]"
    folder = new_folder(Path("theirs"), "leader-kill", datetime.now(UTC))
    write_report(replace(leader_kill(), plan=plan), folder)

    refused = run("drill", "replay", str(folder))
    shown = run("drill", "replay", str(folder), "--dry-run")

    assert refused.exit_code == Exit.USAGE
    assert "the drill runs: make deploy" in refused.stderr
    assert "--yes is required to replay the drill" in refused.stderr
    assert "make deploy" in shown.stdout


def test_folder_of_drills_may_have_pipes_and_huge_files(run: RunConclave, home: Path) -> None:
    Path("drills").mkdir()
    os.mkfifo("drills/a.yaml")
    Path("drills/b.yaml").touch()
    os.truncate("drills/b.yaml", 1 << 40)
    Path("drills/c.yaml").symlink_to("/dev/zero")
    Path("drills/d.yaml").write_text("title: fine\nsteps: heal")

    *_, a, b, c, d = run("drill", "ls").stdout.splitlines()

    assert [a.endswith("it is a pipe, not a file"), "larger than" in b] == [True, True]
    assert [c.endswith("it is a device, not a file"), d.endswith("fine")] == [True, True]


def test_report_names_paths_and_commands_that_a_shell_takes(run: RunConclave, home: Path) -> None:
    folder = new_folder(Path("my reports"), "leader-kill", datetime.now(UTC))
    write_report(leader_kill(), folder)

    *_, last = run("drill", "report", str(folder)).stdout.splitlines()
    _, page, *command = shlex.split(last)

    assert Path(page) == folder / "report.html"
    assert run(*command[1:], "--dry-run").exit_code == Exit.DONE


def test_failed_drill_names_its_own_report(home: Path) -> None:
    with pytest.raises(Failure) as caught:
        check_passed([(Path("reports", "run"), replace(leader_kill(), exit_code=Exit.BUDGET))])
    assert caught.value.hint == "conclave drill report reports/run"


def test_report_that_cannot_be_written_names_the_file(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_report(leader_kill(), new_folder(standalone_reports(), "leader-kill", datetime.now(UTC)))
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", "nosuch/summary")

    for options, file in ((["--junit", "nosuch/x"], "nosuch/x"), (["--github"], "nosuch/summary")):
        result = run("drill", "report", *options)
        assert result.exit_code == Exit.FAILED
        assert f"error: cannot write {file}\n  cause: No such file or directory" in result.stderr


def test_report_is_found_wherever_its_cluster_has_its_data(run: RunConclave, home: Path) -> None:
    """Also for ephemeral clusters, and for those with `--data`."""
    data, runtime = home / "elsewhere", runtime_root() / "moved"
    folder = new_folder(data / DRILLS, "leader-kill", datetime.now(UTC))
    write_report(leader_kill(), folder)
    runtime.mkdir(parents=True)
    (runtime / "cluster.json").write_text(json.dumps({"directory": str(data)}))

    shown = run("drill", "report", folder.name)

    assert shown.exit_code == Exit.DONE, shown.stderr


@pytest.mark.parametrize(
    ("found", "code"),
    [
        ((Outcome.PASSED, Outcome.VOID), Exit.VOID),
        ((Outcome.BUDGET, Outcome.VOID), Exit.BUDGET),
        ((Outcome.ABORTED, Outcome.VIOLATED, Outcome.PASSED), Exit.VIOLATED),
    ],
)
def test_worst_of_several_runs_decides(found: tuple[Outcome, ...], code: Exit) -> None:
    with pytest.raises(Failure) as caught:
        check_passed([(Path(), replace(leader_kill(), exit_code=int(each))) for each in found])
    assert caught.value.code == code


def test_drill_on_kubernetes_names_the_missing_program_at_once(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(home))
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)

    refused = run("drill", "run", "--own", "kube-leader-kill")

    assert refused.exit_code == Exit.ABORTED
    assert "kube-apiserver not found" in refused.stderr


def test_run_on_a_stopped_cluster_suggests_a_temporary_one(run: RunConclave) -> None:
    result = run("drill", "run", "leader-kill", "-c", "gone")

    assert result.exit_code == Exit.NOT_RUNNING
    assert "conclave up -c gone" in result.stderr
    assert "add --own" in result.stderr
