"""Whole searches in memory find the bugs of a controller that need no fault.

`tests/support/explored/kube/queue_controller.py` describes the planted bugs.
"""

import msgspec
import pytest
import yaml

from conclave.tools.explore.model.progress import Sign
from conclave.tools.explore.report.outcome import with_min_coverage
from conclave.tools.explore.report.view import brief
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from conclave.tools.explore.run.kinds import Creation, confirms
from conclave.tools.explore.run.run import Run
from tests.support.explored.kube.queue_controller import QueueController
from tests.support.explored_plane import EXPLORED, only_finding, outcomes_of, remarks_of, summary_of
from tests.tools.explore.memory_plane import search_in_memory

CRD = yaml.safe_load((EXPLORED / "queue-crd.yaml").read_text())
QUEUE = yaml.safe_load((EXPLORED / "queue.yaml").read_text())
OWNER = "updates of Queue default/mine spec.owner"
SIZE = "updates of Queue default/mine spec.size"
SHORT = "1s"


def create(objects):
    objects.create(QUEUE)


@pytest.fixture
def search(tmp_path):
    def search(bugs, steps=(create,), **options):
        return search_in_memory(
            tmp_path, lambda api: QueueController(api, bugs).run(), steps, setup=[CRD], **options
        )

    return search


def test_correct_controller_has_all_properties(search):
    report = search("", faults=["none"], recovery=SHORT)

    assert (report.outcome, report.findings) == ("passed", ()), summary_of(report)


def test_one_bug_of_each_property_is_found(search):
    bugs = "reads-comment,new-password,ignores-owner,leaks,no-repair"
    report = search(bugs, faults=["none"], recovery=SHORT)

    found = {each.kind: each for each in report.findings}
    assert {(each.kind, each.title) for each in report.findings} == {
        ("alive", "app exits (exit code 1) after spec.comment is set"),
        ("quiet", "Secret default/mine gets a new value after step 1 and a restart"),
        ("updates", "ConfigMap default/mine is not updated after spec.owner is changed"),
        ("cleanup", "ConfigMap default/mine remains after Queue default/mine is deleted"),
        ("repair", "ConfigMap default/mine is not restored after it is deleted"),
        ("repair", "ConfigMap default/mine is not restored after its data.owner is edited"),
    }, summary_of(report)
    assert found["updates"].detail == (
        "kubectl patch queue.example.com mine -n default --type merge"
        """ -p '{"spec":{"owner":"shop-test-1"}}'""",
        "ConfigMap default/mine: data.owner",
        '  is "shop", but "shop-test-1" if the Queue is created that way',
    )
    assert outcomes_of(report)[SIZE] == "passed"
    assert "invalid literal for int()" in "\n".join(brief.finding_lines(found["alive"]))
    assert all("data.owner" in view(report) for view in (html_page, junit_xml))
    assert "alive: failed in 1 run" in summary_of(report)


def test_stale_part_of_a_masked_value_is_found_by_the_name_of_its_run_and_accepted(search):
    finding = only_finding(search("stale-url", only=[OWNER], recovery=SHORT))
    entries = msgspec.to_builtins(finding.accept)
    accepted = search("stale-url", only=[OWNER], accept=entries, recovery=SHORT)

    assert finding.detail[1:] == (
        "Secret default/mine: data.url",
        "  lacks the new text, but has it if the Queue is created that way",
    )
    assert (accepted.outcome, outcomes_of(accepted)) == ("passed", {OWNER: "accepted"})


def test_exit_in_the_clean_runs_is_a_finding(search):
    finding = only_finding(search("exits", properties=["alive"]))

    assert finding.title == "app exits (exit code 1) without a fault"
    assert "ValueError: cannot handle a queue" in finding.log


def test_exit_after_a_fault_is_a_finding_of_alive(search):
    run = "lost at app create configmaps/default/mine"

    report = search("", only=[run], properties=["alive"])

    finding = only_finding(report)
    assert (finding.kind, finding.run) == ("alive", run)
    assert finding.title.startswith("app exits (exit code 1) if ")


def test_endless_writes_are_a_finding_and_a_leak_is_a_note_without_its_property(search):
    steps = create, lambda objects: objects.delete(QUEUE)
    report = search("loops,leaks", steps, only=["quiet after step 1"], recovery=SHORT)

    assert only_finding(report).title == "app keeps writing queues/default/mine/status after step 1"
    assert (
        "in a clean run, ConfigMap default/mine remains after step 2 deletes Queue default/mine;"
        " to make that a finding, select the property 'cleanup'"
    ) in report.notes


