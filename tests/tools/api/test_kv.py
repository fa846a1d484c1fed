"""The keys of a cluster from Python: `cluster.kv`."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from threading import Thread

import pytest

from conclave import (
    AsyncCluster,
    BadRequest,
    Cluster,
    ClusterError,
    Conflict,
    Degraded,
    OutcomeUnknown,
    WaitTimeout,
)
from conclave.node.client.etcd_client import EtcdClient
from conclave.tools.api.kv import TXN_OPS_MAX
from conclave.tools.api.watcher import Change
from tests.support.api_client import ApiClient
from tests.support.auth_client import enable, make_users
from tests.support.home import at_home

pytestmark = pytest.mark.e2e
PATIENCE = "5m"


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with (
        at_home(tmp_path_factory.mktemp("kv")),
        Cluster.up(3, name="kv", ephemeral=True, ready_timeout=PATIENCE) as cluster,
    ):
        yield cluster


@pytest.fixture
def c(shared: Cluster) -> Cluster:
    return shared.reset()


@pytest.fixture(scope="module")
def real(shared: Cluster) -> Iterator[Cluster]:
    """A real etcd."""
    with Cluster.up(1, engine="etcd", ephemeral=True, ready_timeout=PATIENCE) as cluster:
        yield cluster


@pytest.fixture(params=["shared", "real"])
def either(request: pytest.FixtureRequest) -> Cluster:
    cluster: Cluster = request.getfixturevalue(request.param)
    return cluster.reset()


def test_keys_are_written_read_and_deleted(either: Cluster) -> None:
    kv = either.kv
    many = {f"many/{number:03}": str(number) for number in range(TXN_OPS_MAX + 1)}
    many |= {"many/large": "x" * 1_400_000}

    first = kv.put("ä", b"\xff", lease=kv.grant(600))
    kv.update(many)

    assert (kv.get("ä"), kv.get("absent")) == (b"\xff", None)
    assert kv.get_prefix("many/") == {k.encode(): v.encode() for k, v in many.items()}
    assert kv.revision() > first
    assert (kv.delete("ä"), kv.delete("ä"), kv.delete(prefix="many/")) == (1, 0, len(many))
    assert kv.get_prefix() == {}


def test_transaction_compares_values_and_absence(either: Cluster) -> None:
    kv = either.kv
    take = {"when": {"lock": None}, "put": {"lock": "me", "since": "now"}}

    assert [kv.txn(**take), kv.txn(**take)] == [True, False]
    assert not kv.txn(when={"lock": "you"}, delete="lock")
    assert kv.txn(when={"lock": "me"}, put={"since": "later"}, delete=["lock"])
    assert kv.get_prefix() == {b"since": b"later"}


def test_lease_takes_its_keys_along(c: Cluster) -> None:
    lease = c.kv.grant(600)
    c.kv.update({"a": "1", "b": "2"}, lease=lease)

    c.kv.revoke(lease)

    assert c.kv.get_prefix() == {}


def test_changes_arrive_in_order_although_the_leader_is_paused(either: Cluster) -> None:
    kv = either.kv
    before = kv.put("jobs/0", "0")
    with kv.watch(prefix="jobs/") as changes:
        kv.put("other", "")
        kv.put("jobs/1", "1")
        assert next(changes) == Change(b"jobs/1", b"1", before + 2)
        if len(either.endpoints) > 1:
            either.leader.pause()
            either.wait_leader(PATIENCE)
        kv.delete(prefix="jobs/")
        assert [next(changes), next(changes)] == [
            Change(b"jobs/0", None, before + 3),
            Change(b"jobs/1", None, before + 3),
        ]

    assert next(kv.watch(prefix="jobs/", since=before)).value == b"1"
    assert list(changes) == []


def test_watcher_leaves_a_leader_that_is_cut_off_from_its_clients(c: Cluster) -> None:
    with c.kv.watch("k", timeout="1m") as changes:
        c.kv.put("k", "1")
        assert next(changes).value == b"1"

        c.link(f"client-{c.leader.name}", blocked=True)
        c.kv.put("k", "2")

        assert next(changes).value == b"2"


def test_watcher_waits_for_a_change_until_it_is_closed(c: Cluster) -> None:
    changes = c.kv.watch("k", timeout=0)
    with pytest.raises(WaitTimeout) as late:
        next(changes)
    assert late.value.data["status"]["cluster"] == "kv"
    c.kv.put("k", "v")
    changes = c.kv.watch("k", since=c.kv.revision() - 1, timeout=PATIENCE)
    found: list[Change] = []
    reader = Thread(target=lambda: found.extend(changes))
    reader.start()
    c.wait_for(lambda _: bool(found))

    changes.close()

    reader.join()
    assert [change.value for change in found] == [b"v"]


def test_watcher_notices_a_restore_that_has_passed_its_revision(c: Cluster) -> None:
    c.save("before")
    c.kv.put("k", "undone")
    with c.kv.watch("k", timeout="1m") as changes:
        c.restore("before", keep_revisions=True)
        c.kv.put("k", "missed")
        revision = c.kv.put("k", "later")

        for _ in range(2):
            with pytest.raises(Conflict, match="restored") as refused:
                next(changes)

    assert refused.value.data["revision"] == revision


def test_idle_watcher_outlasts_a_compaction_and_a_rolling_restart(
    c: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    with c.kv.watch("k", timeout="1m") as changes:
        for value in "123":
            c.kv.put("other", value)
        c.compact()
        c.restart("all", rolling=True)
        c.kv.put("k", "later")

        assert next(changes).value == b"later"
    assert "are compacted" in caplog.text


def test_wait_for_a_value(c: Cluster) -> None:
    c.kv.put("state", "new")
    worker = Thread(target=lambda: (c.kv.put("state", "busy"), c.kv.put("state", "done")))
    worker.start()

    c.kv.wait("state", "done", timeout=PATIENCE)

    worker.join()
    c.kv.wait("absent", None, timeout=0)
    with pytest.raises(WaitTimeout, match=r"for b'state' to be None; its value is b'done'"):
        c.kv.wait("state", None, timeout=0)


def test_write_without_a_majority_has_an_unknown_outcome(c: Cluster) -> None:
    with c.paused("majority"):
        with pytest.raises(OutcomeUnknown, match="may or may not"):
            c.kv.put("k", "v", timeout="100ms")
        with pytest.raises(Degraded) as refused:
            c.kv.get("k", timeout="100ms")
    assert not isinstance(refused.value, OutcomeUnknown)

    with c.paused("all"), pytest.raises(Degraded, match="no node is serving"):
        c.kv.put("k", "v")


def test_bad_input_is_explained(c: Cluster) -> None:
    with pytest.raises(BadRequest, match="prefix=''"):
        c.kv.delete()
    with pytest.raises(BadRequest, match="mutually exclusive"):
        c.kv.watch("a", prefix="b")
    with pytest.raises(BadRequest, match="too large"):
        c.kv.put("k", bytes(1_600_000))
    with pytest.raises(TypeError, match="expected str or bytes"):
        c.kv.put("k", 5)  # type: ignore[arg-type]
    with pytest.raises(ClusterError, match="lease not found"):
        c.kv.put("k", "v", lease=5)


def test_compacted_changes_are_refused(c: Cluster) -> None:
    revision = c.kv.put("k", "v")
    with EtcdClient(c.endpoints) as client:
        client.compact(revision)

    with pytest.raises(Conflict) as refused:
        next(c.kv.watch("k", since=0))

    assert refused.value.data == {"compact_revision": revision}
    assert next(c.kv.watch("k", since=revision - 1)).value == b"v"


def test_no_user_is_needed_while_authentication_is_on(shared: Cluster) -> None:
    settings = {"bcrypt_cost": 4, "max_txn_ops": 2, "ready_timeout": PATIENCE}
    with Cluster.up(1, ephemeral=True, **settings) as cluster:
        with ApiClient(cluster.endpoints[0]) as api:
            make_users(api)
            enable(api)
        cluster.kv.update({"a": "1", "b": "2", "c": "3"})

        assert len(cluster.kv.get_prefix()) == 3
        assert cluster.check_consistent() == cluster.kv.revision()
        assert cluster.reset().kv.get_prefix() == {}


def test_asyncio(c: Cluster) -> None:
    """A change is not lost when the task that waits for it is cancelled."""

    async def work() -> None:
        kv = AsyncCluster(c).kv
        async with kv.watch("k", timeout=PATIENCE) as changes:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(changes), 0.01)
            await asyncio.gather(*(kv.put("k", str(number)) for number in range(3)))
            found = {(await anext(changes)).value for _ in range(3)}
        assert found == {b"0", b"1", b"2"}
        assert await kv.get("k") in found
        assert [change async for change in changes] == []

    asyncio.run(work())
