"""Runs a program as a stand-in. `tools.settings.stand_in` builds the command line.

    [--options=JSON] DEPLOYMENT SERVICE VARIABLES PROGRAM [ARGUMENT...]

SERVICE is empty for the command of `conclave run`. VARIABLES are names, separated by `=`.
A cluster stores the commands of its services, so earlier forms must keep working.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import socket
import sys
from pathlib import Path

import msgspec

from conclave import syscalls
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.removal import remove_tree
from conclave.cluster.model.document import ServiceDocument
from conclave.cluster.model.errors import ClusterError
from conclave.tools.kube.client import KubeClient
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.egress import socket_address
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.kubeconfig import load_kubeconfig
from conclave.tools.kube.stand_in import namespaces
from conclave.tools.kube.stand_in.files.storage import Storage
from conclave.tools.kube.stand_in.launch import Launch, Request
from conclave.tools.kube.stand_in.network import Side
from conclave.tools.kube.stand_in.pod import Pod, read_pod
from conclave.tools.kube.stand_in.program import SIGNALS, Program, exit_with
from conclave.tools.kube.stand_in.report import report_path, say
from conclave.tools.kube.stand_in.services import Endpoint
from conclave.tools.kube.stand_in.wiring import Wiring
from conclave.tools.settings.stand_in import OPTIONS, READY_PORT, FileOptions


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
        self._report_path = report_path(self._files, name) if is_service else None
        rows = {each["name"]: each for each in status["services"]}
        self._ports = _ports_of(rows[name]) if is_service else {}
        self._ready_port = self._ports.pop(READY_PORT, 0)
        announced = (
            it["announce"] for row in rows.values() for it in row.get("ports", {}).values()
        )
        listened = (port for row in rows.values() for port in _ports_of(row).values())
        self._other_ports = {*announced, *listened} - {0, *self._ports.values()}

    async def run(self, deployment: str, request: Request) -> None:
        """Run the program, and exit as it does.

        Raises:
            ClusterError, OSError: it cannot start.
        """
        if self._report_path is not None:
            self._report_path.unlink(missing_ok=True)
        pod = await read_pod(self._client, deployment, self._replica)
        remove_tree(self._directory)
        self._directory.mkdir(parents=True, exist_ok=True)
        api_port = load_kubeconfig(Path(os.environ["KUBECONFIG"])).port
        authority = Path(self._files.path("ca.crt")).read_bytes()
        launch = Launch(pod, request, self._directory, self._storage_of(pod), api_port, authority)
        wiring = Wiring(pod, self._directory, api_port, launch.report)
        endpoint = Endpoint(pod, self._client, wiring.inside)
        webhook_ports = await endpoint.webhook_ports()
        if namespaces.refusal():
            wiring.share_machine(webhook_ports, self._replica)
            launch.share_machine()
        else:
            await wiring.isolate(launch.named_ports, self._other_ports - webhook_ports, self._ports)
            launch.mount(wiring.inside, wiring.hosts)
        subject = f"{pod.container.workload['kind']} {deployment}"
        launch.report.publish(subject, self._report_path)
        listener = socket.socket(socket.AF_UNIX)
        with socket_address(self._directory) as address:
            listener.bind(address)
        await asyncio.start_unix_server(endpoint.accept, sock=listener)
        await asyncio.gather(
            self._run_program(launch, wiring.inside),
            launch.volumes.follow(self._client),
            self._report_readiness(endpoint, webhook_ports),
        )

    def _storage_of(self, pod: Pod) -> Storage:
        """Only a service is restarted, so only its pod outlives this process."""
        volumes = self._files.volumes
        own = volumes / "pods" / self._directory.name if self._is_service else self._directory
        return Storage(pod, volumes, own)

    async def _run_program(self, launch: Launch, inside: Side) -> None:
        def take_signal(number: int) -> None:
            program.take_signal(number)

        ignored = [each for each in SIGNALS if signal.getsignal(each) is signal.SIG_IGN]
        # The handlers come first, or an early signal would leave the program's children running.
        # The loop calls them only at the next `await`, when the program exists.
        for number in SIGNALS:
            asyncio.get_running_loop().add_signal_handler(number, take_signal, number)
        program = Program(
            launch.command,
            launch.environment,
            launch.working_directory,
            inside,
            is_service=self._is_service,
            ignored=ignored,
        )
        code = await asyncio.to_thread(program.wait)
        remove_tree(self._directory)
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


def main(words: list[str]) -> None:
    """Run the stand-in, or say why it cannot start."""
    options = FileOptions()
    if words[0].startswith(OPTIONS):
        options = msgspec.json.decode(words.pop(0).removeprefix(OPTIONS), type=FileOptions)
    deployment, service, variables, *command = words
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
        work = stand_in.run(deployment, Request(command, variables.split("="), options))
        asyncio.new_event_loop().run_until_complete(work)
    except ClusterError as error:
        say("; ".join(filter(None, (error.message, error.hint))))
        exit_with(error.exit_code)
    except OSError as error:
        say(f"cannot stand in for {deployment}: {error}")
        exit_with(1)


if __name__ == "__main__":
    main(sys.argv[1:])
