"""Settings files and CONCLAVE_* variables: names, precedence and mistakes."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.settings import read_toml
from tests.support.command import RunConclave, error_of
from tests.support.management_server import ManagementServer
from tests.support.saved_text import SAVED

TEXT = 'cluster = "demo"\n\n[up]\nnodes = 5\nhost = "127.0.0.1"\n'
MISTAKES = [
    ("cluster = ", "is not valid TOML"),
    ('clutser = "x"', "unknown key 'clutser' in the settings files"),
    ('cluster = "No Name"', "'No Name' is not a valid cluster name"),
    ('color = "mauve"', "'mauve' is not one of"),
    ("quiet = [1, 2]", "'quiet' in the settings files must be a single value"),
    ("status = 5", "'status' is a command: its settings must be a table"),
    ("[status]\nwathc = 1", "unknown key 'wathc' in table [status]"),
    ("[status]\nwatch = [1, 2]", "'watch' in table [status] must be a single value"),
    ('[status]\nwatch = "soon"', "'soon' is not a duration"),
]
MALLORY = 4242


def write_settings(path: Path, text: str) -> None:
    """Put a settings file in place."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_settings_by_precedence(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def chosen(*arguments: str) -> str:
        return run("status", *arguments).stderr.split("'")[1]

    assert chosen() == "default"
    write_settings(home / "config" / "conclave" / "config.toml", 'cluster = "from-home"')
    assert chosen() == "from-home"
    write_settings(home / "conclave.toml", 'cluster = "from-here"')
    assert chosen() == "from-here"
    monkeypatch.setenv("CONCLAVE_CLUSTER", "from-environment")
    assert chosen() == "from-environment"
    assert chosen("-c", "from-flag") == "from-flag"


@pytest.mark.parametrize(
    ("name", "value", "arguments", "said"),
    [
        ("CONCLAVE_WAIT_TIMEOUT", "30", ["wait", "ready"], "'30' has no unit"),
        ("CONCLAVE_WAIT_FOR", "2", ["wait", "ready"], "value for '--for': '2' has no unit"),
        ("CONCLAVE_COLOR", "always", ["status"], "\x1b["),
        ("CONCLAVE_STATUS_COLOR", "always", ["status"], "\x1b["),
        ("CONCLAVE_JSON", "1", ["status"], '"exit": 3'),
    ],
)
def test_variable_has_the_name_of_the_option(
    run: RunConclave,
    monkeypatch: pytest.MonkeyPatch,
    name: str,
    value: str,
    arguments: list[str],
    said: str,
) -> None:
    monkeypatch.setenv(name, value)

    assert said in run(*arguments).stderr


