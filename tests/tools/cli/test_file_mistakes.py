"""An error in a user's file names its place, and a command for that kind of file."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.node.flags.config_file import words_of
from conclave.node.flags.errors import Refused
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.target.file import Target
from conclave.tools.drill.target.survey import login_of
from tests.support.command import RunConclave, error_of
from tests.support.saved_text import SAVED, UNREADABLE

DRILL = """title: A \u2013 \u201charmless\u201d title
budget:
  unavailable_max: 2s
steps:
  - kill: leader
  - wait: {until: "new leader", timeout: 5s}
"""
TARGET = 'members:\n  a:\n    endpoint: "http://127.0.0.1:1"\n    via: local\n    check: "true"\n'
SCRIPT = "from conclave import drill\n\n@drill()\ndef f(cluster, load):\n    pass\n"


def refusal(run: RunConclave, command: str, name: str, text: str | bytes) -> tuple[str, str]:
    """Return the message with its cause, and the hint."""
    Path(name).write_bytes(text if isinstance(text, bytes) else text.encode())
    result = run(*command.split(), name, "--json")
    assert result.exit_code == Exit.USAGE
    error = error_of(result)
    return f"{error['message']}\n{error['cause']}", error["hint"]


@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("d.yaml", DRILL.replace("  u", "\xa0\xa0u"), "d.yaml:3: the line is indented with no-"),
        ("d.yaml", "steps: [heal]\n\xa0title: a", "d.yaml:2: the line is indented with no-"),
        ("d.yaml", DRILL.replace("kill", "kil"), "d.yaml:5: steps[0]: unknown step 'kil', did you"),
        ("d.yaml", DRILL.replace("kill", "ki\u200bll"), r"'ki\u200bll', did you mean kill?"),
        ("d.yaml", DRILL.replace("kill", "\x1b"), "d.yaml:5: invalid YAML: the character U+001B"),
        ("d.yaml", DRILL.replace("  - kill", "\t- kill"), ":5: invalid YAML: the line has a tab"),
        ("d.yaml", f"```yaml\n{DRILL}```\n", "d.yaml:1: invalid YAML: found character '`'"),
        ("d.yaml", DRILL.replace(": ", ":\xa0", 1), "line 1 has a no-break space after its colon"),
        ("d.yaml", TARGET, "d.yaml:1: members: unknown key 'members'"),
        ("d.toml", DRILL, "d.toml:1: invalid TOML"),
        ("d.py", SCRIPT.replace("    ", "\xa0 "), "U+00A0 (d.py, line 5)"),
    ],
)
def test_mistake_in_a_drill_is_named_with_its_place(
    run: RunConclave, name: str, text: str, said: str
) -> None:
    message, hint = refusal(run, "drill validate", name, text)

    assert said in message
    assert hint == f"edit the file, then conclave drill validate {name}"


@pytest.mark.parametrize("text", ["", "members: [", TARGET.replace("via: ", "via:\xa0")])
def test_mistake_in_a_target_file_leads_to_target_check(run: RunConclave, text: str) -> None:
    _, hint = refusal(run, "target check", "t.yaml", text)

    assert "conclave target check" in hint


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("cluster = \u201ca\u201d", "Invalid value (at line 1, column 11)"),
        ('[up]\n"no\u200bdes" = 3', r"unknown key 'no\u200bdes' in table [up]"),
        ("[up]\nnodse = 3", "did you mean nodes?"),
    ],
)
def test_mistake_in_the_settings_is_named(run: RunConclave, text: str, said: str) -> None:
    Path("conclave.toml").write_bytes(text.encode())
    Path("conclave.toml").chmod(0o600)

    assert said in run("up", "--ports", "none").stderr


def test_mistake_in_a_configuration_file_of_etcd_is_named() -> None:
    with pytest.raises(Refused, match=r"e\.yaml:2: invalid YAML"):
        words_of("name: m1\ndata-dir: a: b\n", "e.yaml")


@pytest.mark.parametrize("form", UNREADABLE)
@pytest.mark.parametrize(
    ("command", "name", "text"),
    [
        ("drill validate", "f.yaml", DRILL),
        ("drill validate", "f.py", SCRIPT),
        ("target check", "f.yaml", TARGET),
    ],
)
def test_file_in_another_encoding_is_refused(
    run: RunConclave, command: str, name: str, text: str, form: str
) -> None:
    message, hint = refusal(run, command, name, UNREADABLE[form](text))

    assert message.startswith(f"{name}:1: the file is not UTF-8 text")
    assert hint.endswith("save it as UTF-8")


@pytest.mark.parametrize("form", SAVED)
def test_password_file_is_read_as_an_editor_saves_it(tmp_path: Path, form: str) -> None:
    (tmp_path / "password").write_bytes(SAVED[form]("sésame\n"))
    target = Target(members={}, user="root", password_file=str(tmp_path / "password"))

    assert login_of(target) == ("root", "sésame")
