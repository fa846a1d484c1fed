"""The check `fresh`: measures how long a service answers with an old value of a key in etcd.

It writes rising numbers to the key, and records which of them each replica answers with. A replica
that answers 2 while the key holds 4 is stale since the commit of 3. At the end, the key gets its
original value back.

A service that has lost an event shows the next value all the same. To keep that loss visible, a
value can be *held*: the next one is written only when all replicas have shown it, or after a time.

The numbers are digits only, so they fit into any format and are not changed by escaping.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count
from secrets import randbelow
from typing import Final, TypeVar

from conclave.cluster.model.document import FreshAnswer
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command
from conclave.cluster.model.service_settings.settings import VALUE, Check, Fresh
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.prober import ANSWERS_KEPT
from conclave.cluster.probes.replicas import Replicas, ask_all
from conclave.cluster.probes.tasks import Tasks
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

DIGITS: Final = 7
PUT_TRIES: Final = 3
PUT_BACK_TRIES: Final = 10
HOLD_POLL_S: Final = 0.02
Connect = Callable[[int], EtcdClient]
"""Returns a client. After this many failures in a row, it prefers another member."""
T = TypeVar("T")


class FreshProbe:
    """The values and answers of one drill.

    Args:
        hold_ms: the longest time for which a value is held.
    """

    def __init__(
        self,
        fresh: Fresh,
        replicas: Replicas,
        connect: Connect,
        now_ms: Callable[[], float],
        hold_ms: float = 0.0,
    ) -> None:
        self.commits: deque[tuple[int, float]] = deque(maxlen=ANSWERS_KEPT)
        """The number of each acknowledged value, and when it was acknowledged."""
        self.answers: deque[FreshAnswer] = deque(maxlen=ANSWERS_KEPT * len(replicas.names))
        self._fresh = fresh
        self._key = fresh.key.encode()
        self._replicas = replicas
        self._connect = connect
        self._now_ms = now_ms
        self._hold_ms = hold_ms
        self._shown: dict[str, int] = {}
        """The highest number of each replica for which values are held."""
        self._joins_at = 1
        """A replica that has let a hold run out is awaited again when it shows this number."""
        self._revision = 0
        """The last known mod_revision of the key."""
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
                f"cannot read {self._fresh.key}: {error}", hint=command("status")
            ) from error
        for known in found.kvs:
            self._revision = known.mod_revision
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
                    raise ClusterError(f"failed to restore {self._fresh.key}: {error}") from error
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
            if number >= self._shown.get(replica, self._joins_at):
                self._shown[replica] = number

        await ask_all(self._replicas.names, read_one, self._tasks)

    async def _write(self) -> None:
        for number in count(1):
            if self._ended:
                return
            value = self._fresh.value.replace(VALUE, f"{self._prefix}{number:0{DIGITS}}")
            request = rpc.PutRequest(key=self._key, value=value.encode())
            pause = asyncio.sleep(min(1.0, self._fresh.check.every_ms / 1e3))
            try:
                await self._call(partial(self._put, request))
            except ClientError:  # a value that may not be committed makes nothing stale
                await pause
            else:
                self.commits.append((number, round(self._now_ms(), 3)))
                await asyncio.gather(pause, self._hold(number))

    def _put(self, request: rpc.PutRequest, etcd: EtcdClient) -> None:
        """Write only over the known revision. A request that has timed out at a paused member may
        still arrive, and must not bring an old value back."""
        read = rpc.RequestOp(request_range=rpc.RangeRequest(key=self._key, keys_only=True))
        for _ in range(PUT_TRIES):
            same = rpc.Compare(key=self._key, target=rpc.Compare.MOD, mod_revision=self._revision)
            write = rpc.RequestOp(request_put=request)
            done = etcd.txn(rpc.TxnRequest(compare=[same], success=[write], failure=[read]))
            if done.succeeded:
                self._revision = done.header.revision
                return
            found = done.responses[0].response_range.kvs
            self._revision = found[0].mod_revision if found else 0
        raise ClientError("another client is writing to the key")

    async def _hold(self, number: int) -> None:
        """Wait until the replicas have shown a value, or the time is over."""
        until_ms = self._now_ms() + self._hold_ms
        while min(self._shown.values(), default=number) < number and not self._ended:
            if self._now_ms() >= until_ms:
                self._shown = {name: each for name, each in self._shown.items() if each >= number}
                self._joins_at = number
                return
            await asyncio.sleep(HOLD_POLL_S)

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
            result = await asyncio.to_thread(call, self._connect(self._failures))
        except ClientError:
            self._failures += 1
            raise
        self._failures = 0
        return result
