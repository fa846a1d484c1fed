"""A search says that an operator is stuck at a call to its pod.

`test_stand_in_search` has the searches that get further with `images`.
"""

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

QUEUES = Path(__file__).parents[2] / "support" / "explored" / "queues"
OPERATOR = f"{sys.executable} queue_operator.py"
BROKER = f"{sys.executable} broker.py"
CREATE = "sed 's/, storageClass: fast//' queue.yaml | kubectl apply -n mail -f -"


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


def queue_scenario(images, operator=OPERATOR, steps=({"exec": CREATE},), recovery="5s"):
    return {
        "kubernetes": {"install": ["install.yaml"], "images": images},
        "services": {"operator": {"run": operator, "deployment": "queue-operator"}},
        "steps": list(steps),
        "recovery": recovery,
    }


@pytest.mark.long
def test_search_without_images_says_where_the_operator_is_stuck(conclave, tmp_path):
    (tmp_path / "s.yaml").write_text(yaml.safe_dump(queue_scenario({})))
    only = "--only=crash at operator create services/mail/mine"
    reports = "--report=r.json", "--junit=r.xml", "--html=r.html"

    result = conclave("explore", "s.yaml", only, *reports)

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


@pytest.mark.long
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
