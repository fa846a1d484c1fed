"""`--at`, `--rev` and `--history` on real clusters, and the commands that a refusal offers."""

import json
import shlex
import time
from datetime import UTC, datetime

import pytest

from conclave import Cluster, NotExact
from conclave.cluster.entry.operations import Operations
from conclave.cluster.methods.data import RestoreKeys
from conclave.tools.cli.framework.exit import Exit
from tests.support.home import at_home
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, pytest.mark.long]
UP = ("up", "1", "--ports", "auto")


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


@pytest.fixture
def backups(home):
    """Of the running cluster `default`, in which the key `a` is 1 at revision 2 and 2 at 3."""
    directory = str(home.directory / "my backups")
    home.done(*UP, "--backup-every", "1h", "--backup-to", directory)
    cluster = Cluster("default")
    until(lambda: cluster.client.call("snapshot.flush")["saved"], "the first backup")
    for value in "12":
        cluster.kv.put("a", value)
    until(lambda: cluster.client.call("snapshot.flush")["saved"], "the changes")
    return directory


def value_in(home, name):
    return home.done("kv", "get", "a", "--print-value-only", "-c", name).strip()


def test_first_command_of_each_refusal_can_be_pasted(home, backups):
    file = str(home.directory / "a.db")
    for words in (
        ("snapshot", "status", backups),
        ("snapshot", "save", file),
        ("kv", "get", "a", "--timeout", "20s"),
        ("kv", "restore", "a", "--yes"),
        (*UP, "-c", "copy", "--from-snapshot", backups),
        ("snapshot", "restore", "latest", "--yes"),
    ):
        refused = home(*words, "--at", "1d")
        assert refused.returncode == Exit.USAGE, refused.stderr
        line = refused.stderr.split("  try: ")[1]
        assert line.startswith(f"conclave {shlex.join(words)} "), refused.stderr
        pasted = home.shell(line)
        assert "--rev" in line
        assert pasted.returncode == Exit.DONE or words[:2] == ("kv", "restore"), pasted.stderr


def test_up_takes_a_state_once(home, backups):
    seed = (*UP, "-c", "copy", "--from-snapshot", backups)
    [candidate] = home.document(*seed, "--rev", "9")["data"]["candidates"]
    assert candidate["command"].endswith("--json --rev 3")

    home.done(*seed, "--rev", "2")
    running = home(*seed, "--at", "1d")
    home.done("down", "-c", "copy")
    stopped = home(*seed, "--rev", "3")

    for again in running, stopped:
        assert (again.returncode, "were ignored" in again.stderr) == (Exit.DONE, True)
    assert value_in(home, "copy") == "1"


def test_plain_up_after_a_refused_state_does_not_start_empty(home, backups):
    home(*UP, "-c", "copy", "--from-snapshot", backups, "--at", "1d")

    refused = home("up", "-c", "copy")

    assert refused.returncode == Exit.USAGE, refused.stdout
    home.done("up", "-c", "copy", "--rev", "2")
    assert value_in(home, "copy") == "1"


def test_up_has_a_running_source_save_its_changes_first(home, backups):
    home.done("up", "--rolling", "--backup-lag", "10m")
    cluster = Cluster("default")
    until(lambda: cluster.client.call("snapshot.flush")["saved"], "the recording")
    cluster.kv.put("a", "3")
    time.sleep(1.1)  # a time may lack the writes of the second before it

    home.done(*UP, "-c", "copy", "--from-snapshot", backups, "--at", "0s")

    assert value_in(home, "copy") == "3"


def test_restore_without_a_cluster_names_the_command_that_creates_it(home, backups):
    at = datetime.now(UTC).isoformat()
    hint = home.document("snapshot", "restore", backups, "--at", at, "-c", "copy")["hint"]

    created = home.shell(f"{hint} -n 1 --ports auto")

    assert created.returncode == Exit.DONE, created.stderr
    assert value_in(home, "copy") == "2"


def test_python_gets_the_candidates_of_a_refused_seed(home, backups):
    with pytest.raises(NotExact) as refused:
        Cluster.up(1, ephemeral=True, seed_path=backups, seed_revision=9)
    [found] = refused.value.data["candidates"]
    state = {"seed_revision": found["revision"], "seed_history": found["history"]}

    with Cluster.up(1, ephemeral=True, seed_path=backups, **state) as copy:
        assert copy.kv.get("a") == b"2"


def test_plan_of_a_time_in_an_earlier_history_is_applied_from_that_history(home, backups):
    cluster, at = Cluster("default"), datetime.now(UTC).isoformat()
    cluster.client.call("snapshot.flush", times=True)
    cluster.restore_snapshot("latest", revision=2, keep_revisions=True)
    until(lambda: cluster.client.call("snapshot.flush")["saved"], "a backup of the new history")
    cluster.kv.put("a", "another revision 3")
    params = RestoreKeys(key="a", at=at)

    with Operations(cluster.client) as operations:
        plan = operations.restore_keys(RestoreKeys(key="a", at=at, dry_run=True))
        fixed = params.for_plan(plan)
        operations.restore_keys(fixed)

    assert (fixed.at, fixed.revision, cluster.kv.get("a")) == (None, 3, b"2")
    cluster.kv.put("a", "wrong")
    report = json.loads(
        home.done("kv", "restore", "a", "--history", plan["history"], "--yes", "--json")
    )
    assert (report["history"], cluster.kv.get("a")) == (plan["history"], b"2")