def test_name_of_a_parameter_is_not_a_variable(
    run: RunConclave, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONCLAVE_COLOUR", "always")

    assert "\x1b[" not in run("status").stderr


def test_wrong_value_has_its_origin(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cause() -> str:
        return run("up").stderr.splitlines()[1]

    write_settings(home / "conclave.toml", "[up]\ntimeout = 5")
    assert f"the value comes from table [up] of {home / 'conclave.toml'};" in cause()
    monkeypatch.setenv("CONCLAVE_UP_TIMEOUT", "5")
    assert "the value comes from the environment variable CONCLAVE_UP_TIMEOUT;" in cause()


@pytest.mark.parametrize(
    ("text", "arguments", "said"),
    [
        ('color = "always"', ["status"], "\x1b["),
        ('colour = "always"', ["status"], "unknown key 'colour'"),
        ('[status]\nwatch = "soon"', ["status"], "'soon' is not a duration"),
        ("[wait]\nfor = 2", ["wait", "ready"], "invalid value for '--for'"),
        ("[wait]\nperiod = 2", ["wait", "ready"], "unknown key 'period'"),
        (
            "[wait]\nfro = 2",
            ["wait", "ready"],
            "cluster, color, condition, for, heartbeat-max, json,",
        ),
        ('[up]\nleader = "n9"', ["up"], "the first leader 'n9' is not a node of the cluster"),
        ('[up]\nquota-backend-bytes = "much"', ["up"], "for '--quota-backend-bytes': 'much'"),
        ('[up]\nquota_backend_bytes = "much"', ["up"], "for '--quota-backend-bytes': 'much'"),
        ('[kv.get]\nkey = "nowhere"', ["kv", "get", "a"], "invalid value for '--key'"),
        ("[kv.get]\nlimt = 5", ["kv", "get", "a"], "unknown key 'limt'"),
        ("[kv]\ngte = {}", ["kv", "get", "a"], "unknown key 'gte'"),
        ("[service.web]\nrun = 'sleep 9'", ["up"], "use [services.web]"),
    ],
)
def test_setting_has_the_name_of_the_option(
    run: RunConclave, home: Path, text: str, arguments: list[str], said: str
) -> None:
    write_settings(home / "conclave.toml", text)

    assert said in run(*arguments).stderr


@pytest.mark.parametrize(("text", "said"), MISTAKES)
def test_setting_with_a_mistake_is_ignored(
    run: RunConclave, server: ManagementServer, home: Path, text: str, said: str
) -> None:
    write_settings(home / "conclave.toml", text)

    result = run("status")

    assert result.exit_code == Exit.DONE, result.stderr
    assert result.stdout.startswith("default  healthy")
    assert "warning: ignored settings: " in result.stderr
    assert said in result.stderr


@pytest.mark.parametrize("command", [["--version"], ["ls"], ["--help"], ["down"]])
def test_command_works_with_a_broken_file(run: RunConclave, home: Path, command: list[str]) -> None:
    write_settings(home / "conclave.toml", "cluster = ")

    result = run(*command)

    assert result.exit_code == Exit.DONE
    assert "is not valid TOML" in result.stderr


@pytest.mark.parametrize(
    "command",
    [["up"], ["run", "true"], ["drill", "ls"], ["rm", "--yes"], ["down", "--wipe", "--yes"]],
)
def test_command_that_creates_or_deletes_needs_a_valid_file(
    run: RunConclave, home: Path, command: list[str]
) -> None:
    write_settings(home / "conclave.toml", "cluster = ")

    result = run(*command, "--json") if command[0] != "run" else run("--json", *command)

    assert result.exit_code == Exit.USAGE
    assert "is not valid TOML" in error_of(result)["message"]


def test_other_file_counts_when_one_is_broken(run: RunConclave, home: Path) -> None:
    write_settings(home / "config" / "conclave" / "config.toml", 'color = "always"')
    write_settings(home / "conclave.toml", "cluster = ")

    assert "\x1b[" in run("ls").stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
@pytest.mark.parametrize("linked", [False, True])
def test_settings_of_another_user_are_ignored(run: RunConclave, home: Path, linked: bool) -> None:
    """They could name the program that `up` starts."""
    file = home / "conclave.toml"
    if linked:
        (home / "own.toml").write_text('cluster = "planted"')
        file.symlink_to(home / "own.toml")
    else:
        file.write_text('cluster = "planted"')
    os.chown(file, MALLORY, MALLORY, follow_symlinks=False)

    result = run("status")

    assert f"note: {file} is ignored: it belongs to uid {MALLORY}" in result.stderr
    assert "cluster 'default' is not running" in result.stderr


def test_settings_that_every_account_can_change_are_ignored(run: RunConclave, home: Path) -> None:
    file = home / "conclave.toml"
    file.write_text('cluster = "planted"')
    file.chmod(0o666)

    result = run("status")

    assert f"note: {file} is ignored: it is world-writable" in result.stderr
    assert "cluster 'default' is not running" in result.stderr


def test_deleted_working_directory_holds_no_settings(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (home / "gone").mkdir()
    monkeypatch.chdir(home / "gone")
    (home / "gone").rmdir()

    assert run("ls").exit_code == Exit.DONE
    refused = run("up", "--data", "here")
    monkeypatch.chdir(home)

    assert "the working directory was deleted" in refused.stderr


@pytest.mark.parametrize("form", SAVED)
def test_settings_are_the_same_in_every_form(tmp_path: Path, form: str) -> None:
    path = tmp_path / "conclave.toml"
    path.write_bytes(SAVED[form](TEXT))

    assert read_toml(path) == {"cluster": "demo", "up": {"nodes": "5", "host": "127.0.0.1"}}


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b'cluster = "\xfc"', "the file is not UTF-8"),
        ("nodes =\u00a05".encode(), "Invalid value (at line 1, column 8)"),
        ("a = 1\nb = “x”".encode(), "Invalid value (at line 2, column 5)"),
        (b"a = " + b"[" * 100_000, "nested too deeply"),
        (b"a = " + b"{a=" * 100_000, "nested too deeply"),
        (b"a." * 100_000 + b"a = 1", "nested too deeply"),
        (b"[" + b"a . " * 100_000 + b"a]", "nested too deeply"),
        (b"a = " + b"[" * 900 + b"]" * 900, "nested too deeply"),
    ],
    ids=range(8),
)
def test_file_that_cannot_be_read_names_the_reason(
    tmp_path: Path, content: bytes, said: str
) -> None:
    path = tmp_path / "conclave.toml"
    path.write_bytes(content)

    with pytest.raises(Failure) as refused:
        read_toml(path)

    assert said in f"{refused.value.message} {refused.value.cause}"
    assert refused.value.hint


def test_named_pipe_in_place_of_the_file_does_not_block_a_command(
    run: RunConclave, home: Path
) -> None:
    os.mkfifo(home / "conclave.toml")

    result = run("ls")

    assert result.exit_code == Exit.DONE
    assert "it is a pipe" in result.stderr
