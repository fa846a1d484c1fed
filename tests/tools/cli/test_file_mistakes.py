"""An error in a user's file names its real cause, and a command for that kind of file."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.services.compose import compose_containers
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.target.file import Target
from conclave.tools.drill.target.survey import login_of
from conclave.tools.etcd.config_file import words_of
from conclave.tools.etcd.errors import Refused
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
COMPOSE = "services:\n  web:\n    image: nginx\n"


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
        ("d.yaml", DRILL.replace("  ", "\xa0\xa0"), ":3: the line has a no-break space"),
        ("d.yaml", DRILL.replace("kill", "ki\u200bll"), ":5: the line has a zero width space"),
        ("d.yaml", DRILL.replace("steps", "\ufeffsteps"), ":4: the line has a byte-order mark"),
        (
            "d.yaml",
            DRILL.replace("- ", "\u2013 "),
            ":5: the line has an en dash (U+2013) in column 3",
        ),
        ("d.yaml", DRILL.replace("kill:", "kill\uff1a"), ":5: the line has a fullwidth colon"),
        ("d.yaml", DRILL.replace("  - kill", "\t- kill"), ":5: invalid YAML: the line has a tab"),
        ("d.yaml", f"```yaml\n{DRILL}```\n", ":1: a Markdown code fence"),
        ("d.json", '{\n// why\n"title": "x",\n"steps": ["heal"]}', ":2: a comment with //"),
        ("d.json", '{"steps": [{\u201ckill\u201d: "n1"}]}', ":1: the line has a left double"),
        ("d.toml", 'title = "a\u2013b"\nsteps =\xa0["heal"]', ":2: the line has a no-break space"),
        ("d.py", SCRIPT.replace("    ", "\xa0 "), ":5: the line has a no-break space"),
    ],
)
def test_character_is_named_with_its_place(
    run: RunConclave, name: str, text: str, said: str
) -> None:
    message, hint = refusal(run, "drill validate", name, text)

    assert message.startswith(name + said)
    assert hint.endswith(f"conclave drill validate {name}")


@pytest.mark.parametrize(
    ("word", "said"), [("leader\u200b", "a zero width space"), ("l\u0435ader", "a cyrillic")]
)
def test_character_is_named_when_the_value_is_refused_later(
    run: RunConclave, word: str, said: str
) -> None:
    message, _ = refusal(run, "drill validate", "d.yaml", DRILL.replace("leader", word, 1))

    assert f"d.yaml:5: {word!r} has {said}" in message


@pytest.mark.parametrize("title", ["A \u2013 B", "\u201cA\u201d B", "\u2019tis", "A\xa0B"])
def test_harmless_character_is_not_blamed(run: RunConclave, title: str) -> None:
    message, _ = refusal(run, "drill validate", "d.yaml", f"title: {title}\nsteps: [kil]\n")

    assert message == "d.yaml:2: steps[0]: unknown step 'kil', did you mean kill?\nNone"


@pytest.mark.parametrize(
    ("command", "name", "text", "said", "hint"),
    [
        ("drill run", "f.yaml", TARGET, "is a target file", "conclave target check f.yaml"),
        ("drill show", "f.yaml", COMPOSE, "is a compose file", "add --compose f.yaml"),
        (
            "drill show",
            "f.yaml",
            "apiVersion: v1\nkind: Pod",
            "a Kubernetes manifest",
            "diff -f f.yaml",
        ),
        ("drill show", "f.toml", "[up]\nnodes = 3", "is a settings file", "conclave up"),
        ("drill show", "f.toml", DRILL, "is written in YAML", "f.toml f.yaml"),
        ("drill show", "f.yaml", 'steps = ["heal"]', "is written in TOML", "f.yaml f.toml"),
        ("drill show", "f.yaml", SCRIPT, "is written in Python", "f.yaml f.py"),
        ("target check", "f.yaml", DRILL, "is a drill", "conclave drill validate f.yaml"),
    ],
)
def test_file_of_another_kind_leads_to_its_command(
    run: RunConclave, command: str, name: str, text: str | bytes, said: str, hint: str
) -> None:
    found = refusal(run, command, name, text)

    assert said in found[0]
    assert hint in found[1]


@pytest.mark.parametrize("text", ["", "members: [", TARGET.replace("via: ", "via:\xa0")])
def test_mistake_in_a_target_file_leads_to_target_check(run: RunConclave, text: str) -> None:
    _, hint = refusal(run, "target check", "t.yaml", text)

    assert "conclave target check" in hint


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("cluster = \u201ca\u201d", "conclave.toml:1: the line has a left double quotation mark"),
        ('[up]\n"no\u200bdes" = 3', "conclave.toml:2: 'no\\u200bdes' has a zero width space"),
        ("up:\n  nodes: 3\n", "is written in YAML"),
        ("[up]\nnodse = 3", "did you mean nodes?"),
    ],
)
def test_mistake_in_the_settings_is_named(run: RunConclave, text: str, said: str) -> None:
    Path("conclave.toml").write_bytes(text.encode())
    Path("conclave.toml").chmod(0o600)

    assert said in run("up", "--ports", "none").stderr


@pytest.mark.parametrize(
    ("text", "said"),
    [(DRILL, "is a drill, not a compose file"), (COMPOSE.replace("web:", "web:\u200b"), "200B")],
)
def test_mistake_in_a_compose_file_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, said: str
) -> None:
    (tmp_path / "c.yaml").write_bytes(text.encode())
    (tmp_path / "docker").write_text("#!/bin/sh\n")  # an engine without containers
    (tmp_path / "docker").chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(BadRequest, match=said):
        asyncio.run(compose_containers(tmp_path / "c.yaml", (), {"PATH": str(tmp_path)}))


def test_mistake_in_a_configuration_file_of_etcd_is_named() -> None:
    with pytest.raises(Refused, match=r"e\.yaml:2: the line has a no-break space"):
        words_of("name: m1\ndata-dir:\xa0/d\n", "e.yaml")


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
