"""A real etcd with one member, as the reference for etcd's behaviour."""

from __future__ import annotations

import contextlib
import http.client
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import grpc  # type: ignore[import-untyped]
from google.protobuf.message import Message

from conclave.node.proto import rpc
from tests.support.etcd_choice import chosen_etcd
from tests.support.etcd_cluster import EtcdCluster
from tests.support.polling import until

M = TypeVar("M", bound=Message)
BINARY = Path(chosen_etcd().path)
START_SECONDS_MAX = 30.0
FLAGS = ("--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100")


class EtcdProcess:
    """Calls by method path and message class. An error is returned as its text."""

    def __init__(self, channel: grpc.Channel, address: str) -> None:
        self.address = address
        """host:port for clients."""
        self._channel = channel
        self._methods: dict[str, Callable[..., Any]] = {}

    def call(self, path: str, request: Message, response: type[M]) -> M | str:
        method = self._methods.get(path)
        if method is None:
            method = self._methods[path] = self._channel.unary_unary(
                path,
                request_serializer=lambda message: message.SerializeToString(),
                response_deserializer=response.FromString,
            )
        try:
            answer: M = method(request, timeout=10)
        except grpc.RpcError as error:
            return str(error.details())
        return answer

    def watch(self, requests: Iterator[rpc.WatchRequest]) -> Iterator[rpc.WatchResponse]:
        """Open a watch stream. Closing the returned call cancels it."""
        stream: Iterator[rpc.WatchResponse] = self._channel.stream_stream(
            "/etcdserverpb.Watch/Watch",
            request_serializer=rpc.WatchRequest.SerializeToString,
            response_deserializer=rpc.WatchResponse.FromString,
        )(requests, timeout=10)
        return stream


@contextlib.contextmanager
def running_etcd(directory: Path, *flags: str, binary: str = "") -> Iterator[EtcdProcess]:
    """An etcd that serves. Its data directory is `directory`/data.

    `binary` is its path; "" = that of `tests.support.etcd_choice`.
    """
    all_flags = [*FLAGS, f"--data-dir={directory / 'data'}", *flags]
    cluster = EtcdCluster(directory, 1, all_flags, binary)
    cluster.start(0)
    try:
        [address] = cluster.endpoints
        # After a refused connection, a gRPC channel would wait a second for its next attempt.
        until(lambda: _has_cluster_version(address), "etcd's cluster version", START_SECONDS_MAX)
        with grpc.insecure_channel(address) as channel:
            etcd = EtcdProcess(channel, address)
            until(lambda: _serves(etcd), "a read from etcd", START_SECONDS_MAX)
            yield etcd
    finally:
        cluster.stop()


def _has_cluster_version(address: str) -> bool:
    """The first leader sets the cluster's version. Until then, some calls fail differently."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=10)) as connection:
        try:
            connection.request("GET", "/version")
            return b"not_decided" not in connection.getresponse().read()
        except OSError:
            return False


def _serves(etcd: EtcdProcess) -> bool:
    """Whether etcd responds. A restored etcd may know users and refuse the request."""
    answer = etcd.call("/etcdserverpb.KV/Range", rpc.RangeRequest(key=b"probe"), rpc.RangeResponse)
    return not isinstance(answer, str) or "user name is empty" in answer
