"""`conclave explore` finds known bugs of Kubernetes clients, and their twins pass.

`tests/support/explored/kube/README.md` describes the programs. All searches share one control
plane, as with the fixture `conclave_kube`. Each program sends a request during a step. A search
would otherwise wait 15 s for the rest of its start.
"""

from __future__ import annotations

import os
import shlex

import pytest
import yaml

from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.verdict.queue import sweeps
from tests.support.control_plane import NEEDS_ALL, needs
from tests.support.explored_plane import (
    EXPLORED,
    LONG,
    NEEDS_KOPF,
    ROOT,
    explored_plane,
    needs_installed,
    only_finding,
    outcomes_of,
    report_of,
    summary_of,
)

pytestmark = [
    NEEDS_ALL,
    pytest.mark.timeout(900),
    pytest.mark.filterwarnings("ignore:conclave explore has passed"),
]


SHORT = "500ms"
"""Each run with a bug waits this long for objects that never become right."""
RELEASE_CRASHES = "crash at app create secrets/default/sh.helm.release.v1.shop.v1"
LIST_IS_REJECTED = "reject at app list databases"
CHANGE_IS_MISSED = ["gap at app event databases/default/mine #3", "down at app step 2"]
HAS_STATUS = "kubectl wait --for=jsonpath={.status.size}=1 database/mine"


NEEDS_OLD_KOPF = needs_installed(".cache/kopf-1.37.1")


@pytest.fixture(scope="module")
def kube(clusters, tmp_path_factory):
    """Each search restores the objects. Only the CRD stays, which saves its discovery."""
    with explored_plane(tmp_path_factory.mktemp("home")) as lent:
        yield lent


@pytest.fixture
def explore(kube, monkeypatch):
    """Searches the first steps of a scenario file, and returns the report."""

    def run(file, *, steps, variables=None, **options):
        for name, value in (variables or {}).items():
            monkeypatch.setenv(name, value)
        scenario = yaml.safe_load(os.path.expandvars((EXPLORED / file).read_text()))
        return report_of(
            kube,
            scenario["services"]["operator"]["run"],
            [each["exec"] for each in scenario["steps"][:steps]],
            install=scenario["kubernetes"]["install"],
            **options,
        )

    return run


def assert_passed(report, names):
    assert outcomes_of(report) == dict.fromkeys(names, "passed"), summary_of(report)
    assert report.outcome == "passed", summary_of(report)


@pytest.mark.long
@needs("helm")
def test_helm_cannot_be_run_again_after_a_crash(kube):
    report = report_of(kube, "helm upgrade --install shop ./chart", only=RELEASE_CRASHES)

    finding = only_finding(report)
    assert finding.title == (
        "the second run fails if app crashes after its create of"
        " secrets/default/sh.helm.release.v1.shop.v1"
    )
    assert "another operation (install/upgrade/rollback) is in progress" in summary_of(report)


@pytest.mark.long
@NEEDS_OLD_KOPF
def test_kopf_1_37_1_stops_watching_after_a_rejected_list(explore):
    variables = {"KOPF": "1.37.1", "HANDLERS": "fixed_name.py"}
    report = explore(
        "kopf.yaml", steps=1, variables=variables, only=LIST_IS_REJECTED, recovery=SHORT
    )

    finding = only_finding(report)
    assert finding.title.startswith("Secret default/mine is missing after step 1 if")
    assert Difference("wrong", "Database default/mine", "status.size", None, "1") in (
        finding.differences
    )


@pytest.mark.long
@NEEDS_KOPF
def test_handler_with_a_generated_name_creates_two_children_after_a_crash(explore):
    report = explore(
        "kopf.yaml",
        steps=1,
        variables={"KOPF": "1.42.2", "HANDLERS": "generated_name.py"},
        expect=HAS_STATUS,
        only="crash at app create secrets/default/mine-",
        recovery=SHORT,
    )

    finding = only_finding(report)
    assert finding.title.startswith("Secret default/mine-* is extra after")
    assert finding.differences == (Difference("extra", "Secret default/mine-*", "", "2", "1"),)


@NEEDS_KOPF
def test_kopf_1_42_2_with_a_fixed_name_survives_the_rejected_list_and_the_crash(explore):
    names = [LIST_IS_REJECTED, "crash at app create secrets/default/mine"]
    variables = {"KOPF": "1.42.2", "HANDLERS": "fixed_name.py"}
    report = explore("kopf.yaml", steps=1, variables=variables, only=names, recovery=LONG)

    assert_passed(report, names)


@pytest.mark.long
@NEEDS_KOPF
def test_controller_that_reacts_to_changes_only_misses_one(explore):
    report = explore("changes.yaml", steps=2, only=CHANGE_IS_MISSED, recovery=SHORT)

    finding = only_finding(report)
    assert outcomes_of(report) == dict.fromkeys(CHANGE_IS_MISSED, "failed"), summary_of(report)
    assert finding.title.startswith("ConfigMap default/mine has a wrong data.size after step 2 if")
    assert finding.differences == (
        Difference("wrong", "ConfigMap default/mine", "data.size", '"1"', '"2"'),
        Difference("wrong", "Database default/mine", "status.size", "1", "2"),
    )


@pytest.mark.long
@NEEDS_KOPF
def test_controller_that_compares_states_survives_missed_changes_and_lost_responses(explore):
    only = [*CHANGE_IS_MISSED, "lost during step 1"]
    report = explore("states.yaml", steps=2, only=only, recovery=LONG)

    outcomes = outcomes_of(report)
    assert (report.outcome, report.count("flaky")) == ("passed", 0), summary_of(report)
    assert [outcomes[each] for each in CHANGE_IS_MISSED] == ["passed", "passed"], outcomes
    # Whether a write is repeated depends on the controller's speed, so only these are certain.
    for write in ("create configmaps/default/mine", "patch databases/default/mine/status"):
        assert outcomes.get(f"lost at app {write}") == "passed", outcomes


