"""conclave divides a stream into the same messages as etcd, with each field in the same one.

The random episodes compare what a stream says as a whole. But a client may act on one message:
kube-apiserver stops at the one that fills its limit. Here each scenario runs on both servers, and
returns every message that it has read.
"""

from __future__ import annotations

import hashlib
import queue
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]
import pytest
from google.protobuf.message import Message

from conclave.node.proto import election, rpc
from tests.differential.side import plain
from tests.differential.step import line
from tests.support.api_client import ApiClient, Failed, failure
from tests.support.dropin import Fixture, Seat
from tests.support.etcd_choice import is_before
from tests.support.etcd_process import running_etcd

pytestmark = [
    pytest.mark.usefixtures("clusters"),
    pytest.mark.skipif(is_before(3, 7), reason="needs etcd 3.7"),
]

Said = list[Message | Failed]
Scenario = Callable[[ApiClient], Said]
Servers = tuple[ApiClient, ApiClient]

TXN_OPERATIONS_MAX = 5_000
BLOB_BYTES = 32 << 10


@contextmanager
def new_servers(directory: Path, progress_ms: int = 600_000) -> Iterator[Servers]:
    """Clients of an empty etcd and of an empty conclave-etcd."""
    flags = (
        f"--max-txn-ops={TXN_OPERATIONS_MAX}",
        f"--watch-progress-notify-interval={progress_ms}ms",
    )
    with (
        running_etcd(directory / "etcd", *flags) as etcd,
        closing(Fixture(directory)) as fixture,
        ApiClient(etcd.address) as theirs,
    ):
        seat = Seat("default")
        fixture.start(*seat.flags(), *flags).ready()
        with ApiClient(seat.endpoint) as ours:
            yield theirs, ours


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    with new_servers(tmp_path) as clients:
        yield clients


class Call:
    """An open stream, and all that it has said."""

    def __init__(self, client: ApiClient, path: str, response: type[Message]) -> None:
        self.said: Said = []
        self._response = response
        self._requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._call = client.channel.stream_stream(path)(iter(self._requests.get, None), timeout=120)

    def send(self, request: Message) -> None:
        self._requests.put(request.SerializeToString())

    def half_close(self) -> None:
        self._requests.put(None)

    def read(self) -> Any:
        message = self._response.FromString(next(self._call))
        if isinstance(message, rpc.RangeStreamResponse):
            message = message.range_response
        self.said.append(plain(message))
        return message

    def read_to_end(self) -> Said:
        """Half-close the stream, and read until the server ends it."""
        self.half_close()
        try:
            while True:
                self.read()
        except grpc.RpcError as error:
            self.said.append(failure(error))
        except StopIteration:
            pass
        return self.said

    def close(self) -> None:
        self.half_close()
        self._call.cancel()


def outline(said: Said) -> list[str]:
    """A short line for each message. A list of keys or events becomes its length and digest."""
    lines = []
    for message in said:
        if isinstance(message, Failed):
            lines.append(str(message))
            continue
        rest = type(message).FromString(message.SerializeToString())
        lists = ""
        for name in ("kvs", "events"):
            if items := getattr(rest, name, None):
                digest = hashlib.sha256(b"".join(item.SerializeToString() for item in items))
                lists += f" {len(items)} {name} {digest.hexdigest()[:8]}"
                rest.ClearField(name)
        lines.append(line(rest) + lists)
    return lines


def assert_same(servers: Servers, scenario: Scenario) -> None:
    theirs, ours = (outline(scenario(client)) for client in servers)
    assert theirs
    assert ours == theirs


