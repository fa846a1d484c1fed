"""A client that writes to each member all the time, and records what was acknowledged.

It uses etcd's JSON gateway, so it shares no code with the product.
"""

import json
import ssl
import threading
from base64 import b64decode, b64encode
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from itertools import count
from typing import NamedTuple
from urllib.parse import urlsplit

from tests.sequences.operations.members.machines import Machines

PREFIX = "client/"
FIRST_KEY = f"{PREFIX}first"
"""Each snapshot has this key, so no read may ever miss it."""
PAUSE_S, TIMEOUT_S = 0.4, 1.5


class Write(NamedTuple):
    key: str
    member: int
    cluster_id: str


class Reading(NamedTuple):
    cluster_id: str
    revision: int
    keys: dict[str, int]
    """With the revisions of their writes."""


def encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


class Client:
    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self.writes: list[Write] = []
        """The acknowledged ones. No key is written twice."""
        self.wrong_readers: set[int] = set()
        """The members at which a linearizable read has missed the first key."""
        self._has_ended = threading.Event()
        self._context = None
        if tls := machines.tls:
            self._context = ssl.create_default_context(cafile=tls["cacert"])
            self._context.load_cert_chain(tls["cert"], tls["key"])

    def begin(self) -> None:
        for n in self._machines.setup.members:
            threading.Thread(target=self._write_to, args=[n], daemon=True).start()

    def end(self) -> None:
        self._has_ended.set()

    def call(self, n: int, method: str, **request: object) -> dict | None:
        """None = the member has not responded, or with an error."""
        connection = self._connect(n)
        try:
            return self._send(connection, method, request)
        finally:
            connection.close()

    def read(self, n: int) -> Reading | None:
        """All keys of the client, by a linearizable read."""
        response = self.call(n, "kv/range", key=encoded(PREFIX), range_end=encoded(f"{PREFIX}~"))
        if response is None:
            return None
        header, pairs = response["header"], response.get("kvs", ())
        keys = {b64decode(each["key"]).decode(): int(each["mod_revision"]) for each in pairs}
        return Reading(header["cluster_id"], int(header["revision"]), keys)

    def _write_to(self, n: int) -> None:
        connection = self._connect(n)
        for number in count():
            key = f"{PREFIX}m{n}-{number}"
            if put := self._send(connection, "kv/put", {"key": encoded(key), "value": "dg=="}):
                self.writes.append(Write(key, n, put["header"]["cluster_id"]))
                found = self._send(connection, "kv/range", {"key": encoded(FIRST_KEY)})
                if found and not found.get("kvs"):
                    self.wrong_readers.add(n)
            if self._has_ended.wait(PAUSE_S):
                return

    def _connect(self, n: int) -> HTTPConnection:
        address = urlsplit(self._machines.client_url(n)).netloc
        if self._context:
            return HTTPSConnection(address, timeout=TIMEOUT_S, context=self._context)
        return HTTPConnection(address, timeout=TIMEOUT_S)

    @staticmethod
    def _send(connection: HTTPConnection, method: str, request: dict) -> dict | None:
        try:
            connection.request("POST", f"/v3/{method}", json.dumps(request).encode())
            response = connection.getresponse()
            body = response.read()
        except (OSError, HTTPException):
            connection.close()  # the next request connects again
            return None
        return json.loads(body) if response.status == 200 else None
