"""Puts the parts of a stand-in together, for one start of its program."""

from __future__ import annotations

import asyncio
import signal
import socket
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from conclave.cluster.directories.removal import remove_tree
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.egress import socket_address
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.stand_in.files.storage import Storage
from conclave.tools.kube.stand_in.launch import Launch, Request
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.pod_network.failures import Failures
from conclave.tools.kube.stand_in.pod_network.wiring import Wiring
from conclave.tools.kube.stand_in.program import SIGNALS, Program
from conclave.tools.kube.stand_in.report import Report
from conclave.tools.kube.stand_in.services import Endpoint


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """What the starter of a stand-in decides."""

    name: str
    """Of its directory. No other stand-in that is running has it."""
    api_port: int
    """The port of the API server, or of the proxy that traces the program."""
    is_isolated: bool = True
    """This process has entered a user namespace."""
    is_supervised: bool = True
    """Its starter signals the whole process group, and starts it again after an exit."""
    replica: int = 1
    failures_path: Path | None = None
    named_ports: Mapping[int, str | None] = field(default_factory=dict)
    other_ports: Collection[int] = ()
    """The ports of this machine that the program may reach, as in `Wiring.reach`."""


class StandIn:
    """Call `prepare`, and then `run`. Both raise `ClusterError` and `OSError`."""

    def __init__(self, pod: Pod, place: Place, files: PlaneFiles, client: KubeClient) -> None:
        self._pod = pod
        self._place = place
        self._files = files
        self._client = client
        self._directory = files.stand_ins / place.name
        self.report = Report()
        self.wiring = Wiring(pod, self._directory, place.api_port, self.report)
        self.endpoint = Endpoint(pod, client, self.wiring.inside)
        self.webhook_ports = set[int]()

    async def prepare(self, request: Request) -> None:
        """Build the network and the files. The API server can reach the program from now on."""
        pod, place, wiring = self._pod, self._place, self.wiring
        remove_tree(self._directory)
        self._directory.mkdir(parents=True, exist_ok=True)
        if not pod.container.replaces_image:  # only a service waits for its webhooks
            self.webhook_ports = await self.endpoint.webhook_ports()
        if place.is_isolated:
            failures = Failures(place.failures_path, pod.container.namespace)
            await wiring.isolate(self._files.routers, self._client, failures)
            await wiring.reach(place.named_ports, {*place.other_ports} - self.webhook_ports)
        else:
            wiring.share_machine(self.webhook_ports, place.replica)
        pod.address = wiring.address
        self._launch = Launch(
            pod,
            request,
            self._directory,
            self._storage(),
            place.api_port,
            Path(self._files.path("ca.crt")).read_bytes(),
            self.report,
            is_isolated=place.is_isolated,
        )
        if place.is_isolated:
            self._launch.mount(wiring.inside, wiring.name_files())
        else:
            self._launch.share_machine()
        listener = socket.socket(socket.AF_UNIX)
        with socket_address(self._directory) as address:
            listener.bind(address)
        await asyncio.start_unix_server(self.endpoint.accept, sock=listener)

    async def run(self, attend: Callable[[], Awaitable[object]]) -> int:
        """Run the program, and return its exit code, or minus the signal.

        Args:
            attend: runs beside the program.
        """

        def take_signal(number: int) -> None:
            program.take_signal(number)

        ignored = [each for each in SIGNALS if signal.getsignal(each) is signal.SIG_IGN]
        # The handlers come first, or an early signal would leave the program's children running.
        # The loop calls them only at the next `await`, when the program exists.
        for number in SIGNALS:
            asyncio.get_running_loop().add_signal_handler(number, take_signal, number)
        program = Program(
            self._launch.command,
            self._launch.environment,
            self._launch.working_directory,
            self.wiring.inside,
            is_supervised=self._place.is_supervised,
            is_alone=self._pod.container.replaces_image,
            ignored=ignored,
        )
        exited = asyncio.ensure_future(asyncio.to_thread(program.wait))
        beside: asyncio.Future[Any] = asyncio.gather(
            self._launch.volumes.follow(self._client), attend()
        )
        await asyncio.wait([exited, beside], return_when=asyncio.FIRST_COMPLETED)
        if beside.done():
            beside.result()  # its error ends this process, and with it the program
        return await exited

    def close(self) -> None:
        """Remove what only the running program has needed."""
        self.wiring.close()
        remove_tree(self._directory)

    def _storage(self) -> Storage:
        """Only a supervised program is restarted, so only its pod outlives this process."""
        own = self._files.of_pod(self._place.name) if self._place.is_supervised else self._directory
        return Storage(self._pod, self._files.volumes, own)
