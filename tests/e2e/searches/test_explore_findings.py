"""`conclave explore` finds known bugs of real client libraries, and their twins pass.

`tests/support/explored/README.md` describes the programs.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.conclave_process import ConclaveHome
from tests.support.weakness import build_go

pytestmark = pytest.mark.e2e

ROOT = Path(__file__).parents[3]
EXPLORED = ROOT / "tests" / "support" / "explored"
ELECTION, MUTEX, PATRONI = (EXPLORED / f"{name}.yaml" for name in ("election", "mutex", "patroni"))
MIGRATION = EXPLORED / "migration.sh"

SHORT = "5s"
"""Each run with a bug waits this long. A clean run needs one request in that time."""
LONG = "60s"
CANDIDATE_CRASHES = "crash at app range setting"
CAMPAIGN_IS_LOST = "lost at app txn election/app/*"
LOCK_IS_LOST = "lost at app txn lock/*"
WATCH_IS_COMPACTED = "gap at app watch /service/demo/"


def needs_etcd3(package):
    found = shutil.which("node") and (ROOT / "node_modules" / package).exists()
    return pytest.mark.skipif(not found, reason=f"needs node, and {package} as .ci/run installs it")


def needs_patroni(version):
    places = (ROOT / ".cache" / f"patroni-{version}", Path("/usr/lib/python3/dist-packages/etcd"))
    return pytest.mark.skipif(
        not all(each.exists() for each in places),
        reason=f"needs Debian's patroni and python3-etcd, and {version} as .ci/run installs it",
    )


@pytest.fixture
def explore(tmp_path):
    """Runs a search with these environment variables, and returns its report."""
    home = ConclaveHome(tmp_path)
    path = f"{Path(sys.executable).parent}:{home.environment['PATH']}"

    def run(file, only="", *more, **variables):
        options = ("--only", only) if only else ()
        words = [file.name] if file.suffix == ".yaml" else ["--", f"./{file.name}"]
        done = subprocess.run(
            home.command("explore", "--json", *options, *more, *words),
            env=home.environment | {"PATH": path, "LIMIT": LONG} | variables,
            cwd=file.parent,
            capture_output=True,
            text=True,
        )
        assert done.stdout, done.stderr
        report = json.loads(done.stdout)
        assert done.returncode == report["exit_code"]
        return report

    yield run
    home.close()


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    return str(build_go(tmp_path_factory.mktemp("built"), EXPLORED / "mutex.go").parent)


def summary_of(report):
    return json.dumps([report[key] for key in ("reason", "detail", "runs")], indent=1)


def only_finding(report):
    assert (report["exit_code"], len(report["findings"])) == (11, 1), summary_of(report)
    return report["findings"][0]


def assert_passed(report):
    outcomes = [run["outcome"] for run in report["runs"]]
    assert (report["exit_code"], outcomes) == (0, ["passed"]), summary_of(report)


@pytest.mark.long
@needs_etcd3("etcd3-1.1.1")
def test_etcd3_1_1_1_has_two_leaders_after_a_waiting_candidate_crashes(explore):
    finding = only_finding(explore(ELECTION, CANDIDATE_CRASHES, ETCD3="etcd3-1.1.1"))

    assert finding["kind"] == "two-leaders"
    assert "app-2 crashes" in finding["title"]
    assert "app-1 and app-3 were leaders at the same time" in "\n".join(finding["detail"])


@pytest.mark.long
@needs_etcd3("etcd3")
def test_etcd3_1_1_2_keeps_one_leader_after_a_waiting_candidate_crashes(explore):
    assert_passed(explore(ELECTION, CANDIDATE_CRASHES, ETCD3="etcd3"))


@pytest.mark.long
@needs_etcd3("etcd3")
def test_etcd3_1_1_2_has_no_leader_after_the_response_to_a_campaign_is_lost(explore):
    finding = only_finding(explore(ELECTION, CAMPAIGN_IS_LOST, ETCD3="etcd3", LIMIT=SHORT))

    assert finding["kind"] == "no-leader"
    assert "app-1 loses the response" in finding["title"]


@pytest.mark.long
def test_mutex_of_clientv3_stays_locked_after_its_response_is_lost(explore, built):
    report = explore(MUTEX, LOCK_IS_LOST, BUILT=built, SESSION="process", LIMIT=SHORT)

    finding = only_finding(report)
    assert finding["title"].startswith("step 2 hangs if app-1 loses the response")
    requests = {(each["service"], each["verb"]) for each in finding["trace"]["records"]}
    assert ("app-2", "watch") in requests
    assert ("app-1", "delete") not in requests


@pytest.mark.long
def test_mutex_with_a_session_for_each_request_is_released(explore, built):
    assert_passed(explore(MUTEX, LOCK_IS_LOST, BUILT=built, SESSION="request"))


@pytest.mark.long
@needs_patroni("4.0.6")
def test_patroni_4_0_6_keeps_an_old_cache_after_a_compaction(explore):
    finding = only_finding(explore(PATRONI, WATCH_IS_COMPACTED, PATRONI="4.0.6", LIMIT=SHORT))

    assert finding["title"].startswith("step 2 fails if the history is compacted")


@pytest.mark.long
@needs_patroni("4.0.7")
def test_patroni_4_0_7_reads_again_after_a_compaction(explore):
    assert_passed(explore(PATRONI, WATCH_IS_COMPACTED, PATRONI="4.0.7"))


@pytest.mark.long
def test_whole_search_finds_a_migration_that_is_marked_as_done_too_early(explore):
    report = explore(MIGRATION)

    assert only_finding(report)["title"].startswith("the second run fails if app crashes before")
    assert {run["name"]: run["outcome"] for run in report["runs"]} == {
        "crash before app put schema": "failed",
        **{f"{each} at app put schema": "passed" for each in ("crash", "lost", "reject", "delay")},
    }


@pytest.mark.long
def test_late_put_overwrites_the_next_one(explore):
    report = explore(EXPLORED / "writer.yaml", "late at app put state", MODE="put", LIMIT=SHORT)

    finding = only_finding(report)
    assert (
        finding["title"]
        == "step 1 fails if app's put of state times out in the network, and is applied late"
    )
    assert "a transaction on the revision" in finding["cause"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("first", "only"),
    [
        (r"printf '\nput k/a 1\nput k/b 1\n\n\n' | etcdctl txn", "late at app txn k/a"),
        ("etcdctl del --prefix k/", "late at app delete k/"),
    ],
)
def test_late_write_waits_for_a_change_of_any_of_its_keys(explore, tmp_path, first, only):
    run = (
        f"until {first}; do :; done; until [ -e $TMPDIR/go ]; do sleep .1; done; etcdctl put k/b 2"
    )
    scenario = {
        "recovery": "2s",
        "setup": "etcdctl put k/a 0",
        "services": {"app": {"run": f"{run}; sleep 600"}},
        "steps": [{"exec": "touch $TMPDIR/go"}, {"expect": "etcdctl get k/b | grep -x 2"}],
    }
    (tmp_path / "keys.yaml").write_text(json.dumps(scenario))

    assert only_finding(explore(tmp_path / "keys.yaml", only))["title"].startswith("step 2 fails")


@pytest.mark.long
def test_second_run_of_a_program_does_not_hide_a_late_write(explore, tmp_path):
    script = tmp_path / "once.sh"
    script.write_text("#!/bin/sh\nuntil etcdctl put a busy; do :; done; etcdctl put a ok\n")
    script.chmod(0o700)
    options = "--expect", "etcdctl get a | grep -x ok", "--step-timeout", SHORT

    finding = only_finding(explore(script, "late at app put a", *options))

    assert finding["title"].startswith("the expectation fails")


def test_late_transaction_on_the_revision_changes_nothing(explore):
    assert_passed(explore(EXPLORED / "writer.yaml", "late at app txn state", MODE="txn"))


@pytest.mark.long
def test_watch_that_resumes_after_its_header_skips_its_backlog(explore):
    file = EXPLORED / "follower.yaml"

    finding = only_finding(explore(file, "cut at app event state", MODE="header", LIMIT=SHORT))

    assert finding["title"] == "step 2 fails if a watch of app ends before the event of state"


def test_watch_that_resumes_after_its_last_event_misses_nothing(explore):
    assert_passed(explore(EXPLORED / "follower.yaml", "cut at app event state", MODE="event"))
