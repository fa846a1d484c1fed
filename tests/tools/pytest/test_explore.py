"""`conclave_cluster.explore`: its arguments, and the result of the test that calls it."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.backend.attempt import error_text
from conclave.tools.pytest.explore import choice_of, require_pass, scenario_of, service_plan
from tests.support import small_bank
from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.search_report import found, inconclusive

TESTS = f"""
import sys
from urllib.request import urlopen

import pytest

from conclave import DrillCluster

pytestmark = pytest.mark.conclave(nodes=1)
BANK = [sys.executable, {small_bank.__file__!r}, "{{port}}"]

def open_accounts(cluster):
    cluster.kv.put("bank/a", "100")
    cluster.kv.put("bank/b", "0")

def total(cluster):
    return int(cluster.kv.get("bank/a")) + int(cluster.kv.get("bank/b"))

def total_is_100(cluster, bank):
    assert total(cluster) == 100, "money is lost"

async def move(cluster, bank):
    urlopen(f"http://127.0.0.1:{{bank.port}}/move")

def test_finding(conclave_cluster_session):
    conclave_cluster_session.explore(
        BANK,
        move,
        setup=open_accounts,
        expect=total_is_100,
        only="crash at app put bank/a",
        timeout="4s",
    )

def test_pass(conclave_cluster_session):
    report = conclave_cluster_session.explore(
        BANK,
        move,
        setup=open_accounts,
        expect=lambda cluster, bank: cluster.kv.get("bank/b") == b"10",
        only="crash at app range bank/",
    )
    assert [row.outcome for row in report.runs] == ["passed"]
    assert isinstance(conclave_cluster_session, DrillCluster)
    assert conclave_cluster_session.kv.get("bank/a") is None

def test_beside(conclave_cluster_session):
    only = ["lost at app put bank/a", "crash at app put bank/a"]
    report = conclave_cluster_session.explore(BANK, test=move, setup=open_accounts, only=only)
    assert [row.outcome for row in report.runs] == ["injected-error"] * 2
"""


def scenario(**given):
    usual = dict.fromkeys(("use", "setup", "expect", "timeout")) | {"allow_failure": False}
    return scenario_of(service_plan("./app", {}), {}, **usual | given)


def test_words_and_keys_become_a_service():
    keys = {"replicas": 2, "leads": "http://127.0.0.1:{port}/", "directory": Path("a")}

    plan = service_plan([Path("my app"), "{port}"], keys | {"ready_timeout": "2m"})

    assert (plan.run, plan.replicas, plan.directory) == ("'my app' '{port}'", 2, "a")
    assert (plan.ready.tcp, plan.ready.timeout_ms) == ("tcp://127.0.0.1:{port}", 120_000)
    assert plan.leads.http == keys["leads"]


def test_one_name_is_the_same_as_a_list_of_it():
    name = "lost at app put a #2"

    assert choice_of(name, "lost, crash") == choice_of([name], ["lost", "crash"])


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: service_plan("./app", {"replica": 2}), "unknown field `replica`"),
        (lambda: scenario(use="./test.sh"), "scenario must be a function"),
        (lambda: scenario(expect=lambda *_: (yield)), "expect must be a function without yield"),
        (lambda: scenario(allow_failure=True), "allow_failure requires a scenario"),
        (lambda: scenario(test=["a", "b"]), "one shell command or one function"),
        (lambda: scenario(test="a", use=print), "cannot be used together"),
        (lambda: choice_of("crash", ()), "is not a valid run name"),
    ],
)
def test_argument_that_cannot_work_is_refused(call, message):
    with pytest.raises(BadRequest, match=message):
        call()


def test_inconclusive_search_fails_the_test():
    with pytest.raises(AssertionError, match=r"INCONCLUSIVE  clean run 1") as failure:
        require_pass(inconclusive())

    assert "connection refused" in str(failure.value)
    assert failure.value.report == inconclusive()


def test_search_that_has_not_shown_all_warns():
    runs = tuple(row for row in found().runs if row.outcome != "failed")

    with pytest.warns(pytest.PytestWarning, match=r"(?s)FLAKY.*NOT REACHED.*requests from audit"):
        require_pass(replace(found(), outcome="passed", findings=(), runs=runs))


def test_error_in_a_library_names_the_line_of_the_user():
    with pytest.raises(ValueError, match="Expecting") as failure:
        json.loads("?")

    first, last = error_text(failure.value).splitlines()
    assert "Expecting value" in first
    assert last.endswith(f'test_explore.py:{failure.tb.tb_lineno}: json.loads("?")')


def test_fixtures_do_not_load_the_search():
    program = "import sys, conclave.tools.pytest.clusters; print(*sys.modules)"

    loaded = subprocess.check_output([sys.executable, "-c", program], text=True)

    assert "conclave.tools.explore" not in loaded


@pytest.mark.long
@pytest.mark.e2e
def test_finding_fails_its_test_and_a_correct_run_passes(tmp_path):
    home = ConclaveHome(tmp_path)
    (tmp_path / "test_it.py").write_text(TESTS)
    environment = {key: it for key, it in home.environment.items() if not key.startswith("PYTEST")}
    try:
        output = subprocess.run(
            [sys.executable, "-m", "pytest", "--junitxml=it.xml"],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=6 * DEADLINE_S,
        ).stdout
    finally:
        home.close()

    finding, correct, beside = ElementTree.parse(tmp_path / "it.xml").iter("testcase")
    assert [*correct, *beside] == [], output
    line = 1 + TESTS[: TESTS.index("money is lost")].count("\n")
    for text in (
        "the expectation fails if app crashes after its put of bank/a",
        "AssertionError: money is lost",
        "assert 90 == 100",
        f"at test_it.py:{line}: assert total(cluster) == 100",
        "only='crash at app put bank/a'",
    ):
        assert text in finding.findtext("failure")
    assert "`conclave status` of" not in output
    assert list(tmp_path.glob("conclave-explore-*")) == []
