"""The survey of a keyspace, on a member in this process and on a real etcd."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.cluster.diagnosis.sample import Keyspace, Origin
from conclave.cluster.measurement import keyspace
from conclave.cluster.measurement.keyspace import survey_keyspace
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.reader import Reader
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import enable, log_in, make_users
from tests.support.etcd_process import running_etcd
from tests.support.stored_objects import built_in, custom


@pytest.fixture(
    params=["conclave", pytest.param("etcd", marks=[pytest.mark.e2e, pytest.mark.long])]
)
def address(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    if request.param == "etcd":
        request.getfixturevalue("clusters")
        with running_etcd(tmp_path) as etcd:
            yield etcd.address
    else:
        with ServedMember(ApiMember()) as served:
            yield served.address


def survey(address: str, token: str = "") -> Keyspace | None:
    reader = Reader(address, None, Session(Login(token=token)))
    return asyncio.run(survey_keyspace(reader, 60))


def test_empty_keyspace_has_no_prefix(address: str) -> None:
    assert survey(address) == Keyspace(keys=0, bytes=0, prefixes={}, revisions=0)


def test_small_keyspace_is_exact_and_has_its_history(address: str) -> None:
    with ApiClient(address) as client:
        for number in range(100):
            client.put(b"/app/jobs/%03d" % number, bytes(87))
        revision = client.put(b"\xffblob", bytes(49_995)).header.revision
        compaction = rpc.CompactionRequest(revision=revision - 30)
        client.call("/etcdserverpb.KV/Compact", compaction, rpc.CompactionResponse)

    assert survey(address) == Keyspace(
        keys=101, bytes=60_000, prefixes={r"\xffblob": 50_000, "/app/jobs/": 10_000}, revisions=30
    )


def test_user_that_may_not_read_all_keys_gets_nothing(address: str) -> None:
    with ApiClient(address) as client:
        make_users(client)
        enable(client)

        assert survey(address, log_in(client, "alice").token) is None
        assert survey(address, log_in(client, "root").token) is not None


def test_history_names_rewritten_and_deleted_objects_with_their_writers(address: str) -> None:
    with ApiClient(address) as client:
        for number in range(10):
            client.put(*built_in("Secret", "quiet", f"s{number}", spec={2: bytes(50_000)}))
        hot = built_in("ConfigMap", "runaway", "state", manager="sync", spec={3: bytes(10_000)})
        revision = [client.put(*hot) for _ in range(50)][19].header.revision
        compaction = rpc.CompactionRequest(revision=revision)
        client.call("/etcdserverpb.KV/Compact", compaction, rpc.CompactionResponse)
        for number in range(20):
            key, value = custom("batch", f"w{number}", manager="cron\x1b", spec="x" * 5_000)
            client.put(key, value)
            deletion = rpc.DeleteRangeRequest(key=key)
            client.call("/etcdserverpb.KV/DeleteRange", deletion, rpc.DeleteRangeResponse)

    found = survey(address)

    state, widgets = "/registry/configmaps/runaway/state", "/registry/example.com/widgets/batch/"
    assert found is not None
    assert found.history == {
        state: 30 * sum(map(len, hot)),
        widgets: pytest.approx(100_000, rel=0.1),
    }
    assert found.origins == {
        "/registry/secrets/quiet/": Origin(kind="Secret", namespace="quiet", manager="kubectl"),
        state: Origin(kind="ConfigMap", namespace="runaway", manager="sync"),
        widgets: Origin(kind="Widget.example.com", namespace="batch", manager=r"cron\x1b"),
    }


def test_few_keys_that_share_the_history_are_named(address: str) -> None:
    with ApiClient(address) as client:
        for number in range(60):
            client.put(b"/app/state/%d" % (number % 3), bytes(1_000))

    found = survey(address)

    assert found is not None
    assert sorted(found.history_keys) == ["/app/state/0", "/app/state/1", "/app/state/2"]


def test_replaced_bytes_count_only_the_old_values_that_were_read(address: str) -> None:
    with ApiClient(address) as client:
        revision = client.put(b"a", bytes(99)).header.revision
        compaction = rpc.CompactionRequest(revision=revision)
        client.call("/etcdserverpb.KV/Compact", compaction, rpc.CompactionResponse)
        for size in (9, 9_999):
            client.put(b"a", bytes(size))
        for number in range(3):
            client.put(b"long" * 300 + b"%d" % number, b"")

    found = survey(address)

    assert found is not None
    assert found.replaced_bytes == 110


def test_version_shows_the_history_before_the_watched_revisions(
    address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(keyspace, "WATCHED_REVISIONS_MAX", 8)
    with ApiClient(address) as client:
        revision = [client.put(b"/app/hot", bytes(992)) for _ in range(50)][9].header.revision
        compaction = rpc.CompactionRequest(revision=revision)
        client.call("/etcdserverpb.KV/Compact", compaction, rpc.CompactionResponse)
        for number in range(10):
            client.put(b"/other/%d" % number, b"")

    found = survey(address)

    assert found is not None
    assert (found.history, found.origins) == ({"/app/hot": 40_000}, {})
