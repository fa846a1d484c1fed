"""The probes of a stand-in treat redirects and a deletion as a kubelet's do."""

import asyncio
from contextlib import asynccontextmanager, closing

import pytest

from conclave.tools.kube.stand_in.container import Container
from conclave.tools.kube.stand_in.network import Side
from conclave.tools.kube.stand_in.probes import Prober, probe_failure

TIMES = {"periodSeconds": 0.01, "failureThreshold": 1, "successThreshold": 1}


@asynccontextmanager
async def probe_of(pages):
    """Serve a status and a location for each path, or else 503. Yields a probe of `/`."""

    async def respond(reader, writer):
        with closing(writer):
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            status, location = pages.get(path, (503, ""))
            head = f"HTTP/1.1 {status} A\r\nLocation: {location.format(port=port)}\r\n\r\n"
            writer.write(head.encode())

    with closing(await asyncio.start_server(respond, "127.0.0.1", 0)) as server:
        port = server.sockets[0].getsockname()[1]
        yield {"httpGet": {"scheme": "HTTP", "path": "/", "port": port}, **TIMES}


def chain(redirects):
    pages = {"/" + "a" * it: (302, "a" * (it + 1)) for it in range(redirects)}
    return pages | {"/" + "a" * redirects: (200, "")}


@pytest.mark.parametrize(
    ("pages", "failure"),
    [
        *(({"/": (it, "/down")}, "gets status 503") for it in (301, 302, 303, 307, 308)),
        ({"/": (302, "http://127.0.0.1:{port}/down")}, "gets status 503"),
        ({"/": (302, "a b?c=%20#d"), "/a%20b?c=%20": (200, "")}, None),
        ({"/": (302, "http://localhost:{port}/down")}, None),
        ({"/": (304, "/down")}, None),
        ({"/": (302, "")}, None),
        ({"/": (302, "http://[")}, "gets an invalid redirect"),
        ({"/": (302, "ftp://127.0.0.1:{port}/")}, "gets an invalid redirect"),
        (chain(9), None),
        (chain(10), "gets 10 redirects in a row"),
    ],
)
def test_probe_follows_redirects_on_its_own_host(pages, failure):
    async def probed():
        async with probe_of(pages) as probe:
            return await probe_failure(probe, Container({}, {}), Side())

    assert asyncio.run(probed()) == failure


@pytest.mark.parametrize("name", ["livenessProbe", "startupProbe"])
def test_only_the_readiness_probe_goes_on_during_a_deletion(name):
    async def changes():
        pages, seen, deleted = {}, asyncio.Queue(), asyncio.Event()
        async with probe_of(pages) as probe, asyncio.timeout(20):
            container = Container({}, {name: probe, "readinessProbe": probe})
            prober = Prober(container, Side(), deleted, at_once=True)
            running = asyncio.create_task(prober.run(seen.put_nowait, str))
            deleted.set()
            first = [await seen.get(), await seen.get()]
            pages["/"] = 200, ""
            return [*first, await seen.get()], running.done()

    assert asyncio.run(changes()) == (["started", "unready", "ready"], False)
