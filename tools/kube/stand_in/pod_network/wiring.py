"""Gives a stand-in its own network, and relays the few connections that may cross its border.

    program ──► 127.0.0.1:PORT ──► this machine's PORT     API server, services, named ports
    program ──► 10.0.0.1:443   ──► the API server          as `kubernetes.default.svc`
    program ◄── the service's `{port}` on this machine

10.0.0.1 is the gateway. It has a second namespace, so the program can listen on port 443 itself.
"""

from __future__ import annotations

import asyncio
import re
import socket
import threading
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from conclave.cluster.model.errors import Conflict
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.files import API_NAMES, CUT_OFF
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.stand_in.namespaces import HOW_TO_ALLOW, isolate_network, isolate_thread
from conclave.tools.kube.stand_in.network import Side, Streams
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.pod_network import cable
from conclave.tools.kube.stand_in.pod_network.failures import Failures
from conclave.tools.kube.stand_in.pod_network.records import search_domains
from conclave.tools.kube.stand_in.pod_network.resolver import Resolver
from conclave.tools.kube.stand_in.pod_network.router import GATEWAY, Router
from conclave.tools.kube.stand_in.report import Report

HTTPS_PORT: Final = 443
DNS_PORT: Final = 53
LISTENING_POLL_S: Final = 0.05
NAME_SERVICES: Final = Path("/etc/nsswitch.conf")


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
        self._outside, self._gateway, self.inside = Side(), Side(GATEWAY), Side()
        self._router: Router | None = None

    @property
    def address(self) -> str:
        """The address at which other pods reach the program."""
        return self._router.address if self._router else HOST

    def name_files(self) -> dict[Path, str]:
        """Return the files with which the program resolves names."""
        pod, gateway = self._pod, GATEWAY if self._router else HOST
        spec, domains = pod.container.template["spec"], search_domains(pod.container.namespace)
        own = [pod.host_name]
        if spec.get("subdomain"):
            own.insert(0, f"{pod.host_name}.{spec['subdomain']}.{domains[0]}")
        hosts = [[HOST, "localhost"], [self.address, *own], [gateway, *API_NAMES[:-1]]]
        hosts += ([it["ip"], *it.get("hostnames", ())] for it in spec.get("hostAliases") or ())
        files = {
            Path("/etc/hosts"): "".join(f"{' '.join(line)}\n" for line in hosts),
            Path("/etc/resolv.conf"): (
                f"nameserver {gateway}\nsearch {' '.join(domains)}\noptions ndots:5\n"
            ),
        }
        # mDNS claims all names below `.local`, and systemd-resolved would ask this machine's DNS.
        with suppress(OSError):
            text = NAME_SERVICES.read_text(errors="replace")
            files[NAME_SERVICES] = re.sub(r"(?m)^\s*hosts:.*", "hosts: files dns", text)
        return files

    async def isolate(self, routers: Path, client: KubeClient, failures: Failures) -> None:
        """Move the thread of `inside` into new namespaces, which have the pods' network.

        Args:
            routers: the directory with the sockets of all routers.
        """
        self.inside.call(partial(isolate_thread, self._pod.host_name))
        try:
            self._gateway.call(isolate_network)
            pod_thread = self.inside.call(threading.get_native_id)
            self._gateway.call(partial(cable.create_pair, pod_thread))
        except OSError as error:
            await self._do_without_gateway(error)
        else:
            await self._start_gateway(routers, Resolver(client, failures), failures)
        await self._forward(self._api_port, self._api_port)

    async def reach(self, named: Mapping[int, str | None], others: Collection[int]) -> None:
        """Let the program reach ports of this machine.

        Args:
            named: the ports that the user has named, each with the place that names it.
            others: the ports of the other services.
        """
        for port in {*others} - {self._api_port}:
            await self._forward(port, port)
        for port in sorted(named.keys() & self._outside.listening() - {*others, self._api_port}):
            if await self._forward(port, port) and named[port] is not None:
                self._report.note(f"it reaches a port of this machine that {named[port]} names")

    async def expose(self, name: str, port: int) -> None:
        """Lead a port of the service on this machine to the program; the name "" = `{port}`."""
        await self._outside.forward(port, partial(self._connect_inward, name, port))

    async def expose_when_open(self, port: int) -> None:
        """As `expose`, once the program listens on that port. A check may wait for that."""
        while port not in self.inside.listening():
            await asyncio.sleep(LISTENING_POLL_S)
        await self.expose("", port)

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

    def close(self) -> None:
        """The program has exited."""
        if self._router:
            self._router.close()

    async def _start_gateway(self, routers: Path, resolver: Resolver, failures: Failures) -> None:
        wanted = None if self._pod.address == HOST else self._pod.address
        self._router = router = Router(routers, wanted, resolver, failures, self._cut)
        self._gateway.call(partial(cable.set_up, GATEWAY, router.address))
        self._gateway.call(cable.drop_others)
        self.inside.call(partial(cable.set_up, router.address, GATEWAY))
        self.inside.call(partial(cable.route_others_to, GATEWAY))
        # A kubelet never reaches a pod's loopback. A service may have been written for a laptop.
        is_strict = self._pod.container.replaces_image
        self.inside.targets = [router.address] if is_strict else [HOST, router.address]
        router.start(self._gateway)
        queries = self._gateway.call(partial(socket.socket, type=socket.SOCK_DGRAM))
        queries.bind((GATEWAY, DNS_PORT))
        resolver.serve(queries)
        connect = partial(self._outside.connect, self._api_port)
        await self._gateway.forward(HTTPS_PORT, connect, self._cut)

    async def _do_without_gateway(self, error: OSError) -> None:
        cause = f"conclave cannot create a veth device ({error.strerror})"
        self._report.note(f"it reaches no pod and no Service, because {cause}")
        if await self._forward(HTTPS_PORT, self._api_port):
            self._report.note(f"kubernetes.default.svc takes port 443, because {cause}")
        else:
            self._report.note(f"kubernetes.default.svc cannot be reached, because {cause}")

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
