"""`conclave explore --test` finds a retry that writes twice, and nothing in its twin."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH
from tests.support.explored_plane import EXPLORED, ROOT

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(600)]

TICKETS = ROOT / "docs/guide/examples/tickets"
SELL, NEW = (f"python -B -m unittest tickets_test -k {each}" for each in ("sell", "new"))


@pytest.fixture
def explore(tmp_path):
    home = ConclaveHome(tmp_path)

    def run(*words, **variables):
        path = f"{Path(sys.executable).parent}:{SEARCH_PATH}"
        done = subprocess.run(
            home.command("explore", "--json", *words),
            env=home.environment | {"PATH": path, **variables},
            cwd=TICKETS,
            capture_output=True,
            text=True,
        )
        assert done.stdout, done.stderr
        return done.returncode, json.loads(done.stdout)

    yield run
    home.close()


def outcomes(report):
    return [run["outcome"] for run in report["runs"]]


def test_retry_that_writes_twice_is_found(explore):
    code, report = explore("--faults", "lost", "--test", NEW, "--test", SELL)

    (finding,) = report["findings"]
    assert (code, [each["outcome"] for each in report["tests"]]) == (11, ["skipped", "found"])
    assert "AssertionError: 2 tickets are sold" in finding["detail"]
    again = ["--test", SELL, "--only", "lost at test put show-*/sold"]
    assert shlex.split(finding["command"])[2:] == again


@pytest.mark.long
def test_twin_that_returns_the_error_has_no_finding(explore):
    code, report = explore("--test", SELL, ATTEMPTS="1")

    assert (code, sorted(outcomes(report))) == (0, ["injected-error"] * 4 + ["passed"] * 3)


@pytest.mark.long
def test_test_as_a_program_passes_but_its_failure_is_shown(explore):
    code, report = explore("--faults", "lost", "--", *SELL.split())

    assert code == 0
    assert "2 tickets are sold" in report["notes"][0]
    assert "--test" in report["notes"][1]


@pytest.mark.long
@NEEDS_ALL
def test_generated_namespace_is_recognised_on_a_bare_api_server(explore, tmp_path):
    (tmp_path / "bare.yaml").write_text("kubernetes: {controllers: false}")
    test = f"sh {EXPLORED}/passwords.sh"

    code, report = explore(
        str(tmp_path / "bare.yaml"), "--faults", "lost", "--test", test, BUG="blind-retry"
    )

    (finding,) = report["findings"]
    assert (code, outcomes(report)) == (11, ["injected-error", "failed"])
    assert finding["run"] == "lost at test create secrets/test-*/test-"
    assert finding["detail"][-1].startswith("too many Secrets")
