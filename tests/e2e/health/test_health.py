"""Health and rolling restarts of real clusters, on both engines."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from urllib.request import urlopen

import pytest
import yaml

from conclave.cluster.client.unix_http import request
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import BadRequest, Unsafe, WaitTimeout
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.api.async_cluster import AsyncCluster
from conclave.tools.api.cluster import Cluster
from tests.e2e.conftest import ENGINES, on_every_engine, on_own_engine
from tests.support.certificates import expire
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e


@pytest.fixture
def healthy(cluster: LiveCluster) -> LiveCluster:
    cluster.client.wait("healthy")
    return cluster


def await_reasons(cluster: LiveCluster, *reasons: tuple[str | None, str]) -> HealthDocument:
    """The first health with exactly these reasons. A busy machine adds others for a moment."""
    seen: list[HealthDocument] = []

    def found() -> bool:
        seen[:] = [cluster.client.health()]
        return tuple((each["member"], each["code"]) for each in seen[0]["reasons"]) == reasons

    cluster.await_true(found, f"the reasons {reasons}")
    return seen[0]


def pids(cluster: LiveCluster) -> list[int | None]:
    return [node["pid"] for node in cluster.status()["nodes"]]


@pytest.mark.first_in_ci
@on_every_engine
@pytest.mark.parametrize("way", ["{leader}-{node}", "{leader}:{node}", "{node}:{leader}"])
def test_follower_that_is_cut_off_degrades_the_cluster(healthy: LiveCluster, way: str) -> None:
    node = healthy.followers[0]

    healthy.client.link([way.format(leader=healthy.leader, node=node)], blocked=True)

    health = await_reasons(healthy, (node, "out-of-touch"))
    assert (health["state"], health["may_fail"]) == ("degraded", 0)
    gauge = f'conclave_node_up{{node="{node}"}} 0.0'
    healthy.await_true(lambda: gauge in healthy.client.metrics(), gauge)


@on_every_engine
def test_process_that_hangs_unasked_is_silent(healthy: LiveCluster) -> None:
    node = healthy.followers[0]
    pid = healthy.pid(node)
    since = healthy.last_event()

    os.kill(pid, signal.SIGSTOP)
    try:
        healthy.await_event(since, "health.degraded")
        assert await_reasons(healthy, (node, "silent"))["state"] == "degraded"
    finally:
        os.kill(pid, signal.SIGCONT)


@on_every_engine
def test_every_interface_shows_a_dead_node(
    healthy: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, since = healthy.followers[0], healthy.last_event()
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(healthy.home.runtime))
    python = Cluster(healthy.name)
    reason = f"{node} is down (exited)"

    def route() -> tuple[int, str]:
        answer = request(healthy.runtime / "ctl.sock", "GET", "/health", timeout_s=DEADLINE_S)
        return answer.status, json.loads(answer.body())["state"]

    def command() -> tuple[int, str]:
        ran = healthy.home("health", "-c", healthy.name)
        # A busy machine can be a cause, and its disk may be nearly full.
        return ran.returncode, re.sub("  cause: .*\n", "", ran.stdout).split("  warning: ")[0]

    healthy.client.kill([node])

    printed = f"{healthy.name}  degraded, tolerates no failures\n  {reason}\n"
    printed += f"  try: conclave start {node} -c {healthy.name}\n"
    doors: dict[str, Callable[[], bool]] = {
        "command": lambda: command() == (5, printed),
        "route": lambda: route() == (503, "degraded"),
        "status": lambda: healthy.status()["health"]["state"] == "degraded",
        "Python": lambda: python.health()["state"] == "degraded",
        "asyncio": lambda: asyncio.run(AsyncCluster(python).health())["state"] == "degraded",
        "metrics": lambda: 'conclave_health{state="degraded"} 1.0' in python.metrics(),
        "events": lambda: (
            reason in [e["reasons"] for e in healthy.events(since, "health.degraded")]
        ),
    }
    for door, shows in doors.items():
        healthy.await_true(shows, door)
    assert healthy.home("wait", "healthy", "--timeout", "100ms", "-c", healthy.name).returncode == 4
    row, links = healthy.node(node), healthy.status()["links"]
    assert (row["health"], row["hb_age_ms"], row["hb_rtt"]["p50_ms"]) == ("unavailable", None, None)
    assert not any(link["p50_ms"] for link in links if node in (link["from"], link["to"]))

    since = healthy.last_event()
    healthy.client.start([node])

    assert healthy.await_event(since, "health.healthy")["may_fail"] == 1
    healthy.await_true(lambda: route() == (200, "healthy"), "route")


@pytest.mark.first_in_ci
@on_every_engine
def test_rolling_restart_refuses_right_after_a_cut(healthy: LiveCluster) -> None:
    """The member still looks healthy when the command arrives."""
    ill, other = healthy.followers
    before = pids(healthy)
    healthy.client.partition([[ill]])

    reason = f"{ill} has (had no confirmed contact|not reported)"  # the second on a busy machine
    with pytest.raises(Unsafe, match=f"quorum would be lost: .*{reason}"):
        healthy.client.restart([other, healthy.leader], rolling=True)

    assert pids(healthy) == before


@on_own_engine
def test_wait_does_not_succeed_right_after_a_cut(healthy: LiveCluster) -> None:
    ill = healthy.followers[0]
    healthy.client.partition([[ill]])

    with pytest.raises(WaitTimeout, match=f"{ill} has (had no confirmed contact|not reported)"):
        healthy.client.wait("healthy", timeout_ms=2_000)


@on_every_engine
def test_rolling_restart_of_a_healthy_cluster_keeps_the_quorum(healthy: LiveCluster) -> None:
    since, before = healthy.last_event(), pids(healthy)

    healthy.client.restart(["all"], rolling=True)

    assert set(pids(healthy)).isdisjoint(before)
    assert healthy.events(since, "quorum.lost") == []


@on_own_engine
def test_rolling_restart_spares_a_leader_whose_followers_cannot_talk(healthy: LiveCluster) -> None:
    leader, before = healthy.leader, pids(healthy)
    healthy.client.link(["-".join(healthy.followers)], blocked=True)

    with pytest.raises(Unsafe, match="quorum would be lost"):
        healthy.client.restart([leader], rolling=True)

    assert pids(healthy) == before


@on_own_engine
def test_follower_on_a_slow_link_is_late(healthy: LiveCluster) -> None:
    node = healthy.followers[0]

    healthy.client.link([f"{healthy.leader}-{node}"], delay_ms=270)

    assert await_reasons(healthy, (node, "late"))["state"] == "degraded"


@on_own_engine
def test_follower_with_a_slow_disk_is_behind(healthy: LiveCluster) -> None:
    node = healthy.followers[0]
    healthy.client.slow([node], fsync_ms=2_500)

    def behind() -> bool:
        with EtcdClient([healthy.endpoint(healthy.leader)]) as client:
            client.put(rpc.PutRequest(key=b"key"))
        reasons = healthy.client.health()["reasons"]
        return (node, "behind") in [(each["member"], each["code"]) for each in reasons]

    healthy.await_true(behind, f"{node} is behind")


@on_own_engine
def test_cluster_with_slow_clocks_stays_ready(healthy: LiveCluster) -> None:
    healthy.client.slow(["all"], clock_rate=0.25)

    met = healthy.client.wait("ready", for_ms=3_000, timeout_ms=int(DEADLINE_S * 1_000))

    assert met["condition"] == "ready"


@on_own_engine
def test_cluster_whose_followers_store_nothing_is_not_ready(healthy: LiveCluster) -> None:
    """Heartbeats go on, and the commit index stays the same everywhere."""
    leader, followers = healthy.leader, healthy.followers
    healthy.client.slow(followers, fsync_ms=120_000)

    with (
        EtcdClient([healthy.endpoint(leader)], timeout_s=0.5) as client,
        pytest.raises(ClientError),
    ):
        client.put(rpc.PutRequest(key=b"key"))

    await_reasons(healthy, (None, "no-quorum"), *((name, "stalled") for name in followers))
    status = healthy.home("status", "-c", healthy.name)
    assert (status.returncode, "unavailable  NOT SERVING" in status.stdout) == (6, True)
    assert [
        node["name"] for node in healthy.status()["nodes"] if node["disk_stalled_ms"]
    ] == followers
    assert (
        request(healthy.runtime / "ctl.sock", "GET", "/readyz", timeout_s=DEADLINE_S).status == 503
    )
    healthy.await_true(lambda: bool(healthy.node(followers[0])["hb_rtt"]["p50_ms"]), "heartbeats")
    with pytest.raises(WaitTimeout, match=f"{followers[0]} has a stalled disk"):
        healthy.client.wait("ready", timeout_ms=100)
    healthy.client.heal()
    healthy.client.wait("ready")


@on_own_engine
@pytest.mark.parametrize("way", ["{0}:{1}", "{1}:{0}"])
def test_no_member_may_fail_while_the_followers_are_cut(healthy: LiveCluster, way: str) -> None:
    healthy.client.link([way.format(*healthy.followers)], blocked=True)

    health = await_reasons(healthy, (None, "cut"))

    assert (health["state"], health["may_fail"]) == ("degraded", 0)
    healthy.client.wait("ready")
    healthy.client.heal()
    assert await_reasons(healthy)["may_fail"] == 1


@on_every_engine
def test_count_says_that_links_of_a_real_etcd_are_not_seen(healthy: LiveCluster) -> None:
    expected = ["the links between followers"] if healthy.status()["engine"] == "etcd" else []

    assert await_reasons(healthy)["not_seen"] == expected


@on_own_engine
def test_cluster_without_a_quorum_is_unavailable(healthy: LiveCluster) -> None:
    healthy.client.kill(healthy.followers)

    ran = healthy.home("health", "--json", "-c", healthy.name)

    assert (ran.returncode, json.loads(ran.stdout)["state"]) == (6, "unavailable")


@on_own_engine
@pytest.mark.skipif(not shutil.which("promtool"), reason="needs promtool")
def test_promtool_accepts_the_metrics_of_the_supervisor(healthy: LiveCluster) -> None:
    healthy.client.pause(healthy.followers[:1])
    healthy.await_true(lambda: "quantile=" in healthy.client.metrics(), "round trips")

    command, text = ["promtool", "check", "metrics"], healthy.client.metrics()
    ran = subprocess.run(command, input=text, capture_output=True, text=True, check=False)

    assert (ran.returncode, ran.stdout + ran.stderr) == (0, "")


@pytest.mark.first_in_ci
@on_every_engine
def test_learner_that_is_cut_off_degrades_the_cluster(healthy: LiveCluster) -> None:
    """A learner never campaigns, so it goes on naming its leader."""
    learner = healthy.client.add(learner=True)["node"]
    try:
        healthy.client.wait("healthy")

        healthy.client.partition([[learner]])

        health = await_reasons(healthy, (learner, "out-of-touch"))
        assert (health["state"], health["may_fail"]) == ("degraded", 1)
    finally:
        healthy.client.heal()
        healthy.client.remove([learner])


@pytest.mark.long
def test_member_that_etcdctl_adds_to_a_real_etcd_counts(fresh: Callable[..., LiveCluster]) -> None:
    """It never starts, so the three nodes are just a quorum."""
    cluster = fresh(3, *ENGINES["etcd"])
    etcdctl, before = Etcdctl([cluster.endpoint(cluster.leader)]), pids(cluster)
    add = ["member", "add", "outside", f"--peer-urls=unix://{cluster.name}:0"]
    # etcd refuses until its members have been connected for five seconds.
    cluster.await_true(lambda: etcdctl.run(add).code == 0, "member add")

    cluster.await_true(lambda: bool(cluster.status()["external_members"]), "the member is listed")

    [member] = [each["id"] for each in cluster.status()["external_members"]]
    assert await_reasons(cluster, (member, "out-of-touch"))["may_fail"] == 0
    with pytest.raises(Unsafe, match=f"quorum would be lost: .*{member}"):
        cluster.client.restart(cluster.followers[:1], rolling=True)
    assert pids(cluster) == before
    etcdctl.done("member", "remove", member)
    await_reasons(cluster)


@pytest.mark.long
def test_learner_of_a_real_etcd_with_tls_is_healthy(fresh: Callable[..., LiveCluster]) -> None:
    """Its contact is checked over HTTP/1, as the metrics are read."""
    cluster = fresh(1, *ENGINES["etcd"], "--tls")

    cluster.client.add(learner=True)

    assert [each["state"] for each in await_reasons(cluster)["members"]] == ["healthy"] * 2


@on_own_engine
@pytest.mark.parametrize("fault", ["partition n1", "pause n1", "link client-n1 --block"])
def test_kv_avoids_a_node_that_cannot_serve(healthy: LiveCluster, fault: str) -> None:
    healthy.home.done(*fault.split(), "-c", healthy.name)

    healthy.home.done("kv", "put", fault, "1", "-c", healthy.name)

    (pair,) = healthy.home.document("kv", "get", fault, "-c", healthy.name)["kvs"]
    assert pair["version"] == 1


@on_every_engine
def test_kv_put_waits_for_the_successor_of_a_leader_that_is_cut_off(healthy: LiveCluster) -> None:
    healthy.client.partition([[healthy.leader]])

    put = healthy.home("kv", "put", "a", "1", "--timeout", "20s", "-c", healthy.name)

    assert (put.returncode, put.stderr) == (0, "")


@on_own_engine
def test_kv_put_without_a_response_says_that_its_outcome_is_unknown(healthy: LiveCluster) -> None:
    healthy.client.pause(["all"])

    put = healthy.home("kv", "put", "a", "1", "--timeout", "300ms", "-c", healthy.name)

    assert put.returncode == 4
    assert "may or may not have been committed" in put.stderr


def late_links(health: HealthDocument) -> list[str | None]:
    return [reason.get("link") for reason in health["reasons"] if reason["code"] == "late"]


@pytest.mark.long
@on_every_engine
@pytest.mark.quiet
def test_heartbeat_limit_finds_the_slow_link_to_a_former_leader(
    healthy: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(healthy.home.runtime))
    python, former, leader = Cluster(healthy.name), healthy.leader, healthy.followers[0]
    python.transfer(leader).wait("healthy", heartbeat_max="200ms")
    link = f"{leader}-{former}"

    healthy.client.link([link], delay_ms=175)

    assert link in late_links(python.health(heartbeat_max="200ms"))
    ran = healthy.home("health", "-c", healthy.name, "--heartbeat-max", "200ms")
    assert (ran.returncode, f"link {link} " in ran.stdout) == (5, True)
    path = "/health?heartbeat_max_ms=200"
    response = request(healthy.runtime / "ctl.sock", "GET", path, timeout_s=DEADLINE_S)
    assert (response.status, link in late_links(json.loads(response.body()))) == (503, True)
    with pytest.raises(WaitTimeout, match=link):
        healthy.client.wait("healthy", timeout_ms=300, heartbeat_max_ms=200)
    for name in (former, leader):
        assert (healthy.client.node(name)["hb_rtt"]["p99_ms"] or 0) > 250
    healthy.client.heal()
    healthy.home.done("wait", "healthy", "-c", healthy.name, "--heartbeat-max", "200ms")


@on_every_engine
def test_lost_heartbeats_are_counted_and_late(healthy: LiveCluster) -> None:
    leader, node = healthy.leader, healthy.followers[0]

    healthy.client.link([f"{node}:{leader}"], loss=1.0)

    gauge = f'conclave_heartbeat_unanswered_ratio{{from="{leader}",to="{node}"}} 1.0'
    healthy.await_true(lambda: gauge in healthy.client.metrics(), gauge)
    assert "100% unanswered" in healthy.home.done("status", "-c", healthy.name)
    assert f"{leader}-{node}" in late_links(healthy.client.health(heartbeat_max_ms=60_000))


@on_own_engine
def test_heartbeat_limit_that_cannot_apply_is_refused(healthy: LiveCluster) -> None:
    for query in ("_max=100", "_max_ms=100ms", "_max_ms=", "_max_ms=-1", "_max_ms=null"):
        path = f"/health?heartbeat{query}"
        response = request(healthy.runtime / "ctl.sock", "GET", path, timeout_s=DEADLINE_S)
        assert (response.status, b"heartbeat_max_ms" in response.body()) == (400, True)
    with pytest.raises(BadRequest, match="only to 'healthy'"):
        healthy.client.wait("ready", heartbeat_max_ms=100)


@on_every_engine
def test_each_alert_has_its_series_or_says_that_it_cannot_fire(healthy: LiveCluster) -> None:
    alerts = Path(__file__).parents[3] / "docs" / "observability" / "alerts.yml"
    rules = yaml.safe_load(alerts.read_text())["groups"][0]["rules"]
    healthy.client.wait("healthy", heartbeat_max_ms=1_000)

    with urlopen(f"http://{healthy.endpoints[0]}/metrics", timeout=DEADLINE_S) as page:
        series = set(re.findall(r"(?m)^\w+", healthy.client.metrics() + page.read().decode()))

    names = re.compile(r"\b(?:conclave|etcd)_\w+")
    blind = {rule["alert"] for rule in rules if set(names.findall(rule["expr"])) - series}
    limited = {rule["alert"] for rule in rules if "limitation" in rule["annotations"]}
    is_etcd = healthy.status()["engine"] == "etcd"
    # The cluster has no TLS, no schedule of backups, no alarm and no warning.
    absent = ("CertificateExpiring", "BackupFailing", "BackupOverdue", "WritesRefused")
    absent += ("BackupDamaged", "BackupUnverified", "MixedVersions", "RepairAbandoned")
    off = {f"Conclave{name}" for name in (*absent, "HistoryChanged", "BackupNotDeleted")}
    assert blind == {*off, *(limited if is_etcd else ())}


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_expired_authority_fails_health_until_the_hint_is_followed(
    fresh: Callable[..., LiveCluster], engine: str
) -> None:
    cluster = fresh(1, "--engine", engine, "--tls")
    home, chosen = cluster.home, ("-c", cluster.name)
    tls = Path(cluster.status()["directory"]) / "tls"
    home.done("kv", "put", "key", "kept", *chosen)

    def expiry() -> float:
        return float(re.findall(r"(?m)^conclave_certificate\w+ (.*)", cluster.client.metrics())[0])

    expire(tls / "ca.crt", (tls / "ca.key").read_bytes())

    ran = home("health", *chosen)
    assert (ran.returncode, f"{tls}/ca.crt expired" in ran.stdout) == (6, True)
    assert expiry() < time.time()
    assert "ca.crt expired" in home("up", *chosen).stderr
    renewal = re.findall(r"try: (.*)", ran.stdout)[0]
    assert renewal in [each["fix"] for each in home.document("doctor")["findings"]]
    assert home.shell(renewal).returncode == 0
    assert expiry() > time.time()
    assert home.done("kv", "get", "key", "--print-value-only", *chosen) == "kept\n"


@pytest.mark.long
def test_heartbeat_limit_is_checked_before_the_first_rare_heartbeat(
    fresh: Callable[..., LiveCluster],
) -> None:
    cluster = fresh(2, "--heartbeat-interval", "3000", "--election-timeout", "30000")

    assert cluster.client.health(heartbeat_max_ms=5_000)["reasons"] == []
