"""Drills with the programs of a real Kubernetes. They have no budgets, so a busy machine changes no
verdict."""

import pytest
import yaml

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.library import built_in
from conclave.tools.drill.report.archive import load_report
from conclave.tools.scenario.plan.file import write_drill
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH

pytestmark = [pytest.mark.e2e, NEEDS_ALL]
DEADLINE_S = 600.0


@pytest.fixture
def home(tmp_path):
    home = ConclaveHome(tmp_path)
    home.environment |= {"PATH": SEARCH_PATH, "HOME": str(tmp_path)}
    yield home
    home.close()


@pytest.mark.long
def test_rollout_ends_and_no_watch_misses_an_event(home):
    drill = yaml.safe_load(write_drill(built_in("kube-leader-kill")))
    for each in (drill, *drill["services"].values()):
        each.pop("budget", None)
    drill |= {"repeat": 1, "steady": {"operations_min": "1/s", "patience": "2m"}}
    # The probe `reconcile` becomes ready only if `setup` has made its object.
    drill["setup"] = "kubectl create deployment mine --image=none"
    mine = "--object /apis/apps/v1/namespaces/default/deployments/mine"
    drill["services"]["reconcile"] = {
        "run": f"conclave kube probe reconcile {mine}",
        "ready": {"http": "http://127.0.0.1:{port}/", "timeout": "2m"},
    }
    (home.directory / "short.yaml").write_text(yaml.safe_dump(drill, sort_keys=False))

    running = home.start("drill", "run", "--own", "short.yaml")
    output, errors = running.communicate(timeout=DEADLINE_S)

    assert running.returncode == Exit.DONE, output + errors
    (folder,) = (home.directory / "data" / "conclave" / "drills").glob("*-kube-leader-kill")
    report = load_report(folder)
    last = [each.text for each in report.injections if each.verb == "exec"][-1]
    assert "the rollout is complete and the watch delivered each write exactly once" in last
    assert {each.name for each in report.services} == set(drill["services"])


@pytest.mark.long
def test_option_starts_a_control_plane_before_setup_and_removes_it(home):
    drill = {
        "setup": {"exec": {"command": "kubectl get node fake-1", "timeout": "2m"}},
        "workload": {"writers": 1, "rate": "20/s"},
        "steady": {"operations_min": "1/s", "patience": "2m"},
        "steps": [{"kill": "fake-1"}, {"kill": "scheduler"}],
        "always": ["heal"],
    }
    (home.directory / "short.yaml").write_text(yaml.safe_dump(drill))
    home.done("up", "1", "--ports", "auto")

    running = home.start("drill", "run", "--kube", "short.yaml")
    output, errors = running.communicate(timeout=DEADLINE_S)

    assert running.returncode == Exit.DONE, output + errors
    assert "kill scheduler" in errors
    assert home.client().status()["services"] == []


@pytest.mark.parametrize("option", ["--target", "--endpoints"])
def test_external_etcd_gets_no_control_plane(home, option):
    refused = home("drill", "run", "--kube", "leader-kill", option, "unread")

    assert refused.returncode == Exit.USAGE
    assert f"{option} cannot be used with --kube" in refused.stderr
