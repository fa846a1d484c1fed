"""Compares how long one client of a real kube-apiserver waits, on conclave and on a real etcd.

    python -m tests.bench.api_server KUBE_APISERVER [--etcd PATH] [--rounds 7]

Each cluster has an API server of its own. In turns, a client creates leases, renews them and
deletes them, one request after the other.
"""

from __future__ import annotations

import argparse
import json
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path

from conclave.tools.kube.control_plane.arguments import arguments_of
from conclave.tools.kube.control_plane.files import ADMIN, PlaneFiles
from conclave.tools.kube.control_plane.part import APISERVER
from tests.bench.compare import paired_row, rendered
from tests.bench.parts.side import ConclaveSide, EtcdSide, Side
from tests.support.etcd_cluster import free_ports, newest_etcd
from tests.support.kube_client import KubeClient

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
OBJECTS = 100
READY_S = 120.0
WORK = ("create", "renew", "delete")


class Client:
    """One connection to an API server, so that no request pays for a handshake."""

    def __init__(self, port: int, token: str, ca: Path) -> None:
        tls = ssl.create_default_context(cafile=ca)
        self.connection = HTTPSConnection("127.0.0.1", port, timeout=READY_S, context=tls)
        self._headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}

    def rates(self) -> list[float]:
        """Return the requests per second for each kind of work."""
        rounds = [self._use_lease(f"bench-{number}") for number in range(OBJECTS)]
        return [OBJECTS / sum(seconds) for seconds in zip(*rounds, strict=True)]

    def _use_lease(self, name: str) -> tuple[float, float, float]:
        create_s, lease = self._ask("POST", LEASES, {"metadata": {"name": name}})
        renew_s, _ = self._ask("PUT", f"{LEASES}/{name}", lease | {"spec": {"leaseTransitions": 1}})
        delete_s, _ = self._ask("DELETE", f"{LEASES}/{name}", {})
        return create_s, renew_s, delete_s

    def _ask(self, method: str, path: str, content: dict) -> tuple[float, dict]:
        began = time.perf_counter()
        self.connection.request(method, path, json.dumps(content).encode(), self._headers)
        response = self.connection.getresponse()
        answer = response.read()
        took = time.perf_counter() - began
        assert response.status < 300, answer
        return took, json.loads(answer)


@contextmanager
def api_server(program: str, side: Side) -> Iterator[Client]:
    """Run a cluster with an API server."""
    with side, tempfile.TemporaryDirectory() as folder:
        files, (port,) = PlaneFiles(Path(folder)), free_ports(1)
        files.prepare("bench")
        access = (
            port,
            files.token(ADMIN),
            Path(files.path("ca.crt")),
        )
        command = [program, *arguments_of(APISERVER, files, port, side.endpoints, None)]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
            try:
                deadline = time.monotonic() + READY_S
                while KubeClient(*access).text("/readyz")[0] != 200:
                    assert server.poll() is None, f"{program} has exited"
                    assert time.monotonic() < deadline, f"{program} is not ready"
                    time.sleep(0.2)
                client = Client(*access)
                with closing(client.connection):
                    yield client
            finally:
                server.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kube_apiserver")
    parser.add_argument("--etcd", action="append", default=[])
    parser.add_argument("--rounds", type=int, default=7)
    chosen = parser.parse_args()
    sides = ConclaveSide(), EtcdSide(binary=newest_etcd(chosen.etcd)[0])
    with ExitStack() as stack:
        clients = [stack.enter_context(api_server(chosen.kube_apiserver, side)) for side in sides]
        rounds = [[client.rates() for client in clients] for _ in range(chosen.rounds)]
    rows = [
        paired_row(f"{work} a lease", "1/s", [(ours[n], theirs[n]) for ours, theirs in rounds])
        for n, work in enumerate(WORK)
    ]
    print(rendered(rows))


if __name__ == "__main__":
    main()
