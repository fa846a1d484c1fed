"""Runs fake nodes on the control plane of a cluster, until it is stopped.

A fake node is a Kubernetes node that reports its pods as running, but starts no containers. One
process simulates all of them.

Exit code 2: the cluster has no control plane. A request without an answer is repeated.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.model.errors import ClusterError
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.fake_nodes.api_services import ApiServices
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.heartbeat import Heartbeats
from conclave.tools.kube.fake_nodes.kubelet import Kubelet
from conclave.tools.kube.fake_nodes.machines import Machines
from conclave.tools.kube.fake_nodes.node import NODES, RENEW_S, node_names
from conclave.tools.kube.fake_nodes.programs import Programs
from conclave.tools.kube.fake_nodes.volumes import Volumes
from conclave.tools.kube.fake_nodes.work import Work
from conclave.tools.kube.fake_nodes.workloads import workload_checks
from conclave.tools.kube.informer import Backoff, Cache

NODES_MAX: Final = 1_000


class Log:
    """Prints failures, but not the same one twice in a row."""

    def __init__(self) -> None:
        self._last = ""

    def failure(self, error: KubeError) -> None:
        """Print a failure. The request is repeated."""
        if str(error) != self._last:
            self._last = str(error)
            print(f"retrying: {error}", flush=True)


async def run(
    client: KubeClient,
    count: int,
    *,
    bind: bool,
    renew_s: float = RENEW_S,
    timeout_s: float = 0.0,
    port: int = 0,
    at_once: bool = False,
    files: PlaneFiles | None = None,
) -> None:
    """Run fake nodes, forever.

    Args:
        timeout_s: a killed, paused or partitioned node is marked as lost after this time; 0 = leave
            that to Kubernetes.
        port: for commands of the supervisor; 0 = a free one.
        at_once: pods take no time, unless their annotations say so.
        files: those of the control plane; None = no program stands in for an image.
    """
    log, names = Log(), node_names(count)
    machines, events = Machines(names, timeout_s), Events(client, log.failure)
    programs = Programs(files, machines, at_once=at_once)
    work = Work(client, programs.work)
    pages = {"/work": work.handle, "/images": programs.handle}
    async with asyncio.TaskGroup() as group:
        group.create_task(machines.serve(port, pages))  # also before the API server answers
        version = await _version(client, log)
        volumes = Volumes(client, events)
        await volumes.add_class()  # first: once the nodes are ready, users create claims
        print(f"{names[0]} to {names[-1]} registered with Kubernetes {version}", flush=True)
        nodes = Cache(NODES, lambda name: kubelet.look_at_pods_of(name))
        kubelet: Kubelet = Kubelet(
            client, nodes, machines, events, programs, bind=bind, at_once=at_once
        )
        heartbeats = Heartbeats(client, nodes, machines, events, version, renew_s)
        machines.listeners += [heartbeats.wake, kubelet.look_at_pods_of]
        apis = ApiServices(client, events)
        for task in (
            nodes.run(client, log.failure),
            heartbeats.run(),
            kubelet.run(work),
            work.run(*volumes.reconcilers, *apis.reconcilers, *workload_checks(events)),
        ):
            group.create_task(task)


async def _version(client: KubeClient, log: Log) -> str:
    """Return the version of the API server, as soon as it answers."""
    backoff = Backoff()
    while True:
        try:
            return str((await client.get("/version"))["gitVersion"])
        except KubeError as error:
            log.failure(error)
            await backoff.wait()


def main() -> int:
    """Run the program."""
    parser = argparse.ArgumentParser(
        prog="python -m conclave.tools.kube.fake_nodes",
        description="Add fake nodes, which simulate pods, to a Kubernetes control plane.",
    )
    place = parser.add_mutually_exclusive_group(required=True)
    place.add_argument("--directory", type=Path, help="data directory of the cluster")
    # A stored command may name the kubeconfig in that directory instead.
    place.add_argument("--kubeconfig", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--nodes", type=int, default=1, metavar="N", help="number of nodes")
    parser.add_argument(
        "--bind",
        action="store_true",
        help="bind pending pods to nodes; for use without a scheduler",
    )
    parser.add_argument(
        "--at-once",
        action="store_true",
        help="skip simulated pod delays, except those set by annotations",
    )
    parser.add_argument(
        "--renew", type=float, default=RENEW_S, metavar="SECONDS", help="time between heartbeats"
    )
    parser.add_argument(
        "--timeout",
        type=float,
        default=0.0,
        metavar="SECONDS",
        help="time before a failed node's pods are replaced",
    )
    parser.add_argument(
        "--port",
        type=int,
        default=os.environ.get("PORT", 0),
        help="port for requests from conclave",
    )
    chosen = parser.parse_args()
    if not 1 <= chosen.nodes <= NODES_MAX:
        parser.error(f"--nodes must be from 1 to {NODES_MAX}, not {chosen.nodes}")
    directory = chosen.directory or chosen.kubeconfig.absolute().parent.parent
    files = PlaneFiles(directory.absolute())
    try:
        client = KubeClient(own_server(files, directory.name))
    except (ClusterError, OSError) as error:
        parser.error(str(error))
    with suppress(KeyboardInterrupt):
        asyncio.run(
            run(
                client,
                chosen.nodes,
                bind=chosen.bind,
                renew_s=chosen.renew,
                timeout_s=chosen.timeout,
                port=int(chosen.port),
                at_once=chosen.at_once,
                files=files,
            )
        )
    return 0


if __name__ == "__main__":
    sys.exit(main())
