"""`EtcdClient.txns` against one member behind its client port."""

from contextlib import ExitStack

from conclave.node.client.etcd_client import AnswerLost, EtcdClient
from conclave.node.config import Limits
from conclave.node.proto import rpc
from tests.support.api_member import ApiMember, ServedMember


def put(key, **fields):
    return rpc.TxnRequest(success=[{"request_put": {"key": key, **fields}}])


def test_each_request_gets_its_own_result():
    large = bytes(1 << 20)  # more than a window of HTTP/2
    with (
        ServedMember(ApiMember(Limits())) as served,
        EtcdClient([served.address], timeout_s=30) as client,
    ):
        assert client.txns([put(b"a")]) == []  # there is no connection yet
        client.status()

        first, refused, last = client.txns([put(b"a", value=large), put(b""), put(b"c")])

        assert "key is not provided" in str(refused)
        found = client.range(rpc.RangeRequest(key=b"a", range_end=b"z")).kvs
        assert [each.mod_revision for each in found] == [
            first.header.revision,
            last.header.revision,
        ]


def test_request_on_a_lost_connection_has_an_unknown_outcome():
    def requests():
        server.close()
        yield put(b"a")

    with ExitStack() as server:
        served = server.enter_context(ServedMember(ApiMember(Limits())))
        with EtcdClient([served.address], timeout_s=30) as client:
            client.status()

            assert [type(each) for each in client.txns(requests())] == [AnswerLost]
