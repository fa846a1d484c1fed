"""Runs a program as a stand-in. `tools.settings.stand_in` builds the command line.

    DEPLOYMENT SERVICE VARIABLES PROGRAM [ARGUMENT...]

SERVICE is empty for the command of `conclave run`. VARIABLES are names, separated by `=`.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import shutil
import signal
import socket
import sys
from collections.abc import Sequence
from pathlib import Path

from conclave import syscalls
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import ServiceDocument
from conclave.cluster.model.errors import ClusterError
from conclave.tools.kube.client import KubeClient
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.egress import socket_address
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.kubeconfig import load_kubeconfig
from conclave.tools.kube.stand_in import namespaces
from conclave.tools.kube.stand_in.launch import Launch, say
from conclave.tools.kube.stand_in.pod import read_pod
from conclave.tools.kube.stand_in.program import SIGNALS, Program, exit_with
from conclave.tools.kube.stand_in.services import Endpoint
from conclave.tools.settings.stand_in import READY_PORT


class StandIn:
    """One process of a service, or the command of `conclave run`."""

    def __init__(self, *, is_service: bool) -> None:
        status = ClusterClient(os.environ["CONCLAVE_CLUSTER"]).status()
        name = os.environ["CONCLAVE_SERVICE"] if is_service else str(os.getpid())
        self._is_service = is_service
        self._replica = int(os.environ["CONCLAVE_REPLICA"]) if is_service else 1
        self._files = PlaneFiles(Path(status["directory"]))
        self._client = KubeClient(own_server(self._files, status["cluster"]))
        self._directory = self._files.stand_ins / name
        rows = {each["name"]: each for each in status["services"]}
        self._ports = _ports_of(rows[name]) if is_service else {}
        self._ready_port = self._ports.pop(READY_PORT, 0)
        announced = (
            it["announce"] for row in rows.values() for it in row.get("ports", {}).values()
        )
        listened = (port for row in rows.values() for port in _ports_of(row).values())
        self._other_ports = {*announced, *listened} - {0, *self._ports.values()}

    async def run(self, deployment: str, variables: Sequence[str], command: Sequence[str]) -> None:
        """Run the program, and exit as it does.

        Raises:
            ClusterError, OSError: it cannot start.
        """
        pod = await read_pod(self._client, deployment, self._replica)
        for text in pod.container.left_out():
            say(f"Deployment {deployment}: {text}")
        shutil.rmtree(self._directory, ignore_errors=True)
        self._directory.mkdir(parents=True, exist_ok=True)
        api_port = load_kubeconfig(Path(os.environ["KUBECONFIG"])).port
        launch = Launch(pod, command, variables, self._directory, api_port)
        launch.write_files(Path(self._files.path("ca.crt")).read_bytes())
        endpoint = Endpoint(pod, self._client, launch.inside)
        webhook_ports = await endpoint.webhook_ports()
        if namespaces.refusal():
            launch.share_machine(webhook_ports, self._replica)
        else:
            await launch.isolate(self._ports, self._other_ports - webhook_ports)
        listener = socket.socket(socket.AF_UNIX)
        with socket_address(self._directory) as address:
            listener.bind(address)
        await asyncio.start_unix_server(endpoint.accept, sock=listener)
        await asyncio.gather(
            self._run_program(launch),
            launch.volumes.follow(self._client),
            self._report_readiness(endpoint, webhook_ports),
        )

    async def _run_program(self, launch: Launch) -> None:
        def take_signal(number: int) -> None:
            program.take_signal(number)

        # The handlers come first, or an early signal would leave the program's children running.
        # The loop calls them only at the next `await`, when the program exists.
        for number in SIGNALS:
            asyncio.get_running_loop().add_signal_handler(number, take_signal, number)
        program = Program(
            launch.command, launch.environment, launch.inside, is_service=self._is_service
        )
        code = await asyncio.to_thread(program.wait)
        shutil.rmtree(self._directory, ignore_errors=True)
        exit_with(code)

    async def _report_readiness(self, endpoint: Endpoint, webhook_ports: set[int]) -> None:
        await endpoint.wait_ready(webhook_ports, say)
        await endpoint.wait_apis(say)
        if self._is_service:
            await asyncio.start_server(lambda _, writer: writer.close(), HOST, self._ready_port)
        else:
            say(f"ready; for kubectl: export KUBECONFIG={shlex.quote(str(self._files.kubeconfig))}")


def _ports_of(row: ServiceDocument) -> dict[str, int]:
    return {"": row["port"], **{name: it["listen"] for name, it in row.get("ports", {}).items()}}


def main(deployment: str, service: str, variables: str, *command: str) -> None:
    """Run the stand-in, or say why it cannot start."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        stand_in = StandIn(is_service=bool(service))
        if reason := namespaces.refusal():
            say(f"{reason}, so the program has no in-cluster configuration; see conclave doctor")
        else:
            namespaces.enter_user_namespace()
        if not service:
            syscalls.die_with_parent(signal.SIGTERM)
        # `asyncio.run` would wait for the program after an error.
        work = stand_in.run(deployment, variables.split("="), command)
        asyncio.new_event_loop().run_until_complete(work)
    except ClusterError as error:
        say("; ".join(filter(None, (error.message, error.hint))))
        exit_with(error.exit_code)
    except OSError as error:
        say(f"cannot stand in for Deployment {deployment}: {error}")
        exit_with(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
