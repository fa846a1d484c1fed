"""`conclave explore` finds each planted bug, and nothing in the correct programs.

`make test-languages` builds the programs and runs these tests. See `README.md`.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import SEARCH_PATH

pytestmark = pytest.mark.e2e

HERE = Path(__file__).parent
SETTINGS_CRASH = "crash at operator patch configmaps/default/mine"
BUGS = {
    # The value of BUG: the library, the run, and a part of the finding's title.
    "missed-rollout": ("controller-runtime", SETTINGS_CRASH, "Deployment default/mine"),
    "new-password": ("controller-runtime", "down at operator step 2", "Secret default/mine"),
    "replaced-claim": (
        "controller-runtime",
        "down at operator step 2",
        "PersistentVolumeClaim default/mine",
    ),
    "stale-condition": ("controller-runtime", SETTINGS_CRASH, "observedGeneration"),
    "create-twice": (
        "java-operator-sdk",
        "crash at operator create configmaps/default/mine",
        "Database default/mine",
    ),
    "no-transaction": ("jetcd", "crash at bank put balance", "step 3 fails"),
    "no-retry": (
        "kube-rs",
        "reject at operator patch configmaps/default/mine",
        "ConfigMap default/mine is missing",
    ),
}
PASSED_RUNS_MIN = {"controller-runtime": 65, "java-operator-sdk": 35, "jetcd": 25, "kube-rs": 35}
"""A little less than a whole search has, because some requests depend on timing."""
ENVTEST = HERE.parents[1] / ".cache/languages/controller-runtime/suite.test"
TESTS = {
    # The directory: the options, and the test's line that shows the bug.
    "clientv3": (["--test", "go test ./..."], "2 tickets are sold"),
    "controller-runtime/suite": (["--kube", "--test", str(ENVTEST)], "too many Secrets"),
}


@pytest.fixture
def explore(tmp_path):
    """Searches a library's scenario or test, and returns the report."""
    home = ConclaveHome(tmp_path)
    path = f"{Path(sys.executable).parent}:{SEARCH_PATH}"

    def run(library, *options, bug="", settings=""):
        scenario = tmp_path / "scenario.yaml"
        if "--test" not in options:
            scenario.write_text((HERE / library / scenario.name).read_text() + settings)
            options = (str(scenario), *options)
        html = tmp_path / "report.html"
        done = subprocess.run(
            home.command("explore", "--json", "--html", str(html), *options),
            env=home.environment | {"PATH": path, "BUG": bug, "CGO_ENABLED": "0"},
            cwd=HERE / library,
            capture_output=True,
            text=True,
        )
        assert done.stdout, done.stderr
        html.with_suffix(".json").write_text(done.stdout)
        return json.loads(done.stdout) | {"html": str(html)}

    yield run
    home.close()


def summary_of(report):
    titles = [finding["title"] for finding in report["findings"]]
    runs = [run for run in report["runs"] if run["outcome"] != "passed"]
    return json.dumps([report["html"], report["reason"], report["detail"], titles, runs], indent=1)


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_is_found(explore, bug):
    library, run, title = BUGS[bug]

    report = explore(library, "--only", run, bug=bug, settings="recovery: 5s\n")

    assert (report["exit_code"], len(report["findings"])) == (11, 1), summary_of(report)
    assert title in report["findings"][0]["title"], summary_of(report)


@pytest.mark.parametrize("library", PASSED_RUNS_MIN)
def test_correct_program_passes_a_whole_search(explore, library):
    report = explore(library)

    outcomes = Counter(run["outcome"] for run in report["runs"])
    assert (report["exit_code"], report["findings"]) == (0, []), summary_of(report)
    assert outcomes.keys() <= {"passed", "not-reached"}, summary_of(report)
    assert outcomes["passed"] >= PASSED_RUNS_MIN[library], summary_of(report)


@pytest.mark.parametrize("directory", TESTS)
def test_retry_that_writes_twice_is_found_by_a_test(explore, directory):
    options, line = TESTS[directory]

    report = explore(directory, *options, bug="blind-retry")

    assert (report["exit_code"], len(report["findings"])) == (11, 1), summary_of(report)
    assert line in "\n".join(report["findings"][0]["detail"]), summary_of(report)


@pytest.mark.parametrize("directory", TESTS)
def test_error_that_reaches_a_test_is_not_a_finding(explore, directory):
    report = explore(directory, *TESTS[directory][0])

    lost = {run["outcome"] for run in report["runs"] if run["fault"] == "lost"}
    assert (report["exit_code"], lost) == (0, {"injected-error"}), summary_of(report)
