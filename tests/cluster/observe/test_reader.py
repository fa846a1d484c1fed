"""The reader and its login, on a real etcd with users."""

import asyncio
from contextlib import closing

import pytest

from conclave.cluster.observe.errors import NeedsUser
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.reader import Reader
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.auth_client import PASSWORDS, enable, make_users
from tests.support.etcd_process import running_etcd

pytestmark = [pytest.mark.e2e, pytest.mark.long]
ALICES_KEY = rpc.RangeRequest(key=b"a/1")


@pytest.fixture
def address(clusters, tmp_path):
    with running_etcd(tmp_path) as etcd, ApiClient(etcd.address) as client:
        make_users(client)
        enable(client)
        yield etcd.address


def test_member_is_read_without_a_user_and_gets_no_log_entry(address):
    async def read():
        with closing(Reader(address, None)) as reader:
            await reader.connect()
            before = await reader.observe()
            await reader.read_members()
            await reader.read_key()
            await reader.ping()
            assert await reader.learner_reads()
            return before, await reader.metrics(), await reader.observe()

    before, metrics, after = asyncio.run(read())

    assert (after.leads, after.is_learner, after.alarms) == (True, False, ())
    assert after.commit == before.commit > 0
    assert (metrics.member_id, metrics.is_leader) == (after.member_id, True)
    assert metrics.quota_bytes > metrics.database_bytes > 0


def test_refused_token_is_renewed_once_for_all_sessions(address):
    async def read(reader, session):
        with closing(reader):
            await reader.connect()
            with pytest.raises(NeedsUser):
                await reader.range(ALICES_KEY)
            await session.renewed()
            assert reader.has_new_token
            await reader.connect()
            await reader.range(ALICES_KEY)
            return session.token

    async def read_twice():
        login = Login("alice", PASSWORDS["alice"], token="forgotten.1")
        sessions = [Session(login, lambda: [address]) for _ in range(2)]
        return [await read(Reader(address, None, each), each) for each in sessions]

    first, second = asyncio.run(read_twice())

    assert first == second != "forgotten.1"


def test_wrong_password_is_a_rejection(address):
    login = Login("alice", "wrong")

    asyncio.run(login.renew([address]))

    assert (login.token, login.is_settled) == ("", True)
    assert "authentication failed" in login.rejection
