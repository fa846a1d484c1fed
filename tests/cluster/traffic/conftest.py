import pytest

from conclave.node.client.etcd_client import EtcdClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.proxy import DEADLINE_S, ServedProxy


@pytest.fixture
def member():
    with ServedMember(ApiMember()) as served:
        yield served


@pytest.fixture
def proxy(member, tmp_path):
    with ServedProxy(member.address, tmp_path) as made:
        yield made


@pytest.fixture
def client(proxy):
    with EtcdClient([proxy.endpoint], timeout_s=DEADLINE_S) as made:
        yield made
