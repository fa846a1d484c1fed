"""Reads the state of a Kubernetes control plane: its keys in etcd, and its parts' HTTP pages.

A part is one component, such as the API server, the scheduler or the fake nodes.
"""

from __future__ import annotations

import json
import ssl
import threading
import time
import weakref
from contextlib import ExitStack
from http import HTTPStatus
from pathlib import Path
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import cluster_errors, connect
from conclave.cluster.model.document import ServiceDocument
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import Server
from conclave.tools.kube.control_plane.files import ADMIN, PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES
from conclave.tools.kube.errors import Refused, Unavailable

OBJECTS: Final = "/registry/"
HAS_PROCESS: Final = ("starting", "running", "paused")
RESPONSE_S: Final = 5.0
READ_S: Final = 30.0
REUSE_S: Final = 0.5
"""How long a read is reused. A restore of the cluster takes longer, and may give the same revision
other keys."""
JSON: Final = "application/json"


class Access:
    """The connections to one control plane. They stay open between requests."""

    def __init__(self, client: ClusterClient) -> None:
        self.client = client
        files = PlaneFiles(Path(client.status()["directory"]))
        self._tls = ssl.create_default_context(cafile=files.path("ca.crt"))
        self._token = files.token(ADMIN)
        self._clients: dict[tuple[str, int], KubeClient] = {}
        """The client of each part, by name and port."""
        self._etcd: EtcdClient | None = None
        self._members: object = None
        """The leader and the processes for which `_etcd` was made."""
        self._trusted_until_s = 0.0
        self._last_reads: dict[tuple[str, bool], tuple[float, rpc.RangeResponse]] = {}
        self._reading, self._closing = threading.Lock(), ExitStack()
        weakref.finalize(self, _close_all, self._clients, self._closing)

    def parts(self) -> dict[str, ServiceDocument]:
        """Return the services that have a process, by name."""
        services = self.client.status()["services"]
        return {each["name"]: each for each in services if each["state"] in HAS_PROCESS}

    def revisions(self, prefix: str = OBJECTS) -> dict[str, int]:
        """Return the keys with a prefix, each with the revision of its last change."""
        found = self._range(prefix, keys_only=True)
        return {pair.key.decode(errors="replace"): pair.mod_revision for pair in found.kvs}

    def objects(self) -> dict[bytes, bytes]:
        """Return all objects as they are stored, by key."""
        return {pair.key: pair.value for pair in self._range(OBJECTS, keys_only=False).kvs}

    def _range(self, prefix: str, *, keys_only: bool) -> rpc.RangeResponse:
        """Read the keys with a prefix. A recent result is reused if the revision is the same."""
        key, end = prefix_range(prefix.encode())
        with self._reading, cluster_errors("get"):
            etcd, now_s = self._connected(), time.monotonic()
            read_s, last = self._last_reads.get((prefix, keys_only), (0.0, None))
            if last is not None and now_s - read_s < REUSE_S:
                newest = etcd.range(rpc.RangeRequest(key=key)).header
                if newest.revision == last.header.revision:
                    return last
            found = etcd.range(rpc.RangeRequest(key=key, range_end=end, keys_only=keys_only))
            self._last_reads[prefix, keys_only] = now_s, found
            return found

    def _connected(self) -> EtcdClient:
        """Return a client for the present leader. A single member is checked only now and then."""
        if self._etcd is not None and time.monotonic() < self._trusted_until_s:
            return self._etcd
        status = self.client.status()
        members = status["leader"], [(each["pid"], each["state"]) for each in status["nodes"]]
        if self._etcd is None or members != self._members:
            self._etcd, self._last_reads = None, {}
            self._closing.close()
            etcd = connect(status, self.client.token()["token"], READ_S)
            self._etcd, self._members = self._closing.enter_context(etcd), members
        self._trusted_until_s = 0.0 if status["nodes"][1:] else time.monotonic() + REUSE_S
        return self._etcd

    def document(self, part: ServiceDocument, path: str, accept: str = JSON) -> Document:
        """Return a page in JSON. Errors are those of `page`."""
        found: Document = json.loads(self.page(part, path, accept))
        return found

    def page(self, part: ServiceDocument, path: str, accept: str = "*/*") -> str:
        """Return a page of a part.

        Raises:
            Refused: the part responded with an error.
            Unavailable: the part did not respond.
        """
        try:
            status, body = self._client_of(part).read_page(path, accept, RESPONSE_S)
        except OSError as error:
            raise Unavailable(f"{part['name']} is not responding: {error}") from error
        if status != HTTPStatus.OK:
            raise Refused(status, f"{part['name']} rejected the request for {path}")
        return body.decode(errors="replace")

    def _client_of(self, part: ServiceDocument) -> KubeClient:
        name, port = part["name"], part["port"]
        if known := self._clients.get((name, port)):
            return known
        tls = None if name == FAKE_NODES else self._tls
        token = self._token if name == APISERVER.name else ""
        server = Server(host=HOST, port=port, tls=tls, token=token)
        return self._clients.setdefault((name, port), KubeClient(server))


def _close_all(clients: dict[tuple[str, int], KubeClient], others: ExitStack) -> None:
    others.close()
    while clients:
        clients.popitem()[1].close()