NEEDS_NEW_KOPF = needs_installed(".cache/kopf-1.45.2")
STALE = "stale at app list databases after step 3 as of step 1"
CONFLICT = "conflict at app patch databases/default/mine"
AT_DELETION = f"{CONFLICT} in step 2"


@pytest.mark.long
@NEEDS_NEW_KOPF
def test_kopf_1_45_2_writes_the_status_of_a_deleted_object_to_its_successor(explore):
    report = explore(
        "replaced.yaml",
        steps=2,
        variables={"OPERATOR": "-m kopf run -A records_size.py"},
        only="race at app patch databases/default/mine/status",
        recovery=SHORT,
    )

    assert only_finding(report).differences == (
        Difference("wrong", "Database default/mine", "status.create.size", "1", "2"),
    )


@pytest.mark.long
@NEEDS_NEW_KOPF
def test_update_with_a_version_survives_a_race_and_a_late_arrival(explore):
    names = [f"{it} at app update databases/default/mine/status" for it in ("race", "late")]
    variables = {"OPERATOR": "versions.py"}
    report = explore("replaced.yaml", steps=2, variables=variables, only=names, recovery=LONG)

    assert_passed(report, names)


@pytest.mark.long
@NEEDS_OLD_KOPF
def test_kopf_1_37_1_overwrites_another_finalizer(explore):
    variables = {"KOPF": "1.37.1", "HANDLERS": "with_finalizer.py"}
    report = explore("kopf.yaml", steps=1, variables=variables, only=CONFLICT, recovery=LONG)

    assert only_finding(report).title.startswith("app removes another client's finalizer from")


@pytest.mark.long
@NEEDS_NEW_KOPF
def test_controller_with_a_stale_list_deletes_the_child_of_the_new_parent(explore):
    variables = {"DELETES": "by-name"}
    report = explore("recreated.yaml", steps=3, variables=variables, only=STALE, recovery=LONG)

    assert only_finding(report).title == (
        "app deletes ConfigMap default/mine if app restarts after step 3, and its list of"
        " databases shows the state after step 1"
    )


@pytest.mark.long
@NEEDS_NEW_KOPF
@pytest.mark.parametrize("bug", ["all-finalizers", "first-finalizer"])
def test_controller_that_removes_another_finalizer_at_a_deletion_is_found(explore, bug):
    variables = {"DELETES": bug}
    report = explore(
        "recreated.yaml", steps=2, variables=variables, only=AT_DELETION, recovery=LONG
    )

    assert only_finding(report).title.startswith("app removes another client's finalizer from")


@pytest.mark.long
@NEEDS_NEW_KOPF
def test_controller_with_preconditions_survives_a_stale_list_and_a_conflict(explore):
    names, variables = [STALE, CONFLICT, AT_DELETION], {"DELETES": "by-owner"}
    report = explore("recreated.yaml", steps=3, variables=variables, only=names, recovery=LONG)

    assert_passed(report, names)


@pytest.mark.long
@needs("kubectl")
def test_exit_after_a_fault_is_listed_with_its_last_lines(kube):
    words = "leader election lost"  # the trace shows no Lease, so they excuse nothing
    program = f"kubectl get secrets --watch -o name | xargs -rn1 kubectl get; echo {words}; exit 3"

    report = report_of(
        kube,
        program,
        ["kubectl create secret generic a"],
        only="cut at app event secrets/default/a",
    )

    assert report.outcome == "passed", summary_of(report)
    panics = [(each.text, each.log[-1]) for each in report.runs[0].panics]
    assert panics == [("exits (exit code 3)", words)]
    assert "PANIC  app exits" in summary_of(report)


@pytest.mark.long
@NEEDS_NEW_KOPF
def test_watch_that_survives_only_a_regular_end_is_found(kube):
    watch = "watch.Watch().stream(client.CoreV1Api().list_namespaced_secret, 'default')"
    reads = f"[client.CoreV1Api().read_namespace('default') for _ in {watch}]"
    code = (
        "import threading, time; from kubernetes import client, config, watch;"
        f" config.load_kube_config(); threading.Thread(target=lambda: {reads}).start();"
        " time.sleep(600)"
    )
    program = shlex.join([str(ROOT / ".cache/kopf-1.45.2/bin/python"), "-c", code])

    report = report_of(
        kube,
        program,
        ["kubectl create secret generic a", "kubectl create secret generic b"],
        only="cut at app event secrets/default/b",
        recovery=SHORT,
    )

    assert only_finding(report).title == (
        "app stops watching secrets if the connection of a watch of app breaks before the event of"
        " secrets/default/b"
    )


@pytest.mark.long
@NEEDS_KOPF
def test_sweep_leads_to_the_crash_that_loses_a_write(kube, monkeypatch):
    monkeypatch.setattr(sweeps, "SWEEPS_FROM_S", 0.0)
    program = f"{ROOT}/.cache/kopf-1.42.2/bin/python parts.py"
    steps = ["kubectl create -f database.yaml"]
    crd = "kopf-crd.yaml"  # without a status subresource, so the search awaits no status

    report = report_of(kube, program, steps, install=crd, faults="crash", recovery=SHORT)

    assert only_finding(report).run == "crash at app create configmaps/default/third"
    first, third, *_ = sorted(report.runs, key=lambda row: row.performed)
    assert (first.point.key[-5:], third.point.key[-5:]) == ("first", "third")
