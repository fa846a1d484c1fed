"""Drills in Python: the decorator, and invalid files."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.tools.drill.run.script import explain_error, load_script
from conclave.tools.scenario.errors import BadDrill

HEAD = "from conclave import drill\n"


def written(directory: Path, text: str) -> Path:
    """Write a Python file."""
    path = directory / "mine.py"
    path.write_text(HEAD + text)
    return path


def test_function_is_a_drill(tmp_path: Path) -> None:
    script = load_script(
        written(
            tmp_path,
            "@drill(seed=42, budget={'unavailable_max': '4s'})\n"
            "def double_failure(cluster, load):\n"
            "    '''Two at once.'''\n",
        )
    )

    assert (script.name, script.title, script.seed) == ("double-failure", "Two at once.", 42)
    assert script.budget.unavailable_max_ms == 4_000


def test_function_needs_no_title(tmp_path: Path) -> None:
    assert load_script(written(tmp_path, "@drill()\ndef f(c, l): ...")).title == ""


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "must define exactly one drill, found 0"),
        ("def broken(:", "cannot read"),
        ("raise KeyError('mine')", "^mine.py:2: KeyError: 'mine'"),
        ("\nopen('absent')", "^mine.py:3: FileNotFoundError"),
        ("import sys; sys.exit(0)", r"^mine.py:2: SystemExit\(0\)"),
        ("@drill()\nasync def f(c, l): ...", "^mine.py:2: @drill of f: a call would not run"),
        (
            "@drill(budget={'unavailable_mx': '4s'})\ndef f(c, l): ...",
            "did you mean unavailable_max",
        ),
        (
            "@drill(seed='x')\ndef f(c, l): ...",
            "^mine.py:2: @drill of f: seed: 'x' is not a",
        ),
    ],
)
def test_bad_script_is_refused(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(BadDrill, match=said):
        load_script(written(tmp_path, text))


@pytest.mark.parametrize(
    ("encoding", "said"),
    [("latin-1", r"mine.py:2: the file is not UTF-8"), ("utf-16", "not UTF-8")],
)
def test_script_in_another_encoding_is_refused_by_its_name(
    tmp_path: Path, encoding: str, said: str
) -> None:
    path = tmp_path / "mine.py"
    path.write_bytes("import os\nname = 'für'\n".encode(encoding))

    with pytest.raises(BadDrill, match=said):
        load_script(path)


@pytest.mark.parametrize(
    ("function", "said"),
    [
        ("(c, l):\n    c.kil()", "mine.py:4: AttributeError: 'int' object has no attribute 'kil'"),
        ("(c, l):\n    pass\n    assert c == l", "mine.py:5: AssertionError: assert c == l"),
        ("(c, l):\n    assert c == l, 'unequal'", "mine.py:4: AssertionError: unequal"),
        ("(c, l):\n    import json; json.loads('')", "mine.py:4: JSONDecodeError: Expecting"),
        ("(c): ...", "mine.py:2: TypeError: f() takes 1 positional argument"),
    ],
)
def test_exception_is_explained_with_its_line(tmp_path: Path, function: str, said: str) -> None:
    script = load_script(written(tmp_path, f"@drill()\ndef f{function}"))

    with pytest.raises((AttributeError, AssertionError, ValueError, TypeError)) as caught:
        script.act(1, 2)

    assert explain_error(caught.value, script.act).startswith(said)
