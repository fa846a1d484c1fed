"""Searches that continue from earlier reports."""

import json

import msgspec
import pytest
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.report.origin import (
    origin_from,
    program_digest,
    read_reports,
    scenario_digest,
)
from conclave.tools.explore.report.unfinished import with_earlier_results
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from conclave.tools.explore.report.view.text import summary_lines
from tests.tools.explore.recorded import APP, LOST_A, LOST_B, fails, record, scenario_of


def test_failure_is_repeated_first_even_without_time(scripted):
    scripted.symptoms[LOST_B] = fails()

    report = scripted(resume=[scripted(LOST_B)], for_s=0)

    assert (report.exit_code, scripted.performed) == (11, [*[LOST_B] * 3, LOST_A])


def test_shards_are_merged_without_a_run(scripted):
    report = scripted(faults=(), resume=[scripted(faults=(), shard=(k, 2)) for k in (1, 2)])

    assert not scripted.performed
    assert summary_lines(report)[-1].endswith("12 passed, 0 flaky, 0 not reached; 12 taken over")


def test_short_searches_of_a_changing_program_take_turns(scripted):
    reports, performed = [], []
    for night in "1234":
        scripted.program = night
        reports = [scripted(resume=reports, for_s=0)]
        performed += scripted.performed

    assert performed == [LOST_A, LOST_B] * 2


def test_old_result_is_renewed_if_there_is_time(scripted):
    first = scripted()
    old = replace(first.runs[1], performed="2020-01-02T00:00:00.000Z")

    scripted(resume=[replace(first, runs=(first.runs[0], old))], for_s=100)

    assert scripted.performed == [LOST_B]


@pytest.mark.parametrize("view", [summary_lines, html_page, junit_xml])
def test_result_keeps_its_date_and_its_program(scripted, view):
    first = scripted()
    scripted.program = "second"

    report = scripted(resume=[scripted(resume=[first])])

    day = first.runs[0].performed[:10]
    assert f"taken over from {day}; the program has changed since" in str(view(report))


def test_no_saved_report_loses_a_result(scripted):
    scripted.symptoms[LOST_B] = fails()
    scripted(resume=[scripted()])
    saved = scripted.saved
    scripted(faults=["down"], resume=saved[-1:])

    for report in (*saved, *scripted.saved):
        assert (scripted(resume=[report]).exit_code, {*scripted.performed}) == (11, {LOST_B})


def interrupted(scripted, earlier, **options):
    """Return the report of a resumed search at each moment at which it is saved."""
    origin = origin_from([earlier], "scenario", scripted.program)
    scripted(resume=[earlier], **options)
    return [with_earlier_results(each, origin, str) for each in scripted.saved]


def results_of(report):
    rows = (row for row in (*report.runs, *report.other_runs) if row.fault == "lost")
    findings = [(each.number, each.title, each.run, each.also) for each in report.findings]
    return {row.name: (row.outcome, row.finding) for row in rows}, findings


@pytest.mark.parametrize("failing", [[LOST_B], [LOST_A, LOST_B]])
@pytest.mark.parametrize(("faults", "requests"), [(["lost"], 2), (["down"], 2), (["lost"], 1)])
def test_interrupted_search_keeps_the_earlier_findings(scripted, failing, faults, requests):
    scripted.symptoms = dict.fromkeys(failing, fails())
    first = scripted()
    del scripted.records[requests:]

    once = interrupted(scripted, first, faults=faults)
    twice = [it for each in once[:2] for it in interrupted(scripted, each)]

    for report in (*once, *twice):
        assert results_of(report) == results_of(first)
        assert all(view(report) for view in (summary_lines, html_page, junit_xml))


def test_interrupted_search_drops_a_finding_whose_run_has_passed(scripted):
    scripted.symptoms[LOST_B] = fails()
    first = scripted()
    scripted.symptoms.clear()

    assert interrupted(scripted, first)[-1].findings == ()


@pytest.mark.parametrize(("program", "exit_code"), [("first", 12), ("second", 0)])
def test_failure_may_vanish_only_with_a_change(scripted, program, exit_code):
    scripted.symptoms[LOST_B] = fails()
    first = scripted()
    scripted.program, scripted.records = program, scripted.records[:1]

    assert scripted(resume=[first]).exit_code == exit_code


def test_failure_that_is_not_reached_again_is_inconclusive(scripted):
    scripted.symptoms[LOST_B] = fails()
    first = scripted()
    scripted.unreached = {LOST_B}

    assert scripted(resume=[first]).exit_code == 12


def test_accepted_result_lasts_as_long_as_its_entry(scripted):
    scripted.symptoms[LOST_B] = fails()
    entries = [{"reason": "known", "symptom": "step 2 **", "runs": [LOST_B]}]

    accepted = scripted(resume=[scripted()], accept=entries)

    assert (accepted.exit_code, scripted.performed) == (0, [])
    assert scripted(resume=[accepted]).exit_code == 11


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_newest_result_of_all_files_counts(scripted, tmp_path, encoding):
    old, scripted.symptoms = scripted(), {LOST_B: fails()}
    files = {tmp_path / "new": scripted(LOST_B), tmp_path / "old": old}
    for path, report in files.items():
        path.write_text(json.dumps(msgspec.to_builtins(report)), encoding=encoding)

    rows = origin_from(read_reports(files, "scenario", "conclave"), "scenario", "").rows

    assert {row.name: row.outcome for row in rows} == {LOST_A: "passed", LOST_B: "failed"}


@pytest.mark.parametrize(
    ("more", "reason"),
    [
        ({}, "does not identify its scenario"),
        ({"scenario_digest": "other"}, "another scenario"),
        ({"scenario_digest": "scenario", "engine": "etcd"}, "the engine etcd"),
        ({"schema": "conclave/explore.v2"}, "this version reads"),
        ({"runs": 3}, "not a search's JSON report"),
    ],
)
def test_other_report_is_rejected(tmp_path, more, reason):
    path = tmp_path / "it.json"
    path.write_text(json.dumps({"name": "a", "engine": "conclave", "began": "", **more}))

    with pytest.raises(BadRequest, match=reason):
        list(read_reports([path], "scenario", "conclave"))


@pytest.mark.parametrize(
    ("text", "is_same"),
    [
        ("jobs: 2\nname: b\nsteps:\n  - exec: a  # comment", True),
        ("steps: [exec: a]\naccept: [{reason: a, symptom: b, runs: app put a}]", True),
        ("steps: [expect: a]", False),
        ("steps: [exec: a]\nrecovery: 1s", False),
    ],
)
def test_digest_of_a_scenario_has_what_decides_a_run(text, is_same):
    first, second = (scenario_digest(scenario_of(APP + it)) for it in ("steps: [exec: a]", text))

    assert (first == second) == is_same


@pytest.mark.parametrize(("name", "is_same"), [("app", False), ("lib.py", False), ("log", True)])
def test_digest_of_a_program_has_its_code(tmp_path, monkeypatch, name, is_same):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app").touch(mode=0o755)
    scenario = scenario_of(APP + "steps: [exec: cat log]")
    before = program_digest(scenario, without=())

    (tmp_path / name).write_text("new")

    assert (program_digest(scenario, without=()) == before) == is_same


def test_bug_at_a_renamed_request_is_found_without_time(scripted):
    scripted.symptoms = {LOST_B: fails(), "lost at app txn b": fails()}
    first = scripted(LOST_B)
    scripted.program, scripted.records[1] = "second", record(15, "txn", "b")

    assert scripted(resume=[first], for_s=0).exit_code == 11
