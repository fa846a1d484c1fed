"""Accepted findings."""

import ast
import shlex
import tomllib

import pytest
import yaml

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.report.view.text import accept_lines
from conclave.tools.pytest.explore import require_pass
from conclave.tools.scenario.errors import BadDrill
from tests.tools.explore.recorded import LOST_A, LOST_B, SECRET, fails, record

ENTRY = {"reason": "known", "symptom": "step 2 fails: total is 90", "runs": [LOST_A]}


def objects(*differences):
    return Symptom("objects", "a is missing after step 1", output="\n".join(differences))


def exits(line):
    return Symptom(
        "exits", "app exits", facts=f"exit code 1\n{line}\n    at /lib/a.js\nNode.js v22.1"
    )


@pytest.mark.parametrize("run", [LOST_A, "app put a/1", f"{LOST_A} in step 1", "lost on a"])
def test_accepted_failure_is_shown_and_not_repeated(scripted, run):
    scripted.symptoms[LOST_A] = fails()

    report = scripted(accept=[ENTRY | {"runs": [run]}])

    assert (report.exit_code, scripted.performed) == (0, [LOST_A, LOST_B])
    with pytest.warns(pytest.PytestWarning, match=r"ACCEPTED .* total is 90 \(known\)"):
        require_pass(report)


def test_entry_of_a_property_that_is_not_checked_is_not_obsolete(scripted):
    report = scripted(accept=[ENTRY | {"runs": ["cleanup of Queue default/mine"]}])

    assert [each.state for each in report.accepted] == ["untested"]


def test_same_symptom_at_another_point_is_a_finding(scripted):
    scripted.symptoms = {LOST_A: fails(), LOST_B: fails()}

    assert [row.outcome for row in scripted(accept=[ENTRY]).runs] == ["accepted", "failed"]


@pytest.mark.parametrize(
    ("first", "later", "exit_code"),
    [
        (fails("total is 90"), fails("total is 110"), 11),
        (fails("total is 90"), fails("total is 90 and locked"), 11),
        (objects("missing Pod a"), objects("missing Pod a", "extra Secret"), 11),
        (objects("missing Pod a-1"), objects("missing Pod a-2"), 11),
        (exits("KeyError"), exits("OSError"), 11),
        (fails('{"total":12500}'), fails('{"total":0}'), 11),
        (fails("total:12.50"), fails("total:12.51"), 11),
        (fails("127.0.0.1:40123 after 0 ms"), fails("127.0.0.1:39000 after 12 ms"), 0),
        (fails("/a/conclave-explore-a/run/f"), fails("/b/conclave-explore-b/run/f"), 0),
        (fails("at test.py:12: assert a"), fails("at test.py:19: assert a"), 0),
        (fails("2026-01-02T10:00:01Z"), fails("2026-03-04T11:12:13Z"), 0),
    ],
)
def test_printed_entry_accepts_only_its_symptom(scripted, first, later, exit_code):
    scripted.symptoms[LOST_A] = first
    scripted.text += "\n".join(list(accept_lines(scripted()))[1:])
    scripted.symptoms[LOST_A] = later

    assert scripted().exit_code == exit_code


@pytest.mark.parametrize("source", ["yaml", "json", "toml", "options", "pytest"])
@pytest.mark.parametrize("text", ["'\"\\: #", "${X} $${Y}", "\x1b[1m é😀", "a##[b] **", SECRET])
def test_entry_with_any_text_can_be_pasted(scripted, source, text):
    scripted.text += "setup: ['echo ${TOKEN}']\n"
    scripted.source, scripted.records = source, [record(5, "put", text)]
    scripted.symptoms[scripted().runs[0].name] = fails(text)
    printed = "\n".join(list(accept_lines(scripted()))[1:]).strip()
    scripted.text += {"yaml": printed, "json": f"accept: [{printed}]"}.get(source, "")
    scripted.text += yaml.safe_dump(tomllib.loads(printed)) if source == "toml" else ""
    entries = shlex.split(printed)[1:] if source == "options" else []
    entries += ast.literal_eval(printed.removeprefix("accept=")) if source == "pytest" else []

    assert scripted(accept=entries).count("accepted") == 1
    assert SECRET not in printed


@pytest.mark.parametrize(
    ("run", "only", "state"),
    [(LOST_A, LOST_A, "obsolete"), (LOST_A, LOST_B, "untested"), ("app put c", LOST_B, "obsolete")],
)
def test_entry_is_obsolete_if_its_runs_pass_or_are_gone(scripted, run, only, state):
    report = scripted(only, accept=[ENTRY | {"runs": [run]}])

    assert (report.exit_code, report.accepted[0].state) == (0, state)


@pytest.mark.parametrize(
    "wrong", [{"reason": " "}, {"symptom": "**"}, {"runs": []}, {"runs": ["a"]}]
)
def test_invalid_entry_is_refused(scripted, wrong):
    with pytest.raises(BadRequest):
        scripted(accept=[ENTRY | wrong])
    scripted.text += f"accept: [{ENTRY | wrong}]"
    with pytest.raises(BadDrill) as refusal:
        scripted()
    assert refusal.value.data["key"].startswith("accept[0]")
