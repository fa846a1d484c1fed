"""The check `fresh`: measures how long a service answers with an old value of a key in etcd.

It writes rising numbers to the key, and records which of them each replica answers with. A replica
that answers 2 while the key holds 4 is stale since the commit of 3. At the end, the key gets its
original value back.

The numbers are digits only, so they fit into any format and are not changed by escaping.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from secrets import randbelow
from typing import Final, TypeVar

from conclave.cluster.model.document import FreshAnswer
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.service_settings.settings import VALUE, Check, Fresh
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.prober import ANSWERS_KEPT
from conclave.cluster.probes.replicas import Replicas, ask_all
from conclave.cluster.probes.tasks import Tasks
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

DIGITS: Final = 7
PUT_BACK_TRIES: Final = 10
Connect = Callable[[int], EtcdClient]
"""Returns a client. After this many failures, it prefers another member."""
T = TypeVar("T")


class FreshProbe:
    """The values and answers of one drill."""

    def __init__(
        self, fresh: Fresh, replicas: Replicas, connect: Connect, now_ms: Callable[[], float]
    ) -> None:
        self.commits: deque[tuple[int, float]] = deque(maxlen=ANSWERS_KEPT)
        """The number of each acknowledged value, and when it was acknowledged."""
        self.answers: deque[FreshAnswer] = deque(maxlen=ANSWERS_KEPT * len(replicas.names))
        self._fresh = fresh
        self._key = fresh.key.encode()
        self._replicas = replicas
        self._connect = connect
        self._now_ms = now_ms
        self._prefix = str(100_000 + randbelow(900_000))
        """A random prefix that distinguishes the values of this drill from other numbers."""
        self._values = re.compile(rf"{self._prefix}(\d{{{DIGITS}}})".encode())
        self._failures = 0
        self._original: rpc.PutRequest | None = None
        """The request that restores the key; None = there was no such key."""
        self._ended = False
        self._tasks = Tasks()

    async def begin(self) -> None:
        """Remember the key, and write it from now on.

        Raises:
            ClusterError: the key cannot be read.
        """
        try:
            found = await self._call(lambda etcd: etcd.range(rpc.RangeRequest(key=self._key)))
        except ClientError as error:
            raise ClusterError(
                f"cannot read {self._fresh.key}: {error}", hint="conclave status"
            ) from error
        for known in found.kvs:
            self._original = rpc.PutRequest(key=self._key, value=known.value, lease=known.lease)
        self._tasks.spawn(self._write())

    async def end(self) -> None:
        """Put the key back as it was.

        Raises:
            ClusterError: the cluster did not take the write.
        """
        self._ended = True
        await self._tasks.finish()
        for tries in range(1, PUT_BACK_TRIES + 1):
            try:
                await self._call(self._put_back)
            except ClientError as error:
                if tries == PUT_BACK_TRIES:
                    raise ClusterError(f"cannot put {self._fresh.key} back: {error}") from error
                await asyncio.sleep(0.5)
            else:
                return

    async def read(self, check: Check, pauses: OwnPauses) -> None:
        """Ask all replicas for the value.

        Raises:
            CheckFailed: none has answered.
        """

        async def read_one(replica: str) -> None:
            sent_ms = round(self._now_ms(), 3)
            answer = await self._replicas.ask(replica, check, pauses)
            number = max(map(int, self._values.findall(answer)), default=0)
            self.answers.append((replica, sent_ms, number))

        await ask_all(self._replicas.names, read_one, self._tasks)

    async def _write(self) -> None:
        for number in count(1):
            if self._ended:
                return
            value = self._fresh.value.replace(VALUE, f"{self._prefix}{number:0{DIGITS}}")
            request = rpc.PutRequest(key=self._key, value=value.encode())
            with suppress(ClientError):  # a value that may not be committed makes nothing stale
                await self._call(partial(EtcdClient.put, request=request))
                self.commits.append((number, round(self._now_ms(), 3)))
            await asyncio.sleep(min(1.0, self._fresh.check.every_ms / 1e3))

    def _put_back(self, etcd: EtcdClient) -> None:
        if self._original is not None:
            try:
                etcd.put(self._original)
            except CallFailed as error:
                if error.status != Status.NOT_FOUND:  # else its lease has ended, and so has the key
                    raise
            else:
                return
        etcd.delete_range(rpc.DeleteRangeRequest(key=self._key))

    async def _call(self, request: Callable[[EtcdClient], T]) -> T:
        """Make a request in a thread, because the client blocks."""

        def call(etcd: EtcdClient) -> T:
            with etcd:
                return request(etcd)

        try:
            return await asyncio.to_thread(call, self._connect(self._failures))
        except ClientError:
            self._failures += 1
            raise
