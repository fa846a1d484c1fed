"""Drills in Python: the decorator, and invalid files."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.tools.drill.run.script import load_script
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
        ("raise KeyError('mine')", "cannot run .*mine.py: KeyError: 'mine'"),
        (
            "@drill(budget={'unavailable_mx': '4s'})\ndef f(c, l): ...",
            "did you mean unavailable_max",
        ),
        ("@drill(seed='x')\ndef f(c, l): ...", "@drill of f:.*: seed: 'x' is not a whole number"),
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
