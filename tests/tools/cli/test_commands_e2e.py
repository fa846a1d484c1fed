"""The command line against real clusters: real processes, sockets and disks, the real etcdctl.

One cluster serves most tests, which leave it ready behind them; those that end a cluster have their
own.
"""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import DEADLINE_S, ConclaveHome, first_lines
from tests.support.process_end import wait_ended

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConclaveHome]:
    """A home with a running three-node cluster."""
    home = ConclaveHome(tmp_path_factory.mktemp("shared"))
    try:
        home.done("up", "-n", "3")
        yield home
    finally:
        home.close()


@pytest.fixture(scope="module")
def passing(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConclaveHome]:
    """A home with a running cluster whose data go with it."""
    home = ConclaveHome(tmp_path_factory.mktemp("passing"))
    try:
        home.done("up", "--ephemeral")
        yield home
    finally:
        home.close()


@pytest.fixture
def cluster(shared: ConclaveHome) -> Iterator[ConclaveHome]:
    """The shared cluster, whole again after each test."""
    yield shared
    client = shared.client()
    client.start(["all"])
    client.wait("converged")
    client.wait("ready")


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    """A home without a cluster."""
    fresh = ConclaveHome(tmp_path)
    try:
        yield fresh
    finally:
        fresh.close()


def leader_of(home: ConclaveHome) -> str:
    return str(home.client().status()["leader"])


def processes_of(home: ConclaveHome) -> list[int]:
    """Supervisor and nodes."""
    status = home.client().status()
    return [status["supervisor"]["pid"], *(row["pid"] for row in status["nodes"] if row["pid"])]


def test_up_shows_where_the_time_went_and_what_to_do_next(home: ConclaveHome) -> None:
    result = home("up")

    assert result.returncode == Exit.DONE, result.stderr
    phases = [line[:29].strip() for line in result.stderr.splitlines() if line.startswith(" ✓")]
    assert phases[0] == "✓ supervisor started"
    assert "✓ 3 nodes serving" in phases
    assert phases[-1] == "✓ first write committed"
    assert result.stdout.startswith("Ready in ")
    assert "export ETCDCTL_ENDPOINTS=" in result.stdout


def test_up_continues_when_its_output_is_closed(home: ConclaveHome) -> None:
    """The reader of `conclave up -n 1 2>&1 | head -1` has gone before the cluster is ready."""
    ran = home.shell("conclave up -n 1 2>&1 | true; echo ${PIPESTATUS[0]}")

    assert ran.stdout == f"{int(Exit.PIPE_CLOSED)}\n"
    assert home.client().status()["state"] == "READY"


def test_up_succeeds_without_an_output(home: ConclaveHome) -> None:
    ran = home.shell("conclave up -n 1 --ports auto >&-")

    assert (ran.returncode, "error" in ran.stderr) == (Exit.DONE, False), ran.stderr


def test_printed_lines_work_as_they_are(cluster: ConclaveHome) -> None:
    printed = [line.strip() for line in cluster.done("up").splitlines()]
    export, put, get, txn, lease, watch = printed[1:7]

    settings = export.partition("#")[0]
    done = cluster.shell("; ".join((settings, put, get, txn, lease)))
    watching = cluster.start_shell(f"{settings}; exec {watch}")
    try:
        watched = first_lines(watching, 3)
    finally:
        watching.kill()
        watching.communicate()

    assert done.returncode == 0, done.stderr
    answers = done.stdout.splitlines()
    assert answers[:4] == ["OK", "greeting", "hello", "SUCCESS"]
    assert answers[-1].endswith("granted with TTL(60s)")
    assert watched == ["PUT", "greeting", "hello"]


OTHER_SETTINGS = {
    "5": "3 nodes, not 5",
    "--tls": "without TLS",
    "--engine etcd": "engine conclave, not etcd",
    "--ports 14000": "different settings: port base",
    "--restart-policy always": "different settings: restart policy",
}


def test_up_with_other_settings_is_a_conflict(cluster: ConclaveHome, passing: ConclaveHome) -> None:
    before = processes_of(cluster), processes_of(passing)

    for options, told in OTHER_SETTINGS.items():
        refused = cluster("up", *options.split())
        assert refused.returncode == Exit.CONFLICT
        assert told in refused.stderr
    assert passing("up", "5").returncode == Exit.CONFLICT
    assert (processes_of(cluster), processes_of(passing)) == before


def test_up_with_the_settings_that_it_has_changes_nothing(passing: ConclaveHome) -> None:
    before = processes_of(passing)

    for options in ([], ["3", "--ports", "auto", "--leader", "n2"]):
        assert passing.document("up", *options)["already_up"] is True
        assert processes_of(passing) == before


@pytest.mark.parametrize(
    "text",
    [
        "[services]\nweb = 'sleep 9'",
        "[services.web]\ncommand = 'sleep 9'",
        "[services.web]\nrun = 'sleep 9'\nport = 70000",
        "[services.n1]\nrun = 'sleep 9'",
    ],
)
def test_up_starts_nothing_if_a_service_has_a_mistake(home: ConclaveHome, text: str) -> None:
    (home.directory / "conclave.toml").write_text(text)

    refused = home("up", "1", "--ports", "auto")

    assert refused.returncode == Exit.USAGE
    assert "error: [services." in refused.stderr
    assert home.done("ls") == "no clusters; try: conclave up\n"


