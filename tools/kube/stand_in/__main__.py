"""Runs a service, or the command of `conclave run`, as a stand-in.

    [--options=JSON] DEPLOYMENT SERVICE VARIABLES PROGRAM [ARGUMENT...]

`tools.settings.stand_in` builds this command line. DEPLOYMENT is empty for a program that only
joins the pods' network, and SERVICE for the command of `conclave run`. VARIABLES are names,
separated by `=`. A cluster stores the commands of its services, so every stored form must work.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import sys
from pathlib import Path

import msgspec

from conclave import syscalls
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import ServiceDocument
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import load_kubeconfig
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.stand_in import namespaces
from conclave.tools.kube.stand_in.launch import Request
from conclave.tools.kube.stand_in.pod import bare_pod, read_pod
from conclave.tools.kube.stand_in.pod_network.failures import failures_path
from conclave.tools.kube.stand_in.pod_network.ports import named_ports
from conclave.tools.kube.stand_in.program import exit_with
from conclave.tools.kube.stand_in.report import report_path, say
from conclave.tools.kube.stand_in.stand_in import Place, StandIn
from conclave.tools.settings.stand_in import OPTIONS, READY_PORT, FileOptions


class Service:
    """One process of a service, or the command of `conclave run`."""

    def __init__(self, deployment: str, *, is_service: bool) -> None:
        status = ClusterClient(os.environ["CONCLAVE_CLUSTER"]).status()
        self._deployment = deployment
        self._is_service = is_service
        self._name = os.environ["CONCLAVE_SERVICE"] if is_service else str(os.getpid())
        self._replica = int(os.environ["CONCLAVE_REPLICA"]) if is_service else 1
        self._files = PlaneFiles(Path(status["directory"]))
        self._client = KubeClient(own_server(self._files, status["cluster"]))
        rows = {each["name"]: each for each in status["services"]}
        self._ports = _ports_of(rows[self._name]) if is_service else {}
        self._ready_port = self._ports.pop(READY_PORT, 0)
        announced = (
            it["announce"] for row in rows.values() for it in row.get("ports", {}).values()
        )
        listened = (port for row in rows.values() for port in _ports_of(row).values())
        self._other_ports = {*announced, *listened} - {0, *self._ports.values()}

    async def run(self, request: Request) -> int:
        """Run the program, and return its exit code, or minus the signal.

        Raises:
            ClusterError, OSError: it cannot start.
        """
        report, failures = (it(self._files, self._name) for it in (report_path, failures_path))
        report.unlink(missing_ok=True)
        failures.unlink(missing_ok=True)
        server = load_kubeconfig(Path(os.environ["KUBECONFIG"]))
        if self._deployment:
            pod = await read_pod(self._client, self._deployment, self._replica)
        else:
            pod = bare_pod(self._name, server.token)
        place = Place(
            name=self._name,
            api_port=server.port,
            is_isolated=not namespaces.refusal(),
            is_supervised=self._is_service,
            replica=self._replica,
            failures_path=failures if self._is_service else None,
            named_ports=named_ports(request.command, os.environ, request.variables),
            other_ports=self._other_ports,
        )
        stand_in = StandIn(pod, place, self._files, self._client)
        await stand_in.prepare(request)
        if place.is_isolated and self._deployment:
            for name, port in self._ports.items():
                await stand_in.wiring.expose(name, port)
        subject = f"{pod.container.workload['kind']} {self._deployment or self._name}"
        stand_in.report.publish(subject, report if self._is_service else None)
        code = await stand_in.run(lambda: self._report_readiness(stand_in))
        stand_in.close()
        return code

    async def _report_readiness(self, stand_in: StandIn) -> None:
        if not self._deployment:
            await asyncio.gather(*map(stand_in.wiring.expose_when_open, self._ports.values()))
            return
        await stand_in.endpoint.wait_ready(stand_in.webhook_ports, say)
        await stand_in.endpoint.wait_apis(say)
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
    deployment, name, variables, *program = words
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        service = Service(deployment, is_service=bool(name))
        if reason := namespaces.refusal():
            doctor = command("doctor")
            say(f"{reason}, so the program has no in-cluster configuration; see {doctor}")
        else:
            namespaces.enter_user_namespace()
        if not name:
            syscalls.die_with_parent(signal.SIGTERM)
        # `asyncio.run` would wait for the program after an error.
        work = service.run(Request(program, variables.split("="), options))
        exit_with(asyncio.new_event_loop().run_until_complete(work))
    except ClusterError as error:
        say("; ".join(filter(None, (error.message, error.hint))))
        exit_with(error.exit_code)
    except OSError as error:
        say(f"cannot stand in for {deployment or 'a pod'}: {error}")
        exit_with(1)


if __name__ == "__main__":
    main(sys.argv[1:])
