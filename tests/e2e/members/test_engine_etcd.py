"""The supervisor with real etcd processes: commands, status, history and faults."""

from __future__ import annotations

import json
import os
import signal
import ssl
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import psutil
import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.cli.framework.exit import Exit
from tests.e2e.conftest import ENGINES
from tests.support.api_client import ApiClient
from tests.support.burst import put_all
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.process_end import wait_ended

pytestmark = pytest.mark.e2e

FAST = ENGINES["etcd"]
real = pytest.mark.parametrize("shared", ["etcd"], indirect=True)


@real
def test_nodes_are_etcd_itself(cluster: LiveCluster) -> None:
    status = cluster.status()

    assert (status["engine"], status["state"]) == ("etcd", "READY")
    for node in status["nodes"]:
        assert psutil.Process(node["pid"]).name() == "etcd"
        with cluster.api(node["name"]) as api:
            assert f"{api.put(b'who', b'').header.member_id:x}" == node["id"]


@real
def test_killed_leader_is_followed_by_another_and_history_tells_it(cluster: LiveCluster) -> None:
    leader, term = cluster.leader, cluster.status()["term"]

    cluster.client.kill(["leader"])
    successor = cluster.new_leader(leader)

    *_, before, last = cluster.client.history()["reigns"]
    assert (before["leader"], before["term"]) == (leader, term)
    assert (last["leader"], last["reason"]) == (successor, f"{leader} killed")
    assert last["term"] > term
    ended = cluster.node(leader)["exit"]
    assert ended is not None
    assert (ended["signal"], ended["expected"]) == ("SIGKILL", True)


@real
def test_stopped_leader_leaves_in_good_order(cluster: LiveCluster) -> None:
    """etcd 3.5 panics if its status is requested while it stops."""
    leader = cluster.leader

    cluster.client.stop([leader])

    ended = cluster.node(leader)["exit"]
    assert ended is not None
    assert (ended["signal"], ended["reason"]) == ("SIGTERM", "stopped")


@real
@pytest.mark.parametrize("one_way", [False, True])
def test_partitioned_leader_is_replaced_and_heals(cluster: LiveCluster, one_way: bool) -> None:
    leader, since = cluster.leader, cluster.last_event()

    faults = cluster.client.partition([[leader]], one_way=one_way)["faults"]
    successor = cluster.new_leader(leader)
    cluster.await_event(since, "fault.hit")
    if not one_way:
        # Cut off in both directions, it knows no leader. Otherwise, it follows the new one.
        cluster.await_true(lambda: cluster.node(leader)["leader"] is None, "it has stepped down")
    cluster.client.heal()

    assert len(faults) == (2 if one_way else 4)
    cluster.await_true(
        lambda: {node["leader"] for node in cluster.status()["nodes"]} == {successor}, "all agree"
    )
    cluster.assert_equal_contents()


@real
def test_slow_link_shows_in_writes(cluster: LiveCluster) -> None:
    """All links are slow, so that every majority is slow, whichever node leads."""
    delay_ms = 40.0
    cluster.client.link(["n1-n2", "n1-n3", "n2-n3"], delay_ms=delay_ms)

    with cluster.api(cluster.leader) as api:  # the relay learns of it a moment later
        cluster.await_true(lambda: _put_ms(api.put) >= 2 * delay_ms, "writes are slow")


def _put_ms(put: Callable[[bytes, bytes], object]) -> float:
    from time import perf_counter

    began = perf_counter()
    put(b"slow", b"")
    return (perf_counter() - began) * 1e3


@real
def test_faults_inside_of_a_node_are_refused_and_say_why(cluster: LiveCluster) -> None:
    asked: list[Callable[[], object]] = [
        lambda: cluster.client.slow(["n1"], fsync_ms=50),
        lambda: cluster.client.link(["n1:n2"], duplicate=0.5),
        lambda: cluster.client.kill(["n1"], power_loss=True),
    ]
    hints = []
    for refused in asked:
        with pytest.raises(BadRequest, match="etcd") as error:
            refused()
        hints.append(error.value.hint)
    assert all(hints)
    assert cluster.client.faults()["faults"] == []
    assert cluster.node("n1")["state"] == "running"


@real
def test_profile_has_the_faults_that_tcp_shows(cluster: LiveCluster) -> None:
    linked = cluster.client.link(["n1:n2"], profile="lossy-wifi")

    assert [fault["text"] for fault in linked["faults"]] == ["delay 2ms jitter 15ms loss 3%"]


@real
def test_killed_supervisor_takes_paused_etcds_along(cluster: LiveCluster) -> None:
    """etcd has no lifeline, so the kernel must end it, also after the zygote was replaced."""
    cluster.client.pause(["n1"])
    pid = cluster.status()["supervisor"]["pid"]
    processes = cluster.processes()

    os.kill(pid, signal.SIGKILL)

    wait_ended(processes)
    cluster.up()  # of the same engine, without being told


