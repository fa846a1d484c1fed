"""`conclave mirror` between conclave and a real etcd, in both directions."""

from __future__ import annotations

import itertools
import random
import shlex
import sys
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from conclave import Cluster
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import kv_pb2, rpc
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.mirror.plan import RESERVED, Checkpoint, prefix_end
from tests.support.dropin import CONCLAVE, ETCD, Fixture, Seat, Started, Trio, put
from tests.support.home import at_home
from tests.support.live_cluster import LiveCluster
from tests.support.polling import until

MIRROR = (sys.executable, "-P", "-m", "conclave.tools.cli", "mirror")
State = dict[bytes, bytes]


class Ground:
    """Starts programs in separate directories. All end with the test."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self._numbers = itertools.count()

    def fixture(self, program: tuple[str, ...]) -> Fixture:
        directory = self._directory / str(next(self._numbers))
        directory.mkdir()
        fixture = Fixture(directory, program)
        self._stack.callback(fixture.close)
        return fixture

    def single(self, program: tuple[str, ...], *flags: str) -> Seat:
        seat = Seat("m1")
        self.fixture(program).start(*seat.flags(), *flags).ready()
        return seat

    def client(self, seat: Seat) -> EtcdClient:
        return self._stack.enter_context(seat.client())

    def mirror(self, source: str, dest: str, *options: str) -> Mirroring:
        started = self.fixture(MIRROR).start(source, dest, "--json", *options)
        return Mirroring(started)


class Mirroring:
    """A running or ended mirror."""

    def __init__(self, started: Started) -> None:
        self.started = started

    def steps(self) -> list[dict[str, Any]]:
        return [line for line in self.started.lines() if line["schema"] == "conclave/mirror.v1"]

    def follows(self) -> Mirroring:
        until(lambda: any(step["phase"] == "follow" for step in self.steps()))
        return self

    def failure(self) -> dict[str, Any]:
        self.started.ended()
        [error] = [line for line in self.started.lines() if "error" in line["schema"]]
        return error


@pytest.fixture
def ground(clusters: None, tmp_path: Path) -> Iterator[Ground]:
    with ExitStack() as stack:
        yield Ground(tmp_path, stack)


@pytest.fixture(params=["etcd to conclave", "conclave to etcd"])
def ends(request: pytest.FixtureRequest, ground: Ground) -> tuple[Seat, Seat]:
    programs = (ETCD, CONCLAVE) if request.param == "etcd to conclave" else (CONCLAVE, ETCD)
    return ground.single(programs[0]), ground.single(programs[1])


def state(client: EtcdClient, prefix: bytes = b"") -> State:
    request = rpc.RangeRequest(key=prefix or b"\0", range_end=prefix_end(prefix))
    kvs = client.range(request).kvs
    return {kv.key[len(prefix) :]: kv.value for kv in kvs if not kv.key.startswith(RESERVED)}


def delete(client: EtcdClient, key: bytes, range_end: bytes = b"") -> None:
    client.delete_range(rpc.DeleteRangeRequest(key=key, range_end=range_end))


def pair(client: EtcdClient, number: int) -> None:
    """Write two keys in one transaction. They must always be equal."""
    value = b"%d" % number
    operations = [
        rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value))
        for key in (b"pair/left", b"pair/right")
    ]
    client.txn(rpc.TxnRequest(success=operations))


class Writer:
    """Changes random keys until it is stopped."""

    def __init__(self, seat: Seat, seed: int) -> None:
        self._seat = seat
        self._chance = random.Random(seed)
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._write)
        self.count = 0

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def wait_for(self, count: int) -> None:
        target = self.count + count
        until(lambda: self.count >= target or not self._thread.is_alive())
        assert self.count >= target

    def _write(self) -> None:
        chance = self._chance
        with self._seat.client() as client:
            # Without the pause, a busy machine gives the mirror more than it copies in a minute.
            while not self._over.wait(0.01):
                key = f"key/{chance.randrange(40)}"
                match chance.randrange(4):
                    case 0:
                        delete(client, key.encode())
                    case 1:
                        pair(client, self.count)
                    case _:
                        put(client, key, str(self.count))
                self.count += 1


def torn_pairs(client: EtcdClient) -> list[int]:
    """Revisions at which the two keys of `pair` were not changed together."""
    revisions: dict[int, State] = defaultdict(dict)
    now = client.range(rpc.RangeRequest(key=b"x")).header.revision
    request = rpc.WatchCreateRequest(key=b"pair/", range_end=b"pair0", start_revision=1)
    put(client, "pair/end", "")
    for answer in client.watch(request):
        for event in answer.events:
            if event.kv.mod_revision <= now and event.type == kv_pb2.Event.PUT:
                revisions[event.kv.mod_revision][event.kv.key] = event.kv.value
        if answer.events and answer.events[-1].kv.key == b"pair/end":
            break
    delete(client, b"pair/end")
    return [
        rev for rev, seen in revisions.items() if len(set(seen.values())) != 1 or len(seen) != 2
    ]


def test_destination_equals_the_source_under_writes(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    # These keys sort behind the pair. The copy writes several transactions in the order of keys,
    # and the pair must not lie on the border of two.
    for number in range(300):
        put(source, f"z/{number}", "x" * number)
    with Writer(ends[0], seed=1) as writer:
        mirror = ground.mirror(ends[0].endpoint, ends[1].endpoint)
        writer.wait_for(100)
        mirror.follows()
        writer.wait_for(200)

    wanted = state(source)
    until(lambda: state(dest) == wanted)
    assert torn_pairs(dest) == []
    assert len(wanted) > 300


@pytest.mark.first_in_ci
def test_killed_mirror_goes_on_where_it_was(ground: Ground, ends: tuple[Seat, Seat]) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    put(source, "a", "1")
    addresses = ends[0].endpoint, ends[1].endpoint
    with Writer(ends[0], seed=2) as writer:
        for _ in range(3):
            mirror = ground.mirror(*addresses).follows()
            writer.wait_for(50)
            mirror.started.kill()
            writer.wait_for(50)
    last = ground.mirror(*addresses).follows()

    wanted = state(source)
    until(lambda: state(dest) == wanted)
    assert {step["phase"] for step in last.steps()} == {"follow"}
    assert torn_pairs(dest) == []


@pytest.mark.first_in_ci
def test_copy_that_was_killed_goes_on_behind_its_last_page(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    for start in range(0, 3_000, 100):
        puts = (rpc.PutRequest(key=b"%04d" % number) for number in range(start, start + 100))
        source.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=each) for each in puts]))
    addresses = ends[0].endpoint, ends[1].endpoint
    first = ground.mirror(*addresses, "--max-txn-ops=5")
    until(lambda: first.steps())
    first.started.kill()
    delete(source, b"0", b"1")

    second = ground.mirror(*addresses).follows()

    wanted = state(source)
    until(lambda: state(dest) == wanted)
    assert len(wanted) == 2_000
    assert second.steps()[0]["revision"] == first.steps()[0]["revision"]


@pytest.mark.long
@pytest.mark.e2e
def test_leader_of_the_destination_may_die(ground: Ground) -> None:
    seat = ground.single(ETCD)
    trio = Trio(ground.fixture(CONCLAVE))
    source = ground.client(seat)
    put(source, "a", "1")
    dest = ",".join(each.endpoint for each in trio.seats)
    with Writer(seat, seed=3) as writer:
        mirror = ground.mirror(seat.endpoint, dest).follows()
        for _ in range(2):
            writer.wait_for(50)
            victim = trio.leader()
            trio.started[victim].kill()
            writer.wait_for(50)
            trio.started[victim] = trio.start(trio.seats[victim]).ready()

    wanted = state(source)
    with trio.client() as client:
        until(lambda: reached(client, wanted))
        torn = torn_pairs(client)
    assert torn == []
    assert mirror.started.process.poll() is None


@pytest.mark.long
@pytest.mark.e2e
def test_mirror_leaves_nodes_that_are_cut_off_at_both_ends(
    ground: Ground, cluster: LiveCluster
) -> None:
    stuck, leader = cluster.followers[0], cluster.endpoint(cluster.leader)
    ends = f"{cluster.endpoint(stuck)},{leader}"
    ground.mirror(ends, ends, "--prefix", "from/", "--dest-prefix", "to/").follows()

    cluster.client.partition([[stuck]])
    with EtcdClient([leader], timeout_s=30) as client:
        put(client, "from/a", "1")

        cluster.await_true(lambda: state(client, b"to/") == {b"a": b"1"}, "the copy")


@pytest.mark.e2e
def test_mirror_exits_if_its_source_has_no_leader_for_too_long(
    ground: Ground, cluster: LiveCluster
) -> None:
    stuck = cluster.followers[0]
    ends = cluster.endpoint(stuck), ground.single(CONCLAVE).endpoint
    mirror = ground.mirror(*ends, "--timeout", "1s").follows()

    cluster.client.partition([[stuck]])

    assert "no endpoint of the source has a leader" in str(mirror.failure())


def reached(client: EtcdClient, wanted: State) -> bool:
    """Whether the destination, which may have no leader, has the given state."""
    try:
        return state(client) == wanted
    except ClientError:
        return False


@pytest.mark.first_in_ci
def test_prefix_takes_another_place_and_extras_stay_unless_told(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    for key in ("a/1", "a/2", "b/1"):
        put(source, key, "source")
    for key in ("z/1", "z/extra", "other"):
        put(dest, key, "dest")
    addresses, place = (ends[0].endpoint, ends[1].endpoint), ("--prefix=a/", "--dest-prefix=z/")
    mirror = ground.mirror(*addresses, *place).follows()
    with_extras = state(dest)
    extras = mirror.steps()[-1]["extras"]
    mirror.started.kill()
    delete(dest, RESERVED + b"z/")

    ground.mirror(*addresses, *place, "--delete-extras").follows()
    ground.mirror(*addresses, "--prefix=a/", "--no-dest-prefix").follows()

    assert with_extras == {
        b"z/1": b"source",
        b"z/2": b"source",
        b"z/extra": b"dest",
        b"other": b"dest",
    }
    assert extras == 1
    assert state(dest, b"z/") == state(source, b"a/")
    assert state(dest)[b"1"] == b"source"


@pytest.mark.first_in_ci
def test_history_that_is_gone_ends_the_mirror_or_begins_the_copy_anew(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    put(source, "a", "1")
    put(source, "b", "1")
    addresses = ends[0].endpoint, ends[1].endpoint
    ground.mirror(*addresses).follows().started.kill()
    delete(source, b"a")
    put(source, "c", "1")
    source.compact(int(source.status().header.revision))

    failed = ground.mirror(*addresses).failure()
    ground.mirror(*addresses, "--delete-extras", "--on-compaction=restart")

    assert failed["exit"] == Exit.CONFLICT
    assert "has compacted revision" in failed["message"]
    assert "--on-compaction restart" in failed["hint"]
    until(lambda: state(dest) == {b"b": b"1", b"c": b"1"})


@pytest.fixture
def restorable(clusters: None, tmp_path: Path) -> Iterator[Cluster]:
    with at_home(tmp_path), Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        yield cluster


@pytest.mark.e2e
def test_restored_source_ends_the_mirror_until_it_copies_again(
    ground: Ground, restorable: Cluster
) -> None:
    seat = ground.single(CONCLAVE)
    dest, addresses = ground.client(seat), (restorable.endpoints[0], seat.endpoint)
    restorable.save("empty")
    running = ground.mirror(*addresses, "--delete-extras", "--on-compaction=restart").follows()
    restorable.kv.put("undone", "1")
    until(lambda: state(dest))

    restorable.restore("empty", keep_revisions=True)
    assert running.failure()["exit"] == Exit.CONFLICT
    for key in ("a", "b"):
        restorable.kv.put(key, "1")
    failed = ground.mirror(*addresses).failure()

    assert "the keys at revision 2 differ" in failed["message"]
    assert state(dest) == {b"undone": b"1"}
    _, backup, rest = failed["hint"].split("`")
    assert ground.fixture(MIRROR[:-1]).run(*shlex.split(backup)[1:]).returncode == Exit.DONE
    ground.mirror(*addresses, *rest.partition(" with ")[2].split())
    until(lambda: state(dest) == {b"a": b"1", b"b": b"1"})


@pytest.mark.e2e
def test_restored_destination_ends_an_idle_mirror(ground: Ground, restorable: Cluster) -> None:
    seat = ground.single(CONCLAVE)
    addresses = seat.endpoint, restorable.endpoints[0]
    mirror = ground.mirror(*addresses).follows()
    restorable.save("empty")
    put(ground.client(seat), "a", "1")
    until(lambda: mirror.steps()[-1]["puts"])

    restorable.restore("empty")

    assert "the destination was reset" in mirror.failure()["message"]
    ground.mirror(*addresses)
    restorable.kv.wait("a", "1", timeout="1m")


def test_stopped_mirror_resumes_after_a_compaction_of_other_keys(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    put(source, "a/1", "1")
    words = ends[0].endpoint, ends[1].endpoint, "--prefix=a/"
    ground.mirror(*words).follows().started.kill()
    for value in "123":
        put(source, "other", value)
    source.compact(int(source.status().header.revision))
    put(source, "a/2", "2")

    ground.mirror(*words)

    until(lambda: state(dest) == {b"a/1": b"1", b"a/2": b"2"})


def test_checkpoint_without_a_fingerprint_is_resumed(ground: Ground) -> None:
    seat = ground.single(CONCLAVE)
    client = ground.client(seat)
    for key in ("a/before", "a/after"):
        put(client, key, "1")
    old = Checkpoint(client.status().header.cluster_id, b"a/", "follow", 2).encode()
    assert b"seen" not in old
    client.put(rpc.PutRequest(key=RESERVED + b"z/", value=old))

    ground.mirror(seat.endpoint, seat.endpoint, "--prefix=a/", "--dest-prefix=z/")

    until(lambda: state(client, b"z/") == {b"after": b"1"})


@pytest.mark.first_in_ci
def test_second_mirror_to_the_same_place_ends_one_of_them(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source = ground.client(ends[0])
    put(source, "a", "1")
    addresses = ends[0].endpoint, ends[1].endpoint
    mirrors = [ground.mirror(*addresses).follows() for _ in range(2)]
    with Writer(ends[0], seed=4) as writer:
        until(lambda: any(mirror.started.process.poll() is not None for mirror in mirrors))
        ended, running = sorted(mirrors, key=lambda mirror: mirror.started.process.poll() is None)
        writer.wait_for(20)

    assert "is a second mirror running?" in ended.failure()["message"]
    assert running.started.process.poll() is None
    wanted = state(source)
    dest = ground.client(ends[1])
    until(lambda: state(dest) == wanted)


@pytest.mark.first_in_ci
def test_revision_to_begin_with_counts_only_once(ground: Ground, ends: tuple[Seat, Seat]) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    put(source, "key", "1")
    revision = int(source.status().header.revision)
    put(source, "key", "2")
    for _ in range(2):
        mirror = ground.mirror(ends[0].endpoint, ends[1].endpoint, f"--rev={revision}")
        mirror.follows()
        until(lambda: state(dest) == {b"key": b"2"})
        mirror.started.kill()

    assert [key.version for key in dest.range(rpc.RangeRequest(key=b"key")).kvs] == [2]


@pytest.mark.long
def test_large_values_are_copied_and_followed_in_parts(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    addresses = ends[0].endpoint, ends[1].endpoint

    def write(prefix: str) -> None:
        for number in range(120):
            put(source, f"{prefix}{number:03}", "v" * (1 if number < 100 else 1 << 20))

    write("copied")
    ground.mirror(*addresses).follows().started.kill()
    write("followed")
    mirror = ground.mirror(*addresses)

    last = source.status().header.revision
    until(lambda: any(step["revision"] == last for step in mirror.steps()))
    assert state(dest) == state(source)
    assert len(mirror.steps()) > 5


def test_keys_that_go_with_a_lease_go_and_the_lease_stays_where_it_is(
    ground: Ground, ends: tuple[Seat, Seat]
) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    lease = source.lease_grant(600)
    source.put(rpc.PutRequest(key=b"leased", value=b"1", lease=lease))
    ground.mirror(ends[0].endpoint, ends[1].endpoint).follows()
    [copied] = dest.range(rpc.RangeRequest(key=b"leased")).kvs

    source.lease_revoke(lease)

    assert (copied.lease, dest.leases()) == (0, [])
    until(lambda: state(dest) == {})


@pytest.mark.first_in_ci
def test_each_end_may_require_a_user(ground: Ground, ends: tuple[Seat, Seat]) -> None:
    source, dest = (ground.client(seat) for seat in ends)
    put(source, "a", "1")
    for seat in ends:
        for words in ("user add root:pw", "user grant-role root root", "auth enable"):
            seat.etcdctl.done(*words.split())
    addresses = ends[0].endpoint, ends[1].endpoint

    stranger = ground.mirror(*addresses)
    ground.mirror(*addresses, "--source-user=root:pw", "--dest-user=root", "--dest-password=pw")

    assert "user name is empty" in stranger.failure()["message"]
    dest.log_in("root", "pw")
    until(lambda: state(dest) == {b"a": b"1"})


def test_what_cannot_be_mirrored_is_refused(ground: Ground) -> None:
    seat = ground.single(CONCLAVE)
    fixture = ground.fixture(MIRROR)
    closed = Seat("closed").endpoint
    runs = {
        "source and destination overlap": [
            seat.endpoint,
            seat.endpoint,
            "--prefix=a",
            "--dest-prefix=ab",
        ],
        "is unreachable": [closed, seat.endpoint, "--timeout=100ms"],
        "--delete-extras": [seat.endpoint, closed, "--on-compaction=restart"],
        "are mutually exclusive": [seat.endpoint, closed, "--dest-prefix=a", "--no-dest-prefix"],
    }

    said = {text: fixture.run(*words) for text, words in runs.items()}

    for text, ran in said.items():
        assert text in ran.stderr
    codes = [ran.returncode for ran in said.values()]
    assert codes == [Exit.CONFLICT, Exit.NOT_RUNNING, Exit.USAGE, Exit.USAGE]