def test_stuck_controller_is_not_accused(search):
    report = search("stuck", only=[SIZE], recovery=SHORT)

    (row,) = report.runs
    assert (report.exit_code, row.outcome, len(row.accept)) == (12, "unclear", 1)
    assert row.output[1:4] == (
        "ConfigMap default/mine: data.size",
        '  is "1", but "2" if the Queue is created that way',
        "It may not be a bug: Queue default/mine stays Ready=False",
    )


def resize(objects):
    objects.patch(QUEUE, {"spec": {"size": 2}})


@pytest.mark.parametrize(
    ("bugs", "steps", "outcome"),
    [
        ("calls-last,ignores-owner,stale-url", (create, resize), "failed"),
        ("calls-last,ignores-owner,stale-url", (create,), "unclear"),
        ("calls-first,stale-url", (create, resize), "unclear"),
        ("calls-last", (create, resize), "passed"),
    ],
)
def test_stuck_controller_is_accused_if_a_step_shows_that_it_calls_last(
    search, bugs, steps, outcome
):
    report = search(bugs, steps, only=[OWNER], recovery=SHORT)

    assert outcomes_of(report) == {OWNER: outcome}, summary_of(report)


def test_controller_may_ignore_a_job_that_has_finished(search):
    (row,) = search("runs-job", only=[OWNER], recovery=SHORT).runs

    assert row.outcome == "unclear"
    assert "the job has finished, because Pod default/job has exited" in row.output[-2]
    assert "conclave/exit-after" in row.output[-1]


def test_child_that_is_not_restored_has_the_time_that_the_search_has_waited(search):
    only = ["repair of ConfigMap default/mine"]

    choice = search("resyncs", faults=["none"], properties=["standard"], recovery=SHORT)
    hasty, patient = search("resyncs", only=only, recovery="5s"), search("resyncs", only=only)

    assert "is not restored: ConfigMap default/mine (the search waited 2 s)" in summary_of(choice)
    assert "without any fault (the search waited 5 s)" in summary_of(hasty)
    assert patient.outcome == "passed"


def test_exit_in_one_line_gets_one_confirmation_and_one_finding(search, monkeypatch):
    kinds, perform = [], Run.perform
    monkeypatch.setattr(Run, "perform", lambda run: kinds.append(run._kind) or perform(run))

    report = search("long-texts", faults=["none"], properties=["alive", "updates"])

    assert len(only_finding(report).also) == 2
    assert sum(confirms(each) and not isinstance(each, Creation) for each in kinds) == 1


def test_slow_update_passes_and_a_repair_by_a_restart_is_a_note(search):
    report = search("slow,no-watch", only=[SIZE, "repair of Secret default/mine"])

    assert (report.outcome, report.count("passed")) == ("passed", 2), summary_of(report)
    assert remarks_of(report) == {"default/mine": "restart"}


def test_deletion_may_wait_for_another_sample(search):
    steps = create, lambda objects: objects.create(QUEUE | {"metadata": {"name": "other"}})

    report = search("protects", steps, only=["cleanup of Queue default/mine"], recovery=SHORT)

    assert (report.outcome, report.count("passed")) == ("passed", 1), summary_of(report)


def test_promising_fields_of_all_samples_precede_the_other_fields(search):
    steps = create, lambda objects: objects.create(QUEUE | {"metadata": {"name": "other"}})

    report = search("", steps, faults=["none"], properties=["updates"], recovery=SHORT)

    names = [row.name for row in report.runs]
    assert names.index(SIZE.replace("mine", "other")) < names.index(SIZE.replace("size", "group"))


def test_search_that_has_planned_no_field_and_no_fault_is_inconclusive(search):
    report = search("", faults=["none"], properties=["cleanup"], recovery=SHORT)

    assert "bugs: unknown, because no field and no fault was tried" in brief.summary_lines(report)
    assert with_min_coverage(report).exit_code == 12


def test_search_of_a_selected_property_run_passes(search):
    report = with_min_coverage(search("", only=["cleanup of Queue default/mine"], recovery=SHORT))

    assert (report.exit_code, report.has_tried_nothing) == (0, False)


def test_finding_of_a_stuck_controller_says_how_to_rule_its_call_out(search):
    report = search("ignores-owner", only=[OWNER], recovery=SHORT)
    stuck = msgspec.structs.replace(report, stuck=(Sign("connection", 1, "it cannot connect", ""),))

    texts = ["\n".join(brief.summary_lines(each)) for each in (report, stuck)]

    assert ["retry with `images`" in each for each in texts] == [False, True]
