"""A first scenario follows from an operator's manifests and samples."""

import shutil
from pathlib import Path

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.scaffold.draft import Draft
from conclave.tools.explore.scaffold.project import find_project
from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.settings.stand_in import FileOptions

SHOP = Path(__file__).parents[2] / "support" / "explored" / "shop"
SAMPLE = Path("config/samples/shelf.yaml")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(SHOP, tmp_path / "shop"))
    Path("config/default/kustomization.yaml").unlink()  # it would need kubectl


def guessed():
    draft = Draft(find_project((), None, None, ()), FileOptions())
    draft.guess_steps()
    drill = read_drill(draft.text(), "scenario.yaml", {})
    return [each.command for each in (*drill.setup, *drill.steps)]


def test_sample_without_values_gets_an_empty_spec_and_a_change_from_its_crd():
    SAMPLE.write_text(SAMPLE.read_text().replace("{size: 1}", ""))

    create, change, *_ = guessed()

    assert """-p '{"spec":{}}' -o yaml | kubectl apply -f -""" in create
    assert change.endswith("""'{"spec":{"size":2}}'""")


def test_count_in_a_list_is_changed_by_a_json_patch():
    spec = "{size: large, a/b: [{port: 80, minReplicas: 1, replicas: 2}]}"
    SAMPLE.write_text(SAMPLE.read_text().replace("{size: 1}", spec))

    assert guessed()[1].endswith(
        """--type json -p '[{"op":"add","path":"/spec/a~1b/0/replicas","value":3}]'"""
    )


def test_sample_with_a_generated_name_gets_a_fixed_one():
    SAMPLE.write_text(SAMPLE.read_text().replace("name: mine", "generateName: mine-"))

    create, change, delete, _ = guessed()

    assert create.endswith("""'{"metadata":{"name":"mine-1"}}' -o yaml | kubectl apply -f -""")
    assert change.startswith("kubectl patch shelf.shop.example.com mine-1 -n default ")
    assert delete == "kubectl delete shelf.shop.example.com mine-1 -n default --ignore-not-found"


def test_namespace_of_a_sample_is_created_first():
    SAMPLE.write_text(SAMPLE.read_text().replace("mine", "mine, namespace: team"))

    assert guessed()[:2] == ["kubectl create namespace team", f"kubectl apply -f {SAMPLE}"]


def test_second_sample_of_the_same_object_is_left_out():
    shutil.copy(SAMPLE, SAMPLE.with_name("a shelf: #1.yaml"))

    assert ["'config/samples/a shelf: #1.yaml'" in each for each in guessed()] == 4 * [True]


@pytest.mark.parametrize(
    ("directory", "run"), [("bin", "bin/helm-operator"), ("path", "helm-operator")]
)
def test_helm_project_of_operator_sdk_runs_its_usual_program(monkeypatch, directory, run):
    for each in ("helm-charts", "path"):
        Path(each).mkdir()
    Path("watches.yaml").touch()
    Path("bin/manager").rename(f"{directory}/helm-operator")
    monkeypatch.setenv("PATH", str(Path("path").resolve()))

    assert find_project((), None, None, ()).run == f"{run} run"


def test_missing_program_is_explained():
    Path("bin/manager").unlink()

    with pytest.raises(BadRequest, match="bin/manager does not exist"):
        guessed()
