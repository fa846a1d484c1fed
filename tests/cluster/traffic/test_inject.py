"""The proxy injects etcd's errors into the writes of its service."""

import pytest

from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from tests.support.proxy import answer_fault

PUT, GET = rpc.PutRequest(key=b"k"), rpc.RangeRequest(key=b"k")


def test_lost_write_is_applied_and_the_trace_has_its_response(proxy, client):
    proxy.set_faults(answer_fault("lost", count=1))

    with pytest.raises(CallFailed, match="request timed out"):
        client.put(PUT)

    assert client.put(PUT).header.revision == 3
    record = proxy.until("put", "error")
    assert record.injected == "lost"
    assert record.response.endswith("(injected; the lost response was: rev 2)")
    assert proxy.reports == [{"event": "hit", "fault": 1}]


def test_refused_write_does_not_reach_the_member(proxy, client):
    proxy.set_faults(answer_fault("no-leader"))

    with pytest.raises(CallFailed, match="no leader"):
        client.put(PUT)

    assert client.range(GET).count == 0


@pytest.mark.parametrize(("answer", "status", "count"), [("lost", 503, 1), ("no-leader", 503, 0)])
def test_json_gateway_gets_the_same_errors(proxy, client, answer, status, count):
    proxy.set_faults(answer_fault(answer))

    found, document = proxy.post("/v3/kv/put", {"key": "aw=="})

    assert (found, document["code"], client.range(GET).count) == (status, 14, count)


def test_transaction_that_only_reads_passes(proxy, client):
    proxy.set_faults(answer_fault("lost"))

    assert client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_range=GET)])).succeeded


def test_fault_of_another_service_has_no_effect(proxy, client):
    proxy.set_faults(answer_fault("no-leader", source="127.1.0.2"))

    assert client.put(PUT).header.revision == 2
