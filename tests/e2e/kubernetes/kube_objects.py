"""Writes config maps continuously through the API server while an informer follows them."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from itertools import count
from typing import Self

from tests.support.kube_client import Document, KubeClient, Refused
from tests.support.live_cluster import DEADLINE_S

LAST = "own-last"
ALREADY_EXISTS = 409
PAUSE_S = 0.03
"""Without a pause, the writer takes the CPU from the controllers."""


class ConfigMaps:
    """One writer and one informer of a namespace."""

    def __init__(self, client: KubeClient, namespace: str) -> None:
        self.acknowledged: set[str] = set()
        self.failures: list[str] = []
        """Of writes whose outcome is not known."""
        self.seen: list[tuple[int, str]] = []
        """Revision and name of each object, in the order of the informer's events."""
        self._client = client
        client.create("/api/v1/namespaces", namespace)
        self._path = f"/api/v1/namespaces/{namespace}/configmaps"
        self._news = threading.Condition()
        self._stopping = False
        self._threads = [
            threading.Thread(target=run, daemon=True) for run in (self._write_all, self._follow_all)
        ]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        self.more()
        return self

    def __exit__(self, *_: object) -> None:
        """Write the last object and wait until the informer has seen it."""
        self._stopping = True
        for thread in self._threads:
            thread.join(DEADLINE_S)
            assert not thread.is_alive(), f"{self.failures[-3:]}, {self.seen[-3:]}"

    def more(self, number: int = 20) -> None:
        """Wait for `number` more acknowledged writes."""
        with self._news:
            enough = len(self.acknowledged) + number
            assert self._news.wait_for(lambda: len(self.acknowledged) >= enough, DEADLINE_S)

    def assert_nothing_lost(self) -> None:
        """Check that all acknowledged objects exist, and that the informer saw each once and in
        order."""
        there = self._list()[1]
        assert self.acknowledged <= {name for _, name in there}
        assert self.seen == there

    def _write_all(self) -> None:
        for number in count():
            if self._stopping:
                break
            self._write(f"own-{number:06}")
            time.sleep(PAUSE_S)
        while LAST not in self.acknowledged:
            self._write(LAST)

    def _write(self, name: str) -> None:
        try:
            self._client.create(self._path, name)
        except (OSError, Refused) as error:
            self.failures.append(str(error))
            if not (isinstance(error, Refused) and error.code == ALREADY_EXISTS):
                return  # it may take effect later, or never
        with self._news:
            self.acknowledged.add(name)
            self._news.notify_all()

    def _follow_all(self) -> None:
        """List, then watch; when the watch ends, again."""
        while LAST not in {name for _, name in self.seen}:
            with suppress(OSError, Refused):
                revision, there = self._list()
                self.seen += there[len(self.seen) :]
                self._follow(revision)

    def _follow(self, revision: str) -> None:
        for event in self._client.watch(self._path, revision):
            if event["type"] != "ADDED":
                return  # an error: the watch is over
            self.seen += own([event["object"]])
            if self.seen[-1:] and self.seen[-1][1] == LAST:
                return

    def _list(self) -> tuple[str, list[tuple[int, str]]]:
        """The revision of the list, and the objects of this test, oldest first."""
        found = self._client.get(self._path)
        return found["metadata"]["resourceVersion"], sorted(own(found["items"]))


def own(items: list[Document]) -> list[tuple[int, str]]:
    """Revision and name of those that were written here: controllers add their own."""
    found = [(int(item["metadata"]["resourceVersion"]), item["metadata"]["name"]) for item in items]
    return [(revision, name) for revision, name in found if name.startswith("own-")]
