"""Real programs use a real cluster in different ways, and the watch tells them apart."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.tools.drill.run.services import running_services
from conclave.tools.drill.usage.evidence import Usage
from conclave.tools.drill.usage.watch import UsageWatch
from conclave.tools.scenario.plan.service import ServicePlan
from tests.support.live_cluster import LiveCluster, running_cluster

pytestmark = pytest.mark.e2e

CLIENT = """
import os, pathlib, sys, time, urllib.request, http.client
name, endpoint = sys.argv[1], (sys.argv[2:] or os.environ["ETCDCTL_ENDPOINTS"].split(","))[0]
while not os.path.exists("go"):
    time.sleep(0.05)
connection = http.client.HTTPConnection(endpoint)
connection.request("POST", "/v3/kv/range", '{"key": "YQ=="}')
connection.getresponse().read()
if "short" in name:
    connection.close()
pathlib.Path(name).touch()
time.sleep(600)
"""


@pytest.fixture(scope="module", params=["conclave", pytest.param("etcd", marks=pytest.mark.long)])
def cluster(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LiveCluster]:
    options = "--timeout", "55s", "--engine", request.param
    with running_cluster(tmp_path_factory.mktemp("usage"), "used", 1, *options) as running:
        yield running


def watched(cluster: LiveCluster, directory: Path, runs: dict[str, tuple[str, bool]]) -> Usage:
    """Run services, each with its command and `trace`, until each client has sent its request."""
    (directory / "client.py").write_text(CLIENT)
    plans = {
        name: ServicePlan(
            run=run.replace("CLIENT", f"{sys.executable} client.py {name}"),
            trace=trace,
            directory=str(directory),
        )
        for name, (run, trace) in runs.items()
    }
    done = [directory / name for name, (run, _) in runs.items() if "CLIENT" in run]
    began_at_ms, began_s = time.time() * 1e3, time.monotonic()
    with (
        running_services(plans, cluster.client, lambda: None),
        EtcdClient(cluster.endpoints) as own,
    ):
        own.status()
        watch = UsageWatch(cluster.client, plans, None, lambda: 1e3 * (time.monotonic() - began_s))
        with watch:
            (directory / "go").touch()
            cluster.await_true(lambda: all(map(Path.exists, done)), "all requests")
        return watch.usage(began_at_ms, 0.0)


def test_each_connection_is_credited_to_its_program(cluster: LiveCluster, tmp_path: Path) -> None:
    usage = watched(
        cluster,
        tmp_path,
        {
            "idle": ("sleep 600", True),
            "plain": ("CLIENT", False),
            "traced": ("CLIENT", True),
            "traced-short": ("CLIENT", True),
            "past-the-proxy": (f"CLIENT {cluster.endpoints[0]}", True),
            "daemon": ("(setsid CLIENT &); sleep 600", False),
        },
    )

    assert [each.service for each in usage.programs if each.connected_ms is None] == ["idle"]
    assert (usage.other_ms, usage.has_kernel_list) == (None, True)


def test_short_connection_is_never_missed(cluster: LiveCluster, tmp_path: Path) -> None:
    usage = watched(cluster, tmp_path, {"short": ("CLIENT", False)})

    (program,) = usage.programs
    assert program.connected_ms or (usage.unidentified_ms and program.active_ms)
