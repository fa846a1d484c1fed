"""Gives a stand-in its own network, and relays the few connections that may cross its border.

    program ──► 127.0.0.1:PORT ──► this machine's PORT     API server, services, named ports
    program ──► 10.0.0.1:443   ──► the API server          as `kubernetes.default.svc`
    program ◄── the service's `{port}` on this machine

10.0.0.1 is in a second namespace, so that the program can listen on port 443 itself.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from conclave.cluster.model.errors import Conflict
from conclave.tools.kube.control_plane.files import API_NAMES, CUT_OFF
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.stand_in import cable
from conclave.tools.kube.stand_in.namespaces import HOW_TO_ALLOW, isolate_network, isolate_thread
from conclave.tools.kube.stand_in.network import Side, Streams
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.report import Report

HTTPS_PORT: Final = 443
API_ADDRESS: Final = API_NAMES[-1]
POD_ADDRESS: Final = "10.0.0.2"


class Wiring:
    """The network of one start of a program. Call `isolate` or `share_machine`.

    Args:
        directory: that of the stand-in.
        api_port: the port of the API server, or of the proxy that traces the program.
    """

    def __init__(self, pod: Pod, directory: Path, api_port: int, report: Report) -> None:
        self._pod = pod
        self._cut = directory / CUT_OFF
        self._api_port = api_port
        self._report = report
        self._outside, self._api_side, self.inside = Side(), Side(API_ADDRESS), Side()
        self._api_address = HOST

    @property
    def hosts(self) -> str:
        """The content of /etc/hosts."""
        lines = [
            f"{HOST} localhost {self._pod.host_name}",
            f"{self._api_address} {' '.join(API_NAMES[:-1])}",
        ]
        for alias in self._pod.container.template["spec"].get("hostAliases") or ():
            lines.append(" ".join([alias["ip"], *alias.get("hostnames", ())]))
        return "\n".join([*lines, ""])

    async def isolate(
        self, named: Mapping[int, str | None], others: Collection[int], own: Mapping[str, int]
    ) -> None:
        """Move the thread of `inside` into new namespaces, and start the relays.

        Args:
            named: the ports that the user has named, each with the place that names it.
            others: the ports of the other services.
            own: the service's ports on this machine, by name; "" = `{port}`.
        """
        self.inside.call(partial(isolate_thread, self._pod.host_name))
        await self._forward_api_service()
        usual = {*others, self._api_port}
        for port in usual:
            await self._forward(port, port)
        for port in sorted(named.keys() & self._outside.listening() - usual):
            if await self._forward(port, port) and named[port] is not None:
                self._report.note(f"it reaches a port of this machine that {named[port]} names")
        for name, port in own.items():
            await self._outside.forward(port, partial(self._connect_inward, name, port))

    def share_machine(self, webhook_ports: Collection[int], replica: int) -> None:
        """Do without namespaces.

        Raises:
            Conflict: a port of the container is in use.
        """
        ports = {*self._pod.container.ports, *webhook_ports}
        for port in ports if replica > 1 else ports & self._outside.listening():
            raise Conflict(
                f"another program or replica uses the container's port {port}",
                hint=f"stop it, or allow user namespaces; {HOW_TO_ALLOW}",
            )
        self._report.note("the program uses this machine's network, and can reach other machines")

    async def _forward_api_service(self) -> None:
        try:
            self._api_side.call(isolate_network)
            pod_thread = self.inside.call(threading.get_native_id)
            self._api_side.call(partial(cable.create_pair, pod_thread))
            self._api_side.call(partial(cable.set_address, API_ADDRESS))
            self.inside.call(partial(cable.set_address, POD_ADDRESS))
            connect = partial(self._outside.connect, self._api_port)
            await self._api_side.forward(HTTPS_PORT, connect, self._cut)
        except OSError as error:
            cause = f"conclave cannot create a veth device ({error.strerror})"
            if await self._forward(HTTPS_PORT, self._api_port):
                self._report.note(f"kubernetes.default.svc takes port 443, because {cause}")
            else:
                self._report.note(f"kubernetes.default.svc cannot be reached, because {cause}")
        else:
            self._api_address = API_ADDRESS

    async def _forward(self, port: int, target: int) -> bool:
        """Lead a port of the pod's loopback to one of this machine, unless the pod needs it."""
        if port in self._pod.container.ports:
            return False
        try:
            await self.inside.forward(port, partial(self._outside.connect, target), self._cut)
        except PermissionError:  # a port below 1024, where /proc/sys is read-only
            return False
        return True

    async def _connect_inward(self, name: str, port: int) -> Streams:
        """The program may listen on the service's port itself."""
        container = self._pod.container
        with suppress(OSError):
            return await self.inside.connect(port)
        return await self.inside.connect(container.port(name or container.probe.get("port", 0)))
