"""Pages are bounded by their bytes, whatever the order of small and large values."""

import pytest

from conclave.node.client.etcd_client import PAGE_BYTES_MAX, EtcdClient
from conclave.node.client.ranges import PAGE_KEYS, pages
from conclave.node.config import Limits
from conclave.node.proto import rpc
from tests.support.api_member import ApiMember, ServedMember

MIB = 1 << 20


@pytest.mark.parametrize(
    ("sizes", "refusals_max"),
    [
        pytest.param([1] * 5 * PAGE_KEYS + [MIB] * 20 + [1] * 100, 3, id="large after small"),
        pytest.param([MIB] * 20, 1, id="large first"),
        pytest.param([1, PAGE_BYTES_MAX + 1, 1], 2, id="one value above the limit"),
    ],
)
def test_pages_have_all_keys_and_stay_small(sizes: list[int], refusals_max: int) -> None:
    member = ApiMember(Limits(max_request_bytes=2 * PAGE_BYTES_MAX - MIB))
    with ServedMember(member) as served, EtcdClient([served.address], timeout_s=60) as client:
        for number, size in enumerate(sizes):
            client.put(rpc.PutRequest(key=b"%04d" % number, value=bytes(size)))
        limits = []

        def read(request: rpc.RangeRequest) -> rpc.RangeResponse:
            limits.append(request.limit)
            return client.page(request)

        found = list(pages(read, rpc.RangeRequest(key=b"\0", range_end=b"\0")))

    assert [len(pair.value) for page in found for pair in page.kvs] == sizes
    assert all(page.ByteSize() <= PAGE_BYTES_MAX or len(page.kvs) == 1 for page in found)
    assert len(limits) - len(found) <= refusals_max
