"""The survey of a keyspace, on a member in this process and on a real etcd."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.cluster.diagnosis.sample import Keyspace
from conclave.cluster.measurement.keyspace import survey_keyspace
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.reader import Reader
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import enable, log_in, make_users
from tests.support.etcd_process import running_etcd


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
