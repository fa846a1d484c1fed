"""A drill with a Kubernetes control plane: its order, and what its commands reach."""

from conclave.tools.drill.run.services import in_order
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.run.environment import exec_variables


def test_control_plane_starts_before_what_needs_it():
    commands = {
        "operator": "./operator",
        "fake-nodes": "conclave kube exec fake-nodes",
        "controller-manager": "conclave kube exec controller-manager",
        "web": "python web.py",
        "api": "conclave kube exec apiserver -- --v=2",
    }

    ordered = in_order({name: ServicePlan(run=run) for name, run in commands.items()})

    assert list(ordered) == ["api", "fake-nodes", "controller-manager", "operator", "web"]


def test_commands_of_a_drill_reach_its_control_plane(tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "production")
    status = {
        "cluster": "default",
        "directory": str(tmp_path),
        "endpoints": ["127.0.0.1:2379"],
        "tls": None,
        "services": [],
        "engine": "conclave",
        "nodes": [],
    }
    without = exec_variables(status)["KUBECONFIG"]
    (tmp_path / "kube").mkdir()

    assert without == "production"
    assert exec_variables(status)["KUBECONFIG"] == str(tmp_path / "kube" / "programs.kubeconfig")


def test_commands_lose_other_clusters_only_to_a_control_plane(tmp_path, monkeypatch):
    others = {"KUBERNETES_SERVICE_HOST", "KUBERNETES_MASTER", "HELM_KUBEAPISERVER"}
    for name in others:
        monkeypatch.setenv(name, "production")
    status = {"cluster": "default", "directory": str(tmp_path), "endpoints": [], "tls": None}
    status |= {"services": [], "engine": "conclave", "nodes": []}
    without = exec_variables(status)
    (tmp_path / "kube").mkdir()

    assert others <= without.keys()
    assert others.isdisjoint(exec_variables(status))
