"""Reads the state of a control plane: its keys in etcd, and the pages of its parts."""

from __future__ import annotations

import json
import ssl
import threading
import time
import weakref
from contextlib import ExitStack
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import cluster_errors, connect
from conclave.cluster.model.document import ServiceDocument
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.files import ADMIN, PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES
from conclave.tools.kube.errors import Refused, Unavailable

OBJECTS: Final = "/registry/"
HAS_PROCESS: Final = ("starting", "running", "paused")
RESPONSE_S: Final = 5.0
READ_S: Final = 30.0
REUSE_S: Final = 0.5
"""Shorter than a restore of the cluster, after which a revision may have other keys."""
JSON: Final = "application/json"


class Access:
    """The connections to one control plane. They stay open between requests."""

    def __init__(self, client: ClusterClient) -> None:
        self.client = client
        files = PlaneFiles(Path(client.status()["directory"]))
        self._tls = ssl.create_default_context(cafile=files.path("ca.crt"))
        self._token = files.token(ADMIN)
        self._idle: dict[int, HTTPConnection] = {}
        """By port."""
        self._etcd: EtcdClient | None = None
        self._members: object = None
        """The leader and the processes for which `_etcd` was made."""
        self._trusted_until_s = 0.0
        self._last_reads: dict[tuple[str, bool], tuple[float, rpc.RangeResponse]] = {}
        self._reading, self._closing = threading.Lock(), ExitStack()
        weakref.finalize(self, _close_all, self._idle, self._closing)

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
        """A wait reads all keys again and again, and mostly none has changed."""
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
            etcd = connect(status, self.client.token(), READ_S)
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
            Unavailable: it did not respond.
        """
        headers = {"Accept": accept}
        if part["name"] == APISERVER.name:
            headers["Authorization"] = f"Bearer {self._token}"
        idle = self._idle.pop(part["port"], None)
        connection = idle or self._connection(part)
        try:
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, HTTPException) as error:
            connection.close()
            if idle and not isinstance(error, TimeoutError):  # the part has closed it meanwhile
                return self.page(part, path, accept)
            raise Unavailable(f"{part['name']} is not responding: {error}") from error
        if self._idle.setdefault(part["port"], connection) is not connection:
            connection.close()
        if response.status != HTTPStatus.OK:
            raise Refused(response.status, f"{part['name']} rejected the request for {path}")
        return text

    def _connection(self, part: ServiceDocument) -> HTTPConnection:
        if part["name"] == FAKE_NODES:
            return HTTPConnection(HOST, part["port"], timeout=RESPONSE_S)
        return HTTPSConnection(HOST, part["port"], timeout=RESPONSE_S, context=self._tls)


def _close_all(connections: dict[int, HTTPConnection], others: ExitStack) -> None:
    others.close()
    while connections:
        connections.popitem()[1].close()
