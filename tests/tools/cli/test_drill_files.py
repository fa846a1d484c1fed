"""Drill files are read in the forms in which programs and people write them."""

import json

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.command import document_of

TITLE = "Launch \N{ROCKET}"
DRILL = {"title": TITLE, "steps": ["heal"]}
YAML = f"title: {TITLE}\nsteps: [heal]\n"
FILES = {
    "escaped.json": json.dumps(DRILL),
    "tabs.json": json.dumps(DRILL, indent="\t"),
    "B.TOML": f'title = "{TITLE}"\nsteps = ["heal"]\n',
    "C.Yaml": YAML,
    "D.PY": f"from conclave import drill\n@drill(title={TITLE!r})\ndef act(cluster, load): ...\n",
    "no-suffix": YAML,
    "notepad.yaml.txt": YAML,
}


@pytest.mark.parametrize("name", FILES)
def test_file_is_read(run, home, name):
    (home / name).write_text(FILES[name])

    assert f"title: {TITLE}" in run("drill", "show", name).stdout.splitlines()


def test_built_in_drill_wins_over_a_file_of_its_name(run, home):
    (home / "leader-kill").write_text(YAML)

    assert TITLE not in run("drill", "show", "leader-kill").stdout


def test_suffix_in_capitals_is_listed(run, home):
    (home / "C.YML").write_text(YAML)

    assert document_of(run("drill", "ls", ".", "--json"))["drills"][-1]["title"] == TITLE


def test_half_of_an_escaped_character_is_refused_with_its_line(run, home):
    (home / "cut.json").write_text('{"steps": ["heal"],\n"title": "Launch \\ud83d"}')

    result = run("drill", "validate", "cut.json")

    assert result.exit_code == Exit.USAGE
    assert "cut.json:2: unpaired surrogate escape (\\ud800 to \\udfff)" in result.stderr


@pytest.mark.parametrize("name", ["mine.toml", "mine.PY"])
def test_new_drill_is_not_written_under_a_name_that_cannot_be_read(run, home, name):
    result = run("drill", "new", name)

    assert result.exit_code == Exit.USAGE
    assert "conclave drill new mine.yaml" in result.stderr
    assert not (home / name).exists()
