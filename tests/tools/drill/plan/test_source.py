"""Drills in Python are read without being run."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.tools.drill.plan.source import read_source
from conclave.tools.drill.run.script import load_script
from conclave.tools.scenario.errors import BadDrill

FORMS = (
    "from conclave import drill\n@drill(",
    "from conclave import drill as d\n@d(",
    "import conclave\n@conclave.drill(",
)


def read(directory: Path, text: str) -> tuple[object, list[str]]:
    """Return the drill of a file that must not be run, and the names of its computed arguments."""
    path, computed = directory / "mine.py", list[str]()
    path.write_text(f"raise SystemExit('it was run')\n{text}")
    return read_source(path, computed.append), computed


@pytest.mark.parametrize("head", FORMS)
def test_arguments_are_read_from_the_source(tmp_path: Path, head: str) -> None:
    text = f"LIMIT = '4s'\n{head}seed=42, budget={{'unavailable_max': LIMIT}})\ndef f_g(c, l): 'T.'"
    (found, computed) = read(tmp_path, text)

    assert (found.name, found.title, found.seed) == ("f-g", "T.", 42)  # type: ignore[attr-defined]
    assert found.budget.unavailable_max_ms == 4_000  # type: ignore[attr-defined]
    assert (found.steps, computed) == ((), [])  # type: ignore[attr-defined]


def test_drill_that_is_read_equals_the_one_that_runs(tmp_path: Path) -> None:
    path = tmp_path / "mine.py"
    path.write_text(
        "from conclave import drill\nKEYS = {'repeat': 2}\n"
        "@drill(title='t', workload={'rate': '50/s'}, **KEYS)\ndef f(c, l): ..."
    )
    runs = load_script(path)

    found = read_source(path, lambda _: None)

    assert all(getattr(found, name) == getattr(runs, name) for name in found.__struct_fields__)


@pytest.mark.parametrize("value", ["max(1, 2)", "SEED", "X"])
def test_computed_argument_is_left_out_and_named(tmp_path: Path, value: str) -> None:
    found, computed = read(tmp_path, f"X = 1\nX += 1\n{FORMS[0]}seed={value})\ndef f(c, l): ...")

    assert (found.seed, computed) == (0, ["seed"])  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "must define exactly one drill, found 0"),
        ("def broken(:", "cannot read"),
        (f"{FORMS[0]}seed='x')\ndef f(c, l): ...", "seed: 'x' is not a whole number"),
        (f"x = {'(' * 5_000}", "cannot read"),
        ("x = '\0'", "not UTF-8 text"),
    ],
)
def test_bad_source_is_refused(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(BadDrill, match=said):
        read(tmp_path, text)