@pytest.mark.long
def test_members_come_and_go_while_clients_are_cut_off(fresh: Callable[..., LiveCluster]) -> None:
    """Neither the members nor the supervisor connect as clients do."""
    cluster = fresh(3, *FAST, "--client-links")
    since, cut_off = cluster.last_event(), cluster.endpoint("n3")
    cluster.client.link(["client-n3"], blocked=True)

    added = cluster.client.call("add")
    cluster.client.call("replace", nodes=["n1"])
    cluster.client.call("remove", nodes=["n2"])
    cluster.client.wait("converged")

    assert (added["node"], added["role"]) == ("n4", "voter")
    assert [node["name"] for node in cluster.status()["nodes"]] == ["n1", "n3", "n4"]

    held = ThreadPoolExecutor(1).submit(put_through, cut_off)
    cluster.await_event(since, "fault.hit")
    meanwhile = put_through(cluster.endpoints[0])
    assert not held.done()
    cluster.client.heal()
    assert held.result() > meanwhile

    etcdctl = Etcdctl(cluster.endpoints)
    etcdctl.done("user", "add", "root:x")
    etcdctl.done("user", "grant-role", "root", "root")
    etcdctl.done("auth", "enable")
    refused = cluster.home("add", "-c", cluster.name)

    assert refused.returncode == Exit.FAILED
    assert "try: run the command again with --user root" in refused.stderr
    assert cluster.status()["operation"] is None
    wrong = cluster.home("defrag", "n1", "--user", "root:y", "-c", cluster.name)
    assert "invalid user ID or password" in wrong.stderr
    cluster.home.done("replace", "n3", "--user", "root:x", "-c", cluster.name)
    cluster.home.done("defrag", "all", "-c", cluster.name)
    etcdctl.done("auth", "disable", "--user", "root:x")
    cluster.home.done("defrag", "all", "-c", cluster.name)


def put_through(endpoint: str) -> int:
    """Put a key; returns its revision."""
    with ApiClient(endpoint) as api:
        return api.put(b"k", b"v").header.revision


def test_up_passes_limits_on_and_refuses_what_this_etcd_lacks(tmp_path: Path) -> None:
    with running_cluster(tmp_path, "limits", 1, *FAST, "--max-request-bytes", "4KiB") as cluster:
        arguments = psutil.Process(cluster.pid("n1")).cmdline()
        refused = cluster.home("up", "-c", "other", "--engine", "etcd", "--from-snapshot", __file__)
        another = cluster.home("up", "-c", "limits", "-n", "1", "--engine", "conclave")

    assert {"--max-request-bytes=4096", "--election-timeout=500"} <= set(arguments)
    assert (refused.returncode, another.returncode) == (Exit.USAGE, Exit.CONFLICT)
    assert "is not an etcd snapshot" in refused.stderr


def test_no_etcd_is_told_with_the_next_command(tmp_path: Path) -> None:
    script = tmp_path / "etcd"
    script.write_text("#!/bin/sh\n")
    script.chmod(0o700)
    cluster = LiveCluster(tmp_path, "none")

    ran = cluster.home(*cluster.up_command, "--engine", "etcd", "--etcd", str(script), "--json")
    cluster.close()

    assert ran.returncode == Exit.FAILED
    assert "is a script" in json.loads(ran.stderr)["message"]


def test_json_gateway_serves_a_client_with_a_certificate(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(1, *FAST, "--tls", "--client-cert-auth")
    files = cluster.tls
    assert files is not None
    context = ssl.create_default_context(cafile=files.cacert)
    context.load_cert_chain(files.cert, files.key)
    url = f"https://127.0.0.1:{cluster.port('n1')}/v3/kv/put"

    with urlopen(url, b'{"key":"YQ=="}', timeout=30, context=context) as response:
        assert json.load(response)["header"]["revision"] == "2"


def test_follower_that_has_received_a_snapshot_is_not_behind(
    fresh: Callable[..., LiveCluster],
) -> None:
    cluster = fresh(3, "--engine", "etcd", "--snapshot-count", "100", "--election-timeout", "3s")
    follower = cluster.followers[0]
    cluster.client.partition([[follower]])
    log = Path(cluster.client.logs([follower])["paths"][follower])
    # etcd keeps 5,000 entries for slow followers, and has up to 4,096 messages in flight.
    put_all(cluster.port(cluster.leader), ((b"k", b"") for _ in range(12_000)))

    cluster.client.heal()

    cluster.client.wait("converged", timeout_ms=60_000)
    assert "restored snapshot" in log.read_text()
