"""Following a collection across a lost connection and a compaction, with answers from a script."""

import asyncio
import json

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import Server
from conclave.tools.kube.errors import Refused, Unavailable
from conclave.tools.kube.informer import Changed, Deleted, Failed, Listed, follow

PLAIN = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"
CHUNKED = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def thing(name, revision):
    return {"metadata": {"name": name, "resourceVersion": str(revision)}}


def listed(revision, *things):
    content = {"metadata": {"resourceVersion": str(revision)}, "items": things}
    return PLAIN + json.dumps(content)


def event(kind, content):
    return json.dumps({"type": kind, "object": content}) + "\n"


def broken(text):
    """A watch whose connection fails after an event."""
    return f"{CHUNKED}{len(text):x}\r\n{text}\r\n"


async def changes(answers, count):
    """What `follow` yields at first, and the resource versions of its requests; "" = a list."""
    left, revisions = iter(answers), []

    async def answer(reader, writer):
        target = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
        revisions.append(target.partition("resourceVersion=")[2])
        writer.write(next(left, PLAIN).encode())
        await writer.drain()
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as server:
        port = server.sockets[0].getsockname()[1]
        client = KubeClient(Server(host="127.0.0.1", port=port, tls=None))
        found = []
        async for change in follow(client, "/api/v1/pods"):
            found.append(change)
            if len(found) == count:
                return found, revisions
    raise AssertionError("it never ends")


def test_watch_continues_where_it_ended_and_lists_after_a_compaction():
    a5, b6, b7, c9 = thing("a", 5), thing("b", 6), thing("b", 7), thing("c", 9)
    answers = [
        listed(5, a5),
        broken(event("ADDED", b6)),
        PLAIN + event("DELETED", b7) + event("BOOKMARK", thing("", 8)),
        PLAIN + event("ERROR", {"code": 410, "message": "too old resource version"}),
        listed(9, a5, c9),
    ]

    found, revisions = asyncio.run(changes(answers, 6))

    assert found[:2] == [Listed((a5,)), Changed(b6)]
    assert isinstance(found[2], Failed)
    assert isinstance(found[2].error, Unavailable)
    assert found[3] == Deleted(b7)
    assert isinstance(found[4], Failed)
    assert isinstance(found[4].error, Refused)
    assert found[5] == Listed((a5, c9))
    assert revisions == ["", "5", "6", "8", ""]
