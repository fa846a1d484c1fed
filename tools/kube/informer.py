"""Follows all objects of a Kubernetes collection, across failures of the API server and of etcd.

It lists the objects, and then watches them. When a watch ends, the next one starts at the last
revision. If that revision was compacted (410 Gone), it lists the objects again.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import KubeError, Refused, Unavailable

PAUSE_S: Final = (0.1, 5.0)
"""Shortest and longest pause after a failure. It doubles with each one."""


class Backoff:
    """Pauses between attempts."""

    def __init__(self) -> None:
        self._pause_s = PAUSE_S[0]

    def succeeded(self) -> None:
        """Begin with the shortest pause again."""
        self._pause_s = PAUSE_S[0]

    async def wait(self) -> None:
        """Wait before the next attempt."""
        await asyncio.sleep(self._pause_s)
        self._pause_s = min(2 * self._pause_s, PAUSE_S[1])


@dataclass(frozen=True, slots=True)
class Listed:
    """All objects at one revision. They replace those that are known."""

    objects: tuple[Document, ...]


@dataclass(frozen=True, slots=True)
class Changed:
    """One object was added or changed."""

    object: Document


@dataclass(frozen=True, slots=True)
class Deleted:
    """One object was deleted."""

    object: Document


@dataclass(frozen=True, slots=True)
class Failed:
    """A request failed. The informer will repeat it."""

    error: KubeError


Change = Listed | Changed | Deleted | Failed


async def follow(client: KubeClient, path: str) -> AsyncIterator[Change]:
    """Yield the objects of a collection and their changes, forever."""
    backoff, revision = Backoff(), ""
    while True:
        try:
            if not revision:
                found = await client.get(path)
                revision = str(found["metadata"]["resourceVersion"])
                yield Listed(tuple(found["items"] or ()))
            heard = False
            async for event in client.watch(path, revision):
                heard = True
                backoff.succeeded()
                if event["type"] == "ERROR":
                    raise Refused(int(event["object"].get("code", 0)), _message(event["object"]))
                revision = str(event["object"]["metadata"]["resourceVersion"])
                if event["type"] != "BOOKMARK":
                    kind = Deleted if event["type"] == "DELETED" else Changed
                    yield kind(event["object"])
            if not heard:
                await backoff.wait()
        except Unavailable as error:
            yield Failed(error)
            await backoff.wait()
        except Refused as error:
            yield Failed(error)
            revision = "" if error.status == HTTPStatus.GONE else revision
            await backoff.wait()


class Cache:
    """The objects of a collection, kept up to date.

    Args:
        on_change: called with the key of each object that was added, changed or deleted.
    """

    def __init__(self, path: str, on_change: Callable[[str], None] = lambda _: None) -> None:
        self.objects: dict[str, Document] = {}
        """By `key_of`."""
        self.listed = asyncio.Event()
        """Set once the objects are known."""
        self._path = path
        self._on_change = on_change

    async def run(self, client: KubeClient, on_failure: Callable[[KubeError], None]) -> None:
        """Follow the collection, forever."""
        async for change in follow(client, self._path):
            match change:
                case Listed(objects):
                    before = self.objects
                    self.objects = {key_of(each): each for each in objects}
                    self.listed.set()
                    for key in before.keys() | self.objects.keys():
                        self._on_change(key)
                case Changed(thing):
                    self.objects[key_of(thing)] = thing
                    self._on_change(key_of(thing))
                case Deleted(thing):
                    self.objects.pop(key_of(thing), None)
                    self._on_change(key_of(thing))
                case Failed(error):
                    on_failure(error)


def key_of(thing: Document) -> str:
    """Return `NAMESPACE/NAME`, or the name of an object without a namespace."""
    metadata = thing["metadata"]
    return "/".join(filter(None, (metadata.get("namespace"), metadata["name"])))


def _message(status: Document) -> str:
    return str(status.get("message", "the watch failed"))
