"""A watch that resumes at a member with the same history, or with another one."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest

from conclave.node.client.etcd_client import PAGE_BYTES_MAX, EtcdClient
from conclave.node.client.position import NEWEST_KEYS, Fingerprint, HistoryChanged, Position
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import enable, make_users

Serve = Callable[[str], ServedMember]
MANY = " ".join(f"a/{number}=1" for number in range(NEWEST_KEYS + 10))


def write(member: ServedMember, history: str) -> None:
    """Each word is `compact`, or one revision: `KEY=VALUE` or `-KEY`, joined by commas."""
    with EtcdClient([member.address]) as client:
        for word in history.split():
            if word == "compact":
                client.compact(client.status().header.revision)
            else:
                client.txn(rpc.TxnRequest(success=map(operation, word.encode().split(b","))))


def operation(word: bytes) -> rpc.RequestOp:
    if word.startswith(b"-"):
        return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=word[1:]))
    key, value = word.split(b"=")
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value))


@pytest.fixture
def serve() -> Iterator[Serve]:
    """Starts members that have the same cluster ID, each with its own history."""
    with ExitStack() as stack:

        def start(history: str) -> ServedMember:
            member = stack.enter_context(ServedMember(ApiMember()))
            write(member, history)
            return member

        yield start


def request(start: int = 0) -> rpc.WatchCreateRequest:
    return rpc.WatchCreateRequest(key=b"a/", range_end=b"a0", start_revision=start)


def resumed(
    first: ServedMember, seen: str, second: ServedMember, start: int = 0
) -> rpc.WatchResponse:
    """Watch the writes `seen` at one member, and return the first response of the other one."""
    with (
        EtcdClient([first.address, second.address], timeout_s=30) as client,
        closing(client.watch(request(start))) as watch,
    ):
        assert next(watch).created
        for word in seen.split():
            write(first, word)
            if "a/" in word:
                assert next(watch).events
        first.close(0.0)
        return next(watch)


@pytest.mark.parametrize(
    ("saved", "undone", "new"),
    [
        pytest.param("a/k=1", "a/k=2 a/k=3 a/k=4", "", id="earlier revision"),
        pytest.param("a/k=1", "a/old=1", "a/new=1", id="other key"),
        pytest.param("a/k=1", "a/k=2", "a/k=3", id="other value"),
        pytest.param("a/k=1", "-a/k", "b=1", id="undone deletion"),
        pytest.param("", "a/k=1 a/z=1", "a/k=2 a/z=1", id="same last event"),
        pytest.param("a/k=1", "a/k=2 a/t=1 -a/t", "b=1 b=2 b=3", id="deletion last"),
        pytest.param(MANY, "-a/0", "b=1", id="old key of many deleted"),
        pytest.param(MANY, "b=1 a/z=1", "a/0=2 a/z=1", id="old key of many changed"),
    ],
)
def test_watch_notices_a_rollback(serve: Serve, saved: str, undone: str, new: str) -> None:
    with pytest.raises(HistoryChanged):
        resumed(serve(saved), undone, serve(f"{saved} {new} a/later=1"))


def test_fingerprint_covers_values_that_exceed_a_page(serve: Serve) -> None:
    large = " ".join(f"a/{number}={'v' * (PAGE_BYTES_MAX // 8)}" for number in range(9))

    assert resumed(serve(large), "a/k=1", serve(f"{large} a/k=1 a/k=2")).events
    with pytest.raises(HistoryChanged, match="differ"):
        resumed(serve(large), "", serve(large.replace("a/0=v", "a/0=w")))


def test_watch_without_events_notices_a_rollback(serve: Serve) -> None:
    with pytest.raises(HistoryChanged, match="the keys at revision 3 differ"):
        resumed(serve("a/k=1 b=1"), "", serve("a/k=1 a/k=2 a/k=3"))


def test_watch_from_a_future_revision_notices_a_rollback_of_its_events(serve: Serve) -> None:
    with pytest.raises(HistoryChanged):
        resumed(serve(""), "b=1 a/k=1", serve("b=1 a/k=2 a/k=3"), start=3)


def test_watch_notices_another_cluster(serve: Serve) -> None:
    position = Position(request(), Fingerprint(cluster=0xC2))

    with pytest.raises(HistoryChanged, match="changed from c2 to c1"):
        next(EtcdClient([serve("").address]).watch(request(), position=position))


def test_watch_from_a_future_revision_resumes(serve: Serve) -> None:
    client, position = EtcdClient([serve("a/k=1").address]), Position(request(99))

    for _ in range(2):
        assert next(client.watch(request(99), position=position)).created

    assert position.next_revision == 99


@pytest.mark.parametrize("seed", range(4))
def test_watch_resumes_in_the_same_history(serve: Serve, seed: int) -> None:
    chance = random.Random(seed)
    words = []
    for step in range(40):
        keys = chance.sample(range(3 * NEWEST_KEYS), chance.choice([1, 5, 100]))
        changes = [f"-a/{key}" if chance.random() < 0.3 else f"a/{key}={step}" for key in keys]
        words.append(",".join([*changes, f"a/step={step}"]))
    saved, seen = " ".join(words[: 10 * seed]), " ".join(words[10 * seed :])

    response = resumed(serve(saved), seen, serve(f"{saved} {seen} a/later=1"))

    assert [event.kv.key for event in response.events] == [b"a/later"]


@pytest.mark.parametrize(
    ("saved", "start"),
    [("", 0), ("", 1), ("a/k=1 b=1 compact", 3), pytest.param(MANY, 0, id="many")],
)
def test_idle_watch_resumes_after_a_compaction(serve: Serve, saved: str, start: int) -> None:
    response = resumed(serve(saved), "", serve(f"{saved} b=1 b=2 compact a/later=1"), start)

    assert [event.kv.key for event in response.events] == [b"a/later"]


@pytest.mark.parametrize("missed", ["a/0=1", "-a/0", "-a/0 a/new=1"])
def test_watch_ends_if_changes_were_compacted(serve: Serve, missed: str) -> None:
    response = resumed(serve(MANY), "", serve(f"{MANY} {missed} b=1 compact a/later=1"))

    assert response.canceled
    assert response.compact_revision


def test_watch_waits_for_a_member_that_lags(serve: Serve) -> None:
    position, lagging = Position(request()), serve("a/k=1")
    next(EtcdClient([serve("a/k=1 a/k=2").address]).watch(request(), position=position))
    member = lagging.member
    lagging.call(member.lose_leader)

    def catch_up(_: str | None) -> None:
        lagging.call(lambda: setattr(member, "leader", member.identity.member_id))
        write(lagging, "a/k=2 a/k=3")

    watch = EtcdClient([lagging.address]).watch(request(), on_check=catch_up, position=position)

    assert next(watch).created
    assert next(watch).events[0].kv.value == b"3"


def test_check_needs_permission_for_the_watched_keys_only(serve: Serve) -> None:
    position = Position(request())

    def watch(history: str) -> None:
        member = serve(history)
        with ApiClient(member.address) as api:
            make_users(api)
            enable(api)
        with EtcdClient([member.address]) as client:
            client.log_in("alice", "tea")
            assert not next(client.watch(request(), position=position)).canceled

    watch("a/k=1")
    watch("a/k=1")
    for other in ("", "a/k=2"):
        with pytest.raises(HistoryChanged):
            watch(other)
