"""A search of a new build begins with the new runs, and counts no result of the old build."""

import json
from xml.etree import ElementTree

import pytest
from msgspec.structs import replace

from conclave.cluster.model.point import Point
from conclave.tools.cli.explore_files import write_reports
from conclave.tools.explore.backend.etcd import EtcdBackend
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import Points
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.schema.fields import Edit, Field
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.report.origin import origin_from, program_digest, scenario_digest
from conclave.tools.explore.report.tally import Listener, Tally
from tests.support.search_report import without_runs
from tests.tools.explore.recorded import APP, LOST_A, LOST_B, fails, record, run_of, scenario_of

LOST_NEW = "lost at app put new"


def add_write(scripted):
    scripted.program = "second"
    scripted.records.append(record(16, "put", "new"))


def test_new_write_precedes_the_runs_that_were_left_and_the_old_results(scripted):
    earlier = scripted(for_s=0)
    add_write(scripted)

    scripted(resume=[earlier], for_s=100)

    assert scripted.performed == [LOST_NEW, LOST_B, LOST_A]


def test_new_field_comes_first_or_is_named(tmp_path):
    scenario, clean = scenario_of(APP + "steps: [exec: a]"), run_of([], (0,))
    choice = Choice(has_faults=False, properties=["updates"])
    notes = Notes(EtcdBackend(scenario, Workspace(tmp_path)), choice)

    def tally_of(tried, untried, *reports):
        fields = [Field(it, [Edit((it,), 1)] if it in tried else []) for it in tried + untried]
        cases = {
            PlannedRun("updates", Point("", "of", it.name)): Case(name="updates", after=1, field=it)
            for it in fields
        }
        catalog = Catalog(scenario, [clean], Points(), choice, cases)
        return Tally(catalog, origin_from(reports, "", ""), notes, str, Listener())

    first = tally_of("abc", "x")
    second = tally_of("abd", "cxy", first.fill(without_runs(untried_fields=("x",))))

    assert not first.earlier.new
    assert [it.point.key for it in second.earlier.due(None)] == ["d", "a", "b"]
    assert [it.text.rpartition(": ")[2] for it in notes.collected(clean)] == ["y"]


def test_earlier_failure_precedes_a_new_write(scripted):
    scripted.symptoms[LOST_A] = fails()
    earlier = scripted(for_s=0)
    scripted.symptoms.clear()
    add_write(scripted)

    scripted(resume=[earlier], for_s=100)

    assert scripted.performed == [LOST_A, LOST_NEW, LOST_B]


@pytest.mark.parametrize("shards", [1, 2])
def test_fault_that_was_not_selected_is_not_new(scripted, shards):
    earlier = [scripted(shard=(k + 1, shards), for_s=0) for k in range(shards)]
    add_write(scripted)

    scripted(faults=(), resume=earlier, for_s=0)

    assert scripted.performed == [LOST_NEW]


def test_run_that_only_has_left_out_is_not_new(scripted):
    scripted(faults=(), resume=[scripted(LOST_A)], for_s=0)

    assert scripted.performed == ["crash at app put a/1"]


def test_only_json_keeps_the_passes_of_the_old_build(scripted, tmp_path):
    earlier = scripted()
    add_write(scripted)
    paths = {name: tmp_path / name for name in ("report", "junit", "html")}

    write_reports(scripted(resume=[earlier], for_s=0), {**paths, "github": False})

    cases = ElementTree.parse(paths["junit"]).iter("testcase")
    assert [it.get("name") for it in cases if it.find("skipped") is None] == [LOST_NEW]
    assert "partial search, 1 of " in paths["html"].read_text()
    rows = json.loads(paths["report"].read_text())["runs"]
    assert [it["outcome"] for it in rows if it["program_changed"]] == ["passed"] * 2


def test_old_pass_does_not_stand_for_a_selector(scripted):
    selectors = "lost during step 2", "crash during step 2"
    earlier = scripted()
    add_write(scripted)
    scripted.unreached = {LOST_NEW}

    assert scripted(*selectors, faults=(), resume=[earlier]).exit_code == 12


def test_unclear_run_of_the_old_build_precedes_the_runs_that_were_left(scripted):
    earlier = scripted(for_s=0)
    runs = replace(earlier.runs[0], outcome="unclear"), earlier.runs[1]
    scripted.program = "second"

    report = scripted(resume=[replace(earlier, runs=runs)], for_s=0)

    assert (report.exit_code, scripted.performed) == (0, [LOST_A])


@pytest.mark.parametrize("name", ["crd.json", "sample.json"])
def test_changed_manifest_is_a_new_build_of_the_same_scenario(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    text = "kubernetes: {install: [crd.json]}\nsteps: [exec: kubectl apply -f sample.json]"
    scenarios, programs = set(), set()

    for content in ("{}", '{"spec": {}}'):
        (tmp_path / name).write_text(content)
        scenarios.add(scenario_digest(scenario := scenario_of(APP + text)))
        programs.add(program_digest(scenario, without=()))

    assert (len(scenarios), len(programs)) == (1, 2)
