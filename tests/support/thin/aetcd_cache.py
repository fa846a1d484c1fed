"""A watch cache with aetcd.

`GET /cache` lists the cached keys below `cache/` with their values. `GET /read` reads from etcd.
"""

import asyncio
import logging
import os
from functools import partial

import aetcd

PREFIX = b"cache/"
RETRY_S = 1
ADDRESS = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0].removeprefix("http://")  # aetcd takes one

cache: dict[bytes, bytes] = {}


async def follow(client: aetcd.Client) -> None:
    """Read the prefix, and then watch it from the next revision until the watch fails."""
    found = await client.get_prefix(PREFIX)
    cache.clear()
    cache.update((pair.key, pair.value) for pair in found)
    async for event in await client.watch_prefix(PREFIX, start_revision=found.header.revision + 1):
        if event.kind == aetcd.EventKind.DELETE:
            cache.pop(event.kv.key, None)
        else:
            cache[event.kv.key] = event.kv.value


async def serve(
    client: aetcd.Client, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
    status, body = b"200 OK", b""
    if path == b"/cache":
        body = b"".join(b"%s %s\n" % pair for pair in cache.items())
    elif path == b"/read":
        try:
            await client.get(b"setting")
        except aetcd.ClientError as error:
            logging.error("read failed: %r", error)
            status = b"503 Service Unavailable"
    writer.write(b"HTTP/1.0 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))
    writer.close()


async def main() -> None:
    host, port = ADDRESS.split(":")
    async with aetcd.Client(host, int(port)) as client:
        await asyncio.start_server(partial(serve, client), "127.0.0.1", int(os.environ["PORT"]))
        while True:
            try:
                await follow(client)
            except aetcd.ClientError as error:
                logging.error("watch failed: %r", error)
            await asyncio.sleep(RETRY_S)


if __name__ == "__main__":
    asyncio.run(main())
