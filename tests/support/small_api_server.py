"""Answers like kube-apiserver, from memory, where a test cannot expect the real one.

Objects are stored by their path. There are no controllers, no selectors and no validation.
"""

import asyncio
import json
from contextlib import asynccontextmanager, closing

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import Server
from conclave.transport.http1 import Http1Protocol

PARTS = ("status", "binding")
"""Ends of paths that name a part of an object."""


class SmallApiServer:
    """The state; `running` serves it."""

    def __init__(self):
        self.objects = {}
        self.events = []
        """Revision, collection, type and object of each change."""
        self.refusals = {}
        """The status with which the next request for a path is refused."""
        self._watches = []
        self._changed = asyncio.Event()

    @asynccontextmanager
    async def running(self):
        """Serve on a free port, and yield a client."""
        loop = asyncio.get_running_loop()
        async with await loop.create_server(lambda: Http1Protocol(self._handle), "127.0.0.1") as it:
            port = it.sockets[0].getsockname()[1]
            client = KubeClient(Server(host="127.0.0.1", port=port, tls=None))
            # From Python 3.12 on, the server waits for its connections, also after an error.
            with closing(client):
                yield client

    async def until(self, holds):
        """Wait until something holds. It is asked after each change."""
        async with asyncio.timeout(60):
            while not holds():
                self._changed.clear()
                await self._changed.wait()

    def put(self, path, content, kind="MODIFIED"):
        """Store an object, and tell the watches."""
        revision = len(self.events) + 1
        content["metadata"]["resourceVersion"] = str(revision)
        self.objects[path] = content
        self._tell(revision, path, kind, content)

    def remove(self, path):
        gone = self.objects.pop(path)
        revision = len(self.events) + 1
        gone["metadata"]["resourceVersion"] = str(revision)
        self._tell(revision, path, "DELETED", gone)

    def _tell(self, revision, path, kind, content):
        event = (revision, collection_of(path), kind, json.dumps({"type": kind, "object": content}))
        self.events.append(event)
        self._changed.set()
        for collection, responder in self._watches:
            send(responder, collection, event)

    def _handle(self, request, responder):
        if "watch" in request.query:
            after = int(request.query["resourceVersion"][0])
            responder.start(200)
            for event in self.events[after:]:
                send(responder, request.path, event)
            self._watches.append((request.path, responder))
            return
        if status := self.refusals.pop(request.path, 0):
            responder.respond(status, body=b'{"message": "refused by the test"}')
            return
        content = json.loads(request.body or "{}")
        status, answer = getattr(self, f"_{request.method.lower()}")(request.path, content)
        responder.respond(status, body=json.dumps(answer).encode())

    def _get(self, path, _):
        if path == "/version":
            return 200, {"gitVersion": "v1.36.2"}
        if path in self.objects:
            return 200, self.objects[path]
        found = [each for key, each in self.objects.items() if within(collection_of(key), path)]
        return 200, {"metadata": {"resourceVersion": str(len(self.events))}, "items": found}

    def _post(self, path, content):
        owner, _, part = path.rpartition("/")
        if part in PARTS:
            return self._patch(owner, {"spec": {"nodeName": content["target"]["name"]}})
        key = f"{path}/{content['metadata']['name']}"
        if key in self.objects:
            return 409, {"message": "it exists"}
        space = path.partition("/namespaces/")[2].partition("/")[0]
        content["metadata"] |= {"uid": key, "namespace": space} if space else {"uid": key}
        self.put(key, {"spec": {}} | content, "ADDED")
        return 201, self.objects[key]

    def _patch(self, path, content):
        owner, _, part = path.rpartition("/")
        key = owner if part in PARTS else path
        if key not in self.objects:
            return 404, {"message": "there is none"}
        self.put(key, merged(self.objects[key], content))
        return 200, self.objects[key]

    def _delete(self, path, _):
        self.remove(path)
        return 200, {}


def collection_of(path):
    return path.rpartition("/")[0]


def within(collection, asked):
    """Whether a collection is the one that was asked for, or its part in one namespace."""
    root, _, rest = collection.partition("/namespaces/")
    return asked in (collection, f"{root}/{rest.partition('/')[2]}")


def send(responder, asked, event):
    if within(event[1], asked):
        responder.write(event[3].encode() + b"\n")


def merged(before, change):
    """Mappings are merged, everything else is replaced."""
    if not (isinstance(before, dict) and isinstance(change, dict)):
        return change
    return before | {key: merged(before.get(key), value) for key, value in change.items()}
