"""`conclave explore` finds the bugs of a controller that need no fault, and none in its twin.

`tests/support/explored/kube/queues.py` describes the planted bugs.
"""

from __future__ import annotations

import msgspec
import pytest

from conclave.tools.explore.report.view import brief
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from tests.support.control_plane import NEEDS_ALL
from tests.support.explored_plane import (
    NEEDS_KOPF,
    ROOT,
    explored_plane,
    only_finding,
    outcomes_of,
    report_of,
    summary_of,
)

pytestmark = [
    NEEDS_ALL,
    NEEDS_KOPF,
    pytest.mark.timeout(900),
    pytest.mark.filterwarnings("ignore:conclave explore has passed"),
]

CONTROLLER = f"{ROOT}/.cache/kopf-1.42.2/bin/python queues.py"
CREATE = "kubectl apply -f queue.yaml"
OWNER = "updates of Queue default/mine spec.owner"
SIZE = "updates of Queue default/mine spec.size"
SHORT = "1s"
"""Each confirmation waits this long for objects that never become right."""


@pytest.fixture(scope="module")
def kube(clusters, tmp_path_factory):
    with explored_plane(tmp_path_factory.mktemp("home")) as lent:
        yield lent


def search(kube, bugs, steps=(CREATE,), **options):
    return report_of(
        kube, CONTROLLER, steps, install="queue-crd.yaml", env={"BUG": bugs}, **options
    )


def remarks_of(report):
    return {row.name.split()[-1]: row.remark.kind for row in report.runs if row.remark}


def test_correct_controller_has_all_properties(kube):
    report = search(kube, "", faults="none")

    assert (report.outcome, report.count("passed")) == ("passed", 12), summary_of(report)
    assert remarks_of(report) == {
        "metadata.labels": "no-effect",
        "metadata.annotations": "no-effect",
        "spec.comment": "no-effect",
        "spec.zone": "rejected",
        "spec.group": "immutable",
        "spec.secretName": "stuck",
    }
    assert (
        "updates: 8 fields tried (2 passed, 3 without a visible effect, 1 rejected, 1 that"
        " Kubernetes does not let the controller update, 1 with a stuck controller)"
    ) in summary_of(report)


def test_one_bug_of_each_property_is_found(kube):
    bugs = "reads-comment,new-password,ignores-owner,leaks,no-repair"
    report = search(kube, bugs, faults="none", recovery=SHORT)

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


def test_stale_part_of_a_masked_value_is_found_by_the_name_of_its_run_and_accepted(kube):
    finding = only_finding(search(kube, "stale-url", only=OWNER, recovery=SHORT))
    entries = msgspec.to_builtins(finding.accept)
    accepted = search(kube, "stale-url", only=OWNER, accept=entries, recovery=SHORT)

    assert finding.detail[1:] == (
        "Secret default/mine: data.url",
        "  lacks the new text, but has it if the Queue is created that way",
    )
    assert (accepted.outcome, outcomes_of(accepted)) == ("passed", {OWNER: "accepted"})


def test_exit_in_the_clean_runs_is_a_finding(kube):
    finding = only_finding(search(kube, "exits", properties="alive"))

    assert finding.title == "app exits (exit code 1) without a fault"
    assert "ValueError: cannot handle a queue" in finding.log


def test_exit_after_a_fault_is_a_finding_of_alive(kube):
    run = "lost at app create configmaps/default/first"
    controller = CONTROLLER.replace("queues.py", "parts.py")
    steps = ["kubectl create -f database.yaml"]

    report = report_of(kube, controller, steps, install="crd.yaml", only=run, properties="alive")

    finding = only_finding(report)
    assert (finding.kind, finding.run) == ("alive", run)
    assert finding.title.startswith("app exits (exit code 1) if ")


def test_endless_writes_are_a_finding_and_a_leak_is_a_note_without_its_property(kube):
    steps = CREATE, "kubectl delete queue mine"
    report = search(kube, "loops,leaks", steps, only="quiet after step 1", recovery=SHORT)

    assert only_finding(report).title == "app keeps writing queues/default/mine/status after step 1"
    assert (
        "in a clean run, ConfigMap default/mine remains after step 2 deletes Queue default/mine;"
        " to make that a finding, select the property 'cleanup'"
    ) in report.notes


def test_stuck_controller_is_not_accused(kube):
    report = search(kube, "stuck", only=SIZE, recovery=SHORT)

    (row,) = report.runs
    assert (report.exit_code, row.outcome, len(row.accept)) == (12, "unclear", 1)
    assert row.output[1:4] == (
        "ConfigMap default/mine: data.size",
        '  is "1", but "2" if the Queue is created that way',
        "It may not be a bug: Queue default/mine stays Ready=False",
    )


def test_slow_update_passes_and_a_repair_by_a_restart_is_a_note(kube):
    report = search(kube, "slow,no-watch", only=[SIZE, "repair of Secret default/mine"])

    assert (report.outcome, report.count("passed")) == ("passed", 2), summary_of(report)
    assert remarks_of(report) == {"default/mine": "restart"}


def test_deletion_may_wait_for_another_sample(kube):
    steps = CREATE, "sed s/mine/other/ queue.yaml | kubectl apply -f -"

    report = search(kube, "protects", steps, only="cleanup of Queue default/mine", recovery=SHORT)

    assert (report.outcome, report.count("passed")) == ("passed", 1), summary_of(report)