def write(client: ApiClient, prefix: bytes, sizes: Sequence[int], each: int = 0) -> int:
    """Write a key for each size of a value, `each` in one revision. Returns the last revision."""
    each = each or min(1_000, max(1, 1_000_000 // max(sizes)))
    revision = 0
    for start in range(0, len(sizes), each):
        request = rpc.TxnRequest()
        for number, size in enumerate(sizes[start : start + each], start):
            put = request.success.add().request_put
            put.key, put.value = prefix + b"%06d" % number, b"v" * size
        revision = client.txn(request).header.revision
    return revision


def under(prefix: bytes) -> dict[str, Any]:
    return {"key": prefix, "range_end": prefix + b"\xff"}


def delete(client: ApiClient, prefix: bytes) -> None:
    request = rpc.DeleteRangeRequest(**under(prefix))
    client.call("/etcdserverpb.KV/DeleteRange", request, rpc.DeleteRangeResponse)


def compact(client: ApiClient, revision: int) -> None:
    request = rpc.CompactionRequest(revision=revision)
    client.call("/etcdserverpb.KV/Compact", request, rpc.CompactionResponse)


def grant(client: ApiClient, lease: int) -> None:
    request = rpc.LeaseGrantRequest(ID=lease, TTL=600)
    client.call("/etcdserverpb.Lease/LeaseGrant", request, rpc.LeaseGrantResponse)


# RangeStream.

SMALL, MEDIUM, LARGE, MIXED, PAST = (under(b"%c/" % letter) for letter in b"smlxp")
PAST_REVISION = 4


@pytest.fixture(scope="module")
def filled(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with new_servers(tmp_path_factory.mktemp("etcd")) as clients:
        for client in clients:
            write(client, b"p/a", [5] * 20)
            write(client, b"p/a", [6] * 30)
            assert write(client, b"p/b", [5] * 40) == PAST_REVISION
            compact(client, PAST_REVISION - 1)
            delete(client, b"p/b")
            write(client, b"p/aa", [5] * 2_000)  # a long scan that finds no key of the past
            write(client, b"p/c", [5] * 2_000)
            write(client, b"s/", [10] * 1_270)
            write(client, b"m/", [3_000] * 1_500)
            write(client, b"l/", [350_000] * 25)
            write(client, b"x/", [10] * 30 + [90_000] * 70 + [10] * 300)
        yield clients


LIMITS = (0, -1, 1, 9, 10, 11, 30, 31, 499, 500, 501, 1_000, 1_269, 1_270, 1_271, 2**63 - 1)
RANGES = [
    *({**SMALL, "limit": limit} for limit in LIMITS),
    *({**MEDIUM, "limit": limit} for limit in (0, 44, 500, 630, 1_500)),
    *({**LARGE, "limit": limit} for limit in (0, 1, 10, 12)),
    *({**PAST, "revision": PAST_REVISION, "limit": limit} for limit in (0, 10, 30, 31, 70, 71)),
    {**under(b"p/a"), "revision": PAST_REVISION},
    {**under(b"p/a"), "revision": PAST_REVISION, "limit": 30},
    {**PAST, "revision": PAST_REVISION, "count_only": True},
    MIXED,
    {**MEDIUM, "keys_only": True},
    {**LARGE, "keys_only": True, "limit": 11},
    {**SMALL, "count_only": True},
    {**SMALL, "count_only": True, "limit": 3},
    {**SMALL, "serializable": True, "sort_order": "ASCEND", "limit": 500},
    {"key": b"x/", "range_end": b"\0", "keys_only": True, "limit": 20},
    {"key": b"s/000007"},
    {"key": b"s/000007", "limit": 1},
    {"key": b"s/000007", "count_only": True},
    {"key": b"none"},
    {**under(b"none"), "limit": 5},
    {**under(b"none"), "count_only": True},
    {"key": b"z", "range_end": b"a"},
    {"key": b"z", "range_end": b"a", "count_only": True},
    {},
    {**SMALL, "revision": 1},
    {**SMALL, "revision": 1, "count_only": True},
    {**SMALL, "revision": 10**6},
    {**SMALL, "revision": 10**6, "count_only": True},
    {**SMALL, "sort_order": "DESCEND"},
    {**SMALL, "min_mod_revision": 2},
]


@pytest.mark.parametrize("options", RANGES, ids=lambda each: line(rpc.RangeRequest(**each)))
def test_range_stream_has_etcds_messages(filled: Servers, options: dict[str, Any]) -> None:
    def scenario(client: ApiClient) -> Said:
        call = Call(client, "/etcdserverpb.KV/RangeStream", rpc.RangeStreamResponse)
        call.send(rpc.RangeRequest(**options))
        return call.read_to_end()

    assert_same(filled, scenario)


# Watch.


class WatchCall(Call):
    def __init__(self, client: ApiClient) -> None:
        super().__init__(client, "/etcdserverpb.Watch/Watch", rpc.WatchResponse)

    def create(self, **options: Any) -> None:
        self.send(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**options)))
        self.read()

    def cancel(self, watch_id: int) -> None:
        self.send(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=watch_id)))
        self.read()

    def request_progress(self) -> None:
        self.send(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
        self.read()

    def read_events(self, count: int) -> None:
        while count > 0:
            count -= len(self.read().events)


def live_events(client: ApiClient, watch: WatchCall) -> None:
    watch.create(**under(b"a"), prev_kv=True)
    for keys in (1, 3, 2_000):
        write(client, b"a", [5] * keys, each=keys)
        watch.read_events(keys)
    client.put(b"other")
    watch.request_progress()
    delete(client, b"a")
    watch.read_events(2_000)
    watch.cancel(0)


def refused_watchers(client: ApiClient, watch: WatchCall) -> None:
    watch.create(key=b"a", watch_id=7)
    for start_revision in (0, -1):
        watch.create(key=b"a", watch_id=7, start_revision=start_revision)
        watch.create(key=b"b", range_end=b"a", start_revision=start_revision)
        watch.create(key=b"b", range_end=b"a", watch_id=7, start_revision=start_revision)
        watch.create(key=b"a", start_revision=start_revision)


def compacted_history(client: ApiClient, watch: WatchCall) -> None:
    write(client, b"a", [5] * 5, each=1)
    compact(client, 4)
    watch.create(**under(b"a"), start_revision=3)
    watch.read()
    watch.create(**under(b"a"), start_revision=4)
    watch.read_events(3)


def history_of_many_revisions(client: ApiClient, watch: WatchCall) -> None:
    for number in range(1_100):
        client.put(b"a%d" % number)
        if number % 4 == 0:
            client.put(b"other")
    watch.create(**under(b"a"), start_revision=1)
    watch.read_events(1_100)
    watch.request_progress()


def history_of_large_revisions(client: ApiClient, watch: WatchCall) -> None:
    write(client, b"a", [5] * 2_500, each=100)
    delete(client, b"a")
    watch.create(**under(b"a"), start_revision=1)
    watch.read_events(5_000)
    watch.create(**under(b"a"), start_revision=1, filters=["NOPUT"], prev_kv=True)
    watch.read_events(2_500)


def fragments_of_large_events(client: ApiClient, watch: WatchCall) -> None:
    write(client, b"a", [600_000] * 8)
    watch.create(**under(b"a"), prev_kv=True, fragment=True)
    delete(client, b"a")
    watch.read_events(8)


def fragments_of_many_events(client: ApiClient, watch: WatchCall) -> None:
    revision = write(client, b"a", [900] * 6_000)
    watch.create(**under(b"a"), prev_kv=True, fragment=True)
    delete(client, b"a")
    watch.read_events(6_000)
    watch.create(**under(b"a"), prev_kv=True, start_revision=revision + 1)
    watch.read_events(6_000)


@pytest.mark.parametrize(
    "steps",
    [
        live_events,
        refused_watchers,
        compacted_history,
        history_of_many_revisions,
        history_of_large_revisions,
        fragments_of_large_events,
        fragments_of_many_events,
    ],
)
def test_watch_has_etcds_messages(
    servers: Servers, steps: Callable[[ApiClient, WatchCall], None]
) -> None:
    def scenario(client: ApiClient) -> Said:
        with closing(WatchCall(client)) as watch:
            steps(client, watch)
            return watch.said

    assert_same(servers, scenario)


def test_progress_notifications_are_etcds(tmp_path: Path) -> None:
    def scenario(client: ApiClient) -> Said:
        client.put(b"other")
        with closing(WatchCall(client)) as watch:
            watch.create(key=b"a")
            watch.create(key=b"b", progress_notify=True)
            watch.read()
            watch.read()
            return watch.said

    with new_servers(tmp_path, progress_ms=100) as servers:
        assert_same(servers, scenario)


# Other streams.


def test_keep_alives_have_etcds_messages(servers: Servers) -> None:
    def scenario(client: ApiClient) -> Said:
        grant(client, 1)
        grant(client, 2)
        call = Call(client, "/etcdserverpb.Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse)
        call.send(rpc.LeaseKeepAliveRequest(ID=1))
        call.read()
        client.put(b"a")
        for lease in (2, 99, 1, 0, 1):
            call.send(rpc.LeaseKeepAliveRequest(ID=lease))
        return call.read_to_end()

    assert_same(servers, scenario)


def test_observe_has_etcds_messages(servers: Servers) -> None:
    def scenario(client: ApiClient) -> Said:
        client.put(b"e/1", b"first")
        client.put(b"e/2", b"second")
        client.put(b"other")
        path = "/v3electionpb.Election/Observe"
        with closing(Call(client, path, election.LeaderResponse)) as call:
            call.send(election.LeaderRequest(name=b"e"))
            call.half_close()
            call.read()
            client.put(b"e/1", b"proclaimed")
            call.read()
            delete(client, b"e/1")
            call.read()
            return call.said

    assert_same(servers, scenario)


def test_snapshot_has_etcds_messages(servers: Servers) -> None:
    """The files differ, so both servers are checked against the same rule."""
    for client in servers:
        write(client, b"a", [3_000] * 200)
        call = Call(client, "/etcdserverpb.Maintenance/Snapshot", rpc.SnapshotResponse)
        call.send(rpc.SnapshotRequest())

        said: list[Any] = call.read_to_end()

        file = b"".join(message.blob for message in said[:-1])
        expected = [
            (min(BLOB_BYTES, len(file) - start), max(0, len(file) - start - BLOB_BYTES))
            for start in range(0, len(file), BLOB_BYTES)
        ]
        assert [(len(each.blob), each.remaining_bytes) for each in said] == [*expected, (32, 0)]
        assert said[-1].blob == hashlib.sha256(file).digest()
        assert {(each.HasField("header"), each.version) for each in said} == {
            (False, said[0].version)
        }
