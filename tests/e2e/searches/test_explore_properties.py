"""`conclave explore` checks the properties of a controller on a real control plane.

`tests/tools/explore/properties/test_searches.py` finds its other planted bugs in memory.
"""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from tests.support.control_plane import NEEDS_ALL
from tests.support.explored_plane import (
    NEEDS_KOPF,
    ROOT,
    explored_plane,
    only_finding,
    remarks_of,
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


@pytest.fixture(scope="module")
def kube(clusters, tmp_path_factory):
    with explored_plane(tmp_path_factory.mktemp("home")) as lent:
        yield lent


def search(kube, bugs, **options):
    return report_of(
        kube, CONTROLLER, CREATE, install="queue-crd.yaml", env={"BUG": bugs}, **options
    )


@pytest.mark.long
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


def test_exit_after_a_change_is_found_with_its_log(kube):
    only = "updates of Queue default/mine spec.comment"

    finding = only_finding(search(kube, "reads-comment", only=only, properties="alive,updates"))

    assert finding.title == "app exits (exit code 1) after spec.comment is set"
    assert "invalid literal for int()" in "\n".join(finding.log)


@pytest.mark.long
def test_second_job_tries_the_fields_during_a_slow_clean_run(kube, tmp_path, monkeypatch):
    for name in ("queues.py", "queue_controller.py", "queue.yaml", "queue-crd.yaml"):
        shutil.copy(name, tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    (tmp_path / "slow.yaml").write_text(
        "kubernetes: {install: [queue-crd.yaml]}\n"
        f"services: {{operator: {{run: {CONTROLLER}}}}}\n"
        f"steps: [exec: {CREATE}, exec: sleep 30]\n"
    )
    options = "--faults none --properties updates --jobs 2 --for 90s --min-coverage 3 --json"
    command = [f"{sys.prefix}/bin/conclave", "explore", "slow.yaml", *options.split()]

    search = subprocess.run(command, capture_output=True, text=True)

    assert search.returncode == 0, search.stdout + search.stderr


@pytest.mark.long
def test_lock_in_a_config_map_ends_with_its_holder(kube):
    only = "crash at app create configmaps/default/mine"

    report = search(kube, "old-lock", only=only)

    assert [(it.outcome, it.reason) for it in report.runs] == [("passed", "")], summary_of(report)
    assert not [each for each in report.masks if "lock" in each.object]


@pytest.mark.long
def test_ignored_change_is_found(kube):
    only = "updates of Queue default/mine spec.owner"

    finding = only_finding(search(kube, "ignores-owner", only=only, recovery="1s"))

    assert finding.title == "ConfigMap default/mine is not updated after spec.owner is changed"
