"""A search says that an operator is stuck at a call to its pod. With `images`, it gets further."""

import json
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from conclave.tools.kube.stand_in.namespaces import refusal
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH

pytestmark = [
    NEEDS_ALL,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(refusal()), reason="needs user namespaces"),
]

QUEUES = Path(__file__).parents[1] / "support" / "explored" / "queues"
OPERATOR = f"{sys.executable} queue_operator.py"
BROKER = f"{sys.executable} broker.py"
CREATE = "sed 's/, storageClass: fast//' queue.yaml | kubectl apply -n mail -f -"
CRASH = "crash before operator create secrets/mail/mine"


@pytest.fixture
def conclave(clusters, tmp_path):
    home = ConclaveHome(tmp_path)
    home.environment |= {"PATH": SEARCH_PATH}
    shutil.copytree(QUEUES, tmp_path, dirs_exist_ok=True)

    def run(*words):
        return subprocess.run(
            home.command(*words), env=home.environment, cwd=tmp_path, capture_output=True, text=True
        )

    yield run
    home.close()


@pytest.fixture
def explore(conclave, tmp_path):
    def run(*options, images=None, operator=OPERATOR, steps=({"exec": CREATE},)):
        scenario = {
            "kubernetes": {"install": ["install.yaml"], "images": images or {}},
            "services": {"operator": {"run": operator, "deployment": "queue-operator"}},
            "steps": list(steps),
            "recovery": "5s",
        }
        (tmp_path / "s.yaml").write_text(yaml.safe_dump(scenario))
        return conclave("explore", "s.yaml", *options)

    return run


def test_search_without_images_says_where_the_operator_is_stuck(explore, tmp_path):
    reports = "--report=r.json", "--junit=r.xml", "--html=r.html"

    result = explore("--only=crash at operator create services/mail/mine", *reports)

    assert result.returncode == 0, result.stdout + result.stderr
    said = " ".join(result.stderr.split())
    assert (
        "step 1: 3 writes to services, statefulsets and 1 more; Queue mine has Ready=False" in said
    )
    assert "STUCK the operator is stuck after step 1" in said
    assert "cannot connect to Pod mail/mine-0 on port 8080: fake pods run no program" in said
    assert """add 'images: {"*/broker:*": PROGRAM}' to 'kubernetes'""" in said
    assert "not tested: the operator is stuck after step 1" in result.stdout
    report = json.loads((tmp_path / "r.json").read_text())
    assert [each["kind"] for each in report["stuck"]] == ["connection", "error", "condition"]
    skipped = ElementTree.parse(tmp_path / "r.xml").find(".//testcase[@name='progress']/skipped")
    assert skipped.get("message") == "the operator is stuck after step 1"
    assert "NO FINDING, STUCK" in (tmp_path / "r.html").read_text()


def test_search_with_images_finds_the_bug_behind_the_call(explore):
    result = explore("--json", f"--only={CRASH}", images={"*/broker:*": BROKER})

    report = json.loads(result.stdout)
    assert (result.returncode, report["stuck"]) == (11, []), report
    assert report["progress"][0]["text"].endswith("Queue mine has Ready=True; 1 of 1 pod ready")
    assert report["findings"][0]["title"].startswith("Secret mail/mine is missing after step 1")


def test_fixed_operator_passes_with_images(explore):
    only = f"--only={CRASH}", "--only=lost at operator create secrets/mail/mine"

    result = explore("--json", *only, images={"broker": BROKER}, operator=f"{OPERATOR} fixed")

    report = json.loads(result.stdout)
    assert [each["outcome"] for each in report["runs"]] == ["passed", "passed"], report
    assert (report["stuck"], report["masks"]) == ([], [])


def test_failed_expectation_names_the_program_that_exits(explore):
    crashes = {"command": "kubectl get pods -n mail | grep CrashLoopBackOff", "timeout": "5m"}
    ready = {"command": "kubectl get secret mine -n mail", "timeout": "1s"}
    steps = {"exec": CREATE}, {"expect": crashes}, {"expect": ready}
    broken = f"{sys.executable} -c 'raise SystemExit(\"no licence\")'"

    result = explore(images={"broker": broken}, steps=steps)

    assert result.returncode == 12
    assert "the program in Pod mail/mine-0 exits with code 1: no licence" in result.stdout


def test_written_scenario_gets_the_watched_namespace_and_the_storage_class(conclave, tmp_path):
    parts = "--install=install.yaml", f"--run={OPERATOR}", "--sample=queue.yaml"

    result = conclave("kube", "scenario", "--json", *parts, f"--image=broker={BROKER}")

    written = json.loads(result.stdout)
    assert written["fixed"] == [
        "the steps use the namespace mail, which the operator watches",
        "'setup' creates the missing storage class fast",
    ]
    assert written["steps"][0] == "kubectl apply -f queue.yaml -n mail"
    assert written["stuck"] == []
    assert written["progress"][1]["text"].endswith("Ready=True; 2 of 2 pods ready")
    assert yaml.safe_load((tmp_path / "scenario.yaml").read_text())["kubernetes"]["images"]
