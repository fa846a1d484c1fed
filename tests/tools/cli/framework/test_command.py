"""What all commands share: help, common options, usage errors, the choice of a cluster."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import click
import pytest

from conclave.tools.cli.catalogue import SECTIONS
from conclave.tools.cli.framework.command import Command, CommandGroup
from conclave.tools.cli.framework.completion import SELECTORS
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.program import conclave
from conclave.tools.settings.cluster_options.config import OPTION_SECTIONS
from tests.support.command import RunConclave, document_of, error_of
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document

COMMANDS = [verb for verbs in SECTIONS.values() for verb in verbs]


@pytest.mark.parametrize("verb", COMMANDS)
def test_command_has_help(run: RunConclave, verb: str) -> None:
    result = run(verb, "--help")

    assert result.exit_code == Exit.DONE, result.stderr
    assert result.stdout.startswith(f"Usage: conclave {verb}")


@pytest.mark.parametrize("verb", COMMANDS)
def test_command_explains_its_options_and_takes_the_common_ones(verb: str) -> None:
    command = conclave.get_command(conclave.make_context("conclave", []), verb)

    assert command is not None
    for each in command.commands.values() if isinstance(command, CommandGroup) else [command]:
        assert {"--cluster", "--json", "--color", "--verbose", "--quiet"} <= {
            option for parameter in each.params for option in parameter.opts
        }
        options = [option for option in each.params if isinstance(option, click.Option)]
        assert [option.name for option in options if not option.help] == []


def sections_of(text: str) -> dict[str, list[str]]:
    """The headings of a help text, each with its commands or long options."""
    blocks = re.findall(r"^(\w.*):\n((?:  .*\n?)+)", text, re.MULTILINE)
    return {
        title: re.findall(r"^  (?:-\w, )?(?:--)?(\w[\w-]*)", rows, re.MULTILINE)
        for title, rows in blocks
    }


@pytest.mark.parametrize(
    ("verb", "first"),
    [
        (
            "up",
            {
                "Options": "nodes attach data ephemeral timeout retain ports from-snapshot"
                " at rev history identity keep-revisions skip-hash-check rolling"
            },
        ),
        (
            "run",
            {
                "Options": "nodes data ephemeral timeout ports from-snapshot at rev history"
                " identity keep-revisions skip-hash-check trace show-values kube install deployment"
                " file unmounted image",
                "Drill": "drill service probe budget allow-compaction junit",
            },
        ),
    ],
)
def test_help_groups_cluster_options_with_the_usual_ones_first(
    run: RunConclave, verb: str, first: dict[str, str]
) -> None:
    sections = sections_of(run(verb, "--help").stdout)

    assert list(sections.items()) == [
        *((title, names.split()) for title, names in first.items()),
        *((title, list(names)) for title, names in OPTION_SECTIONS.items()),
        ("Global options", ["cluster", "json", "color", "verbose", "quiet", "help"]),
    ]


def test_help_begins_with_what_conclave_is_and_how_to_start(run: RunConclave) -> None:
    first, start, usage, *_ = run("--help").stdout.split("\n\n")

    assert first == "A local etcd-compatible cluster for fault injection and resilience testing."
    assert start.startswith("Get started:\n  conclave up 5 ")
    assert "heartbeat" in start
    assert "socket" in start
    assert usage.startswith("Usage: conclave")


def test_help_shows_only_commands_that_exist(run: RunConclave) -> None:
    shown = re.findall(r"^  conclave (.+?)  ", run("--help").stdout, re.MULTILINE)

    assert len(shown) > 5
    assert [line for line in shown if run(*line.split(), "--help").exit_code != Exit.DONE] == []


def test_help_leads_to_service_drills_and_rolling_restarts(run: RunConclave) -> None:
    start = run("--help").stdout.split("\n\n")[1]

    assert "conclave drill service NAME" in start
    assert "conclave restart all --rolling" in start
    assert len(start.splitlines()) <= 10


def test_help_tells_the_four_checks_apart(run: RunConclave) -> None:
    section = run("--help").stdout.partition("If something seems wrong:\n")[2].split("\n\n")[0]

    questions = dict(re.findall(r"^ +(\w+) +(.+\?)", section, re.MULTILINE))

    assert list(questions) == ["health", "diagnose", "check", "doctor"]
    assert len(set(questions.values())) == 4


def test_help_shows_only_selectors_that_exist(run: RunConclave) -> None:
    listed = " ".join(run("--help").stdout.split()).partition("or a selector: ")[2].split(".")[0]

    assert set(re.split(", | or ", listed)) <= SELECTORS.keys()


def test_help_fits_into_80_columns(run: RunConclave) -> None:
    assert max(map(len, run("--help").stdout.splitlines())) <= 80


def test_help_lists_flags_that_share_a_parameter(run: RunConclave) -> None:
    assert {"disk-full", "disk-error"} <= set(sections_of(run("slow", "--help").stdout)["Options"])


def test_help_of_a_group_lists_its_sections_after_the_other_commands() -> None:
    commands = [Command(name) for name in ("exec", "up", "probe", "down")]
    group = CommandGroup("kube", commands=commands, sections={"For drills": ("probe", "exec")})

    assert list(sections_of(group.get_help(click.Context(group))).items()) == [
        ("Options", ["help"]),
        ("Commands", ["down", "up"]),
        ("For drills", ["probe", "exec"]),
    ]


def test_conclave_without_a_command_lists_every_command(run: RunConclave) -> None:
    result = run()

    assert result.exit_code == Exit.DONE
    assert {line.split()[0] for line in result.stdout.splitlines() if line.strip()} >= set(COMMANDS)


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["stauts"], "did you mean status"),
        (["up", "--nodse", "3"], "--nodse"),
        (["up", "--timeout", "30"], "'30' has no unit: use 30s for seconds or 30ms"),
        (["up", "3", "-n", "5"], "conflicting node counts: 3 and -n 5"),
        (["up", "--ports", "80"], "'80' must be 'auto' or a port from 1024 to 65535"),
        (["up", "0"], "0 is not in the range"),
        (["kill"], "missing argument 'NODE...'"),
        (["pause", "n1", "--for", "soon"], "'soon' is not a duration"),
        (["wait", "ready", "--for", "2"], "use 2s for seconds or 2ms"),
        (["status", "-c", "../x"], "'../x' is not a valid cluster name"),
        (["kill", "n1", "--signal", "SIGNOPE"], "unknown signal 'SIGNOPE'"),
        (["logs", "--grep", "("], "--grep"),
        (
            ["bench", "--total", "0", "--endpoints", "127.0.0.1:1"],
            "count or a duration is required",
        ),
        (["link", "all", "--loss", "500%"], "the maximum is 100%"),
        (["link", "all", "--loss", "5"], "use a value such as 5%"),
        (["link", "all", "--rate", "1MB"], "use a value such as 64KiB/s"),
        (["link", "all", "--delay", "20"], "use 20s for seconds or 20ms"),
        (["link", "all", "--profile", "mars"], "is not one of 'lan', 'wan'"),
        (["partition", "n1//n2"], "a group is empty"),
        (["partition", "n1:n2"], "conclave link n1:n2 --block"),
        (["partition"], "missing argument"),
        (["slow", "n1", "--clock-rate", "50"], "0.1<=x<=10"),
        (["failpoint", "n1"], "expected POINT=panic"),
        (["failpoint", "n1", "a=dance"], "expected POINT=panic"),
        (["heal", "--fault", "n1"], "not a valid integer"),
    ],
)
def test_usage_error_exits_2_with_the_fix(
    run: RunConclave, arguments: list[str], said: str
) -> None:
    result = run(*arguments)

    assert result.exit_code == Exit.USAGE
    assert result.stdout == ""
    assert result.stderr.startswith("error: ")
    assert said in result.stderr
    assert "  try: " in result.stderr


def test_usage_error_of_env_leads_nowhere(run: RunConclave) -> None:
    result = run("env", "--shell", "tcl")

    assert result.exit_code == Exit.USAGE
    assert "'tcl' is not one of" in result.stderr
    assert result.stdout.splitlines()[-1] == "false"


def test_usage_error_is_one_json_object_with_json(run: RunConclave) -> None:
    result = run("up", "--timeout", "30", "--json")

    assert result.exit_code == Exit.USAGE
    assert result.stdout == ""
    assert error_of(result) == {
        "schema": "conclave/error.v1",
        "exit": 2,
        "code": "usage",
        "socket_code": None,
        "message": ("invalid value for '--timeout': '30' has no unit: use 30s for seconds or 30ms"),
        "cause": "usage: conclave up [OPTIONS] [N]",
        "hint": "conclave up --help",
        "data": {},
    }


@pytest.mark.parametrize("arguments", [["--json", "status"], ["status", "--json"]])
def test_common_option_may_stand_on_either_side(run: RunConclave, arguments: list[str]) -> None:
    result = run(*arguments)

    assert result.exit_code == Exit.NOT_RUNNING
    assert error_of(result)["code"] == "not_running"


@pytest.mark.parametrize(
    ("running", "chosen"), [(["a"], "a"), (["a", "default"], "default"), (["a", "b"], None)]
)
def test_cluster_without_a_name(
    run: RunConclave, home: Path, running: list[str], chosen: str | None
) -> None:
    with ExitStack() as stack:
        for name in running:
            status = status_document(cluster=name)
            stack.enter_context(ManagementServer(home / name, status, name=name))
        result = run("status", "--json")

    if chosen is None:
        assert result.exit_code == Exit.USAGE
        assert error_of(result)["data"] == {"candidates": running}
    else:
        assert document_of(result)["cluster"] == chosen


def test_closed_pipe_ends_quietly(home: Path) -> None:
    events = [{"seq": n, "ts": "2026-01-01T00:00:00Z", "type": "x"} for n in range(5_000)]
    with ManagementServer(home / "default", status_document(), stream=events):
        command = f"{sys.executable} -m conclave.tools.cli events -f | head -n 1"
        done = subprocess.run(
            ["bash", "-c", f"{command}; echo ${{PIPESTATUS[0]}}"],
            capture_output=True,
            text=True,
            env=os.environ | {"PYTHONPATH": os.getcwd()},
            cwd=Path(__file__).parents[4],
        )

    assert done.stdout.splitlines()[-1] == str(int(Exit.PIPE_CLOSED)), done.stderr
    assert done.stderr == ""


@pytest.mark.parametrize("arguments", [["ls"], ["--help"], ["--version"], ["up", "--help"]])
def test_full_disk_behind_the_output_is_named(home: Path, arguments: list[str]) -> None:
    with open("/dev/full", "w") as full:
        done = subprocess.run(
            [sys.executable, "-P", "-m", "conclave.tools.cli", *arguments],
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            env=os.environ,
        )

    assert done.returncode == Exit.FAILED
    assert done.stderr.startswith("error: cannot write the output: No space left on device\n")
    assert "Exception ignored" not in done.stderr


@pytest.mark.parametrize("group", ["kv", "snapshot", "drill", "service"])
def test_group_without_a_command_says_that_one_is_missing(run: RunConclave, group: str) -> None:
    result = run(group)

    assert result.exit_code == Exit.USAGE
    assert result.stderr.startswith("error: missing command\n")
    assert f"try: conclave {group} --help" in result.stderr


def test_dash_is_the_name_of_a_file_where_no_stream_is_offered(
    run: RunConclave, home: Path
) -> None:
    result = run("drill", "new", "-")

    assert result.exit_code == Exit.DONE, result.stderr
    assert "steps" in (home / "-").read_text()


def test_short_help_option_works_after_a_context_without_settings() -> None:
    """Suggestions for a mistyped command list the options in such a context."""
    command = Command("any")
    command.get_params(click.Context(command))

    assert command.get_help_option(click.Context(command, **command.context_settings)).opts == [
        "-h",
        "--help",
    ]