def test_up_starts_the_other_services_if_one_fails(passing: ConclaveHome) -> None:
    settings = passing.directory / "conclave.toml"
    settings.write_text(
        "[services.bad]\nrun = 'sh -c \"exit 3\"'\nready = 'false'\n"
        "[services.good]\nrun = 'sleep 99'"
    )
    try:
        up = passing("up", "--ephemeral")
    finally:
        settings.unlink()

    assert up.returncode == Exit.FAILED
    said = "the cluster is running, but service bad exited before it was ready: exit code 3"
    assert said in up.stderr
    assert passing.done("service", "rm", "good") == "good removed\n"


def test_up_names_a_service_whose_settings_have_changed(passing: ConclaveHome) -> None:
    settings = passing.directory / "conclave.toml"
    told = []
    try:
        for seconds in (98, 98, 99):
            settings.write_text(f"[services.sleeper]\nrun = 'sleep {seconds}'")
            told.append(passing("up", "--ephemeral").stderr)
    finally:
        settings.unlink()
        passing.done("service", "rm", "sleeper")

    warning = "sleeper still uses its previous settings"
    assert [warning in text for text in told] == [False, False, True]


@pytest.mark.parametrize("options", ["", "-w json"])
def test_full_disk_behind_keys_is_named(cluster: ConclaveHome, options: str) -> None:
    ran = cluster.shell(f"conclave kv put key value && conclave kv get key {options} >/dev/full")

    assert ran.returncode == Exit.FAILED
    assert ran.stderr.startswith("error: cannot write the output: No space left on device\n")


def test_kv_watch_sees_what_was_and_what_comes(cluster: ConclaveHome) -> None:
    cluster.done("kv", "put", "watched", "1")
    revision = cluster.document("kv", "get", "watched")["kvs"][0]["mod_revision"]
    watch = cluster.start("kv", "watch", "watched", "--rev", str(revision), "--count", "2")
    cluster.done("kv", "put", "watched", "2")

    out, err = watch.communicate(timeout=DEADLINE_S)

    assert watch.returncode == Exit.DONE, err
    assert out == "PUT\nwatched\n1\nPUT\nwatched\n2\n"


def test_kill_leader_elects_another_and_loses_nothing(cluster: ConclaveHome) -> None:
    cluster.done("kv", "put", "kept", "1")
    before = cluster.client().status()

    killed = cluster.document("kill", "leader")
    cluster.done("wait", f"term>{before['term']}", "--timeout", "30s")
    cluster.done("wait", "leader", "--timeout", "30s")

    assert killed["done"] == [before["leader"]]
    assert leader_of(cluster) != before["leader"]
    assert cluster.done("kv", "get", "kept") == "kept\n1\n"
    reigns = cluster.document("history")["reigns"]
    assert f"{before['leader']} killed" in [reign["reason"] for reign in reigns]
    assert (reigns[-1]["leader"], reigns[-1]["until"]) == (leader_of(cluster), None)
    exits = cluster.done("events", "--type", "node.exited", "--json").splitlines()
    assert json.loads(exits[-1])["node"] == before["leader"]


def test_events_followed_show_a_death(cluster: ConclaveHome) -> None:
    leader = leader_of(cluster)
    name = next(name for name in ("n1", "n2", "n3") if name != leader)
    seen = json.loads(cluster.done("events", "-n", "1", "--json"))["seq"]
    following = cluster.start(
        "events", "-f", "--type", "node.exited", "--after", str(seen), "--json"
    )

    try:
        cluster.done("kill", name)
        event = json.loads(first_lines(following, 1)[0])
    finally:
        following.send_signal(signal.SIGINT)
        following.communicate(timeout=DEADLINE_S)

    assert (event["type"], event["node"]) == ("node.exited", name)
    assert following.returncode == Exit.INTERRUPTED


def test_attached_cluster_is_killed_by_the_second_ctrl_c(home: ConclaveHome) -> None:
    attached = home.start("up", "-n", "1", "--attach")
    first_lines(attached, 1)
    pids = processes_of(home)
    home.done("pause", "n1")

    attached.send_signal(signal.SIGINT)
    assert attached.stderr is not None
    while "again to kill" not in attached.stderr.readline():
        assert attached.poll() is None
    attached.send_signal(signal.SIGINT)
    attached.communicate(timeout=DEADLINE_S)

    assert attached.returncode == Exit.INTERRUPTED
    wait_ended(pids)


def test_error_has_the_code_of_the_socket_beside_its_own(shared: ConclaveHome) -> None:
    node, cluster = (
        json.loads(shared("kill", *words, "--json").stderr)
        for words in (["n9"], ["n1", "-c", "no"])
    )

    assert (node["code"], node["socket_code"]) == ("usage", "no-such-node")
    assert (cluster["code"], cluster["socket_code"]) == ("not_running", "not-running")


def test_put_refuses_empty_input(passing: ConclaveHome) -> None:
    passing.done("kv", "put", "erased", "old")

    refused = passing("kv", "put", "erased", "-q")

    assert refused.returncode == 2
    assert "pass '' as VALUE" in refused.stderr
    assert passing.done("kv", "get", "erased") == "erased\nold\n"
    assert passing("kv", "put", "erased", "").stderr == ""
