"""The key `kubernetes` of drill files."""

import os
import subprocess

import pytest

from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import ClusterPlan, KubernetesPlan
from conclave.tools.scenario.plan.file import read_drill, write_drill
from conclave.tools.scenario.plan.service import settings_of
from conclave.tools.scenario.plan.validate import validate_new_cluster
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.run.cluster import cluster_config

USER = {"KUBECONFIG": "production", "TOKEN": "it's $ecret"}


def read(text, steps="[heal]", **options):
    return read_drill(f"{text}\nsteps: {steps}", "a.yaml", USER, **options)


@pytest.mark.parametrize(
    ("value", "plan"),
    [
        ("true", KubernetesPlan()),
        ("false", None),
        ("0", KubernetesPlan(nodes=0)),
        ("{fake-nodes: 3}", KubernetesPlan(nodes=3)),
        (
            "{nodes: 2, flags: --v=2, bin: k8s}",
            KubernetesPlan(nodes=2, flags=("--v=2",), bin="k8s"),
        ),
    ],
)
def test_key_is_read_and_written(value, plan):
    drill = read(f"kubernetes: {value}\nignore: [Secret default/db data.password]")

    assert (drill.kubernetes, drill.ignore) == (plan, ("Secret default/db data.password",))
    assert read_drill(write_drill(drill), "a.yaml", {}) == drill


@pytest.mark.parametrize(
    ("value", "said"),
    [
        ("yes", "expected true, false, or keys"),
        ("[1]", "expected true, false, or keys"),
        ("{node: 3}", "did you mean nodes"),
        ("{nodes: 1, fake_nodes: 2}", "specified twice"),
        ("1001", "at most 1000 fake nodes"),
    ],
)
def test_wrong_value_is_refused(value, said):
    with pytest.raises(BadDrill, match=said):
        read(f"kubernetes: {value}")


def test_steps_and_services_name_only_parts_that_exist():
    config = cluster_config(ClusterPlan(), "mine")
    text = "kubernetes: 2\nservices: {apiserver: {}, app: {run: app, depends_on: scheduler}}"

    validate_new_cluster(read(text, "[{kill: apiserver}, {pause: fake-2}]"), config)
    with pytest.raises(BadDrill, match="fake-3") as caught:
        validate_new_cluster(read(text, "[{kill: fake-3}]"), config)

    assert "kubernetes: {nodes:" in caught.value.hint


@pytest.mark.parametrize(
    ("key", "option", "seen"),
    [("true", False, "own"), ("false", True, "own"), ("false", False, "production")],
)
def test_kubeconfig_is_that_of_the_program(key, option, seen):
    service = {"run": 'echo "${KUBECONFIG} $COPY"', "env": {"COPY": "${TOKEN}:${KUBECONFIG}"}}
    text = f"kubernetes: {key}\nservices:\n  app:\n    run: '{service['run']}'\n"
    drill = read(
        f"{text}    env: {service['env']}", "\n- exec: cat ${KUBECONFIG}", kubernetes=option
    )
    settings = settings_of("app", drill.services["app"])

    environment = os.environ | {"KUBECONFIG": "own"} | settings.environment
    printed = subprocess.check_output(settings.run, env=environment, text=True)

    assert printed == f"{seen} it's $ecret:{seen}\n"
    assert variables_in(drill.steps).get("KUBECONFIG", "own") == seen
