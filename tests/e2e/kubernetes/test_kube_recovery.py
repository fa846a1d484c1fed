"""Kubernetes goes on after three of five nodes with TLS have lost their disks under load."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from itertools import count
from threading import Event

import pytest

from tests.support.control_plane import NEEDS_ALL, ControlPlane
from tests.support.kube_client import Refused
from tests.support.polling import until
from tests.support.recovery import document, lose_disks, shape_of

pytestmark = [pytest.mark.e2e, NEEDS_ALL]
MAPS = "/api/v1/namespaces/default/configmaps"
GONE = 410


@pytest.mark.long
def test_deployment_scales_after_a_recovery(fresh, tmp_path):
    cluster = fresh(5, "--tls", "--client-cert-auth", "--election-timeout=3s")
    acknowledged, stop = {}, Event()

    def kubectl(words):
        command, variables = ["kubectl", *words.split()], plane.environment(tmp_path)
        return subprocess.check_output(command, env=variables, text=True, timeout=120)

    def await_pods(number):
        until(lambda: kubectl("get pods").count("Running") == number, f"{number} running pods")

    def write(writer):
        names = (f"load-{writer}-{number}" for number in count())
        while not stop.is_set():
            with suppress(Refused, OSError, HTTPException):
                created = plane.client.create(MAPS, next(names))["metadata"]
                acknowledged[created["name"]] = int(created["resourceVersion"])

    with ControlPlane(cluster, "--fake-nodes=2") as plane, ThreadPoolExecutor() as threads:
        kubectl("create deployment web --image=nginx --replicas=2")
        await_pods(2)
        shape, writers = shape_of(cluster), threads.map(write, range(4))
        try:
            until(lambda: len(acknowledged) > 100, "load")
            # A quorum needs all three running nodes, so the survivor has each acknowledged write.
            leader, (stale, gone, lost, survivor) = cluster.leader, cluster.followers
            cluster.client.kill([stale, gone])
            goal = len(acknowledged) + 100
            until(lambda: len(acknowledged) > goal, "more load")
            lose_disks(cluster, leader, gone, lost)
        finally:
            stop.set()
        seen = max(acknowledged.copy().values())

        result = document(cluster, "recover", "--yes")["result"]

        list(writers)
        assert (result["source"], shape_of(cluster)) == (survivor, shape)
        assert set(plane.client.names(MAPS)) >= acknowledged.keys()
        assert next(plane.client.watch(MAPS, str(seen)))["object"]["code"] == GONE
        await_pods(2)
        kubectl("scale deployment web --replicas=5")
        await_pods(5)
