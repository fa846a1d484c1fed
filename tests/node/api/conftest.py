"""A served member and a client of it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import enable, make_users
from tests.support.etcd_process import EtcdProcess, running_etcd
from tests.support.gateway_client import GatewayClient


@pytest.fixture
def served() -> Iterator[ServedMember]:
    """An empty member behind its client port."""
    with ServedMember(ApiMember()) as served:
        yield served


@pytest.fixture(scope="module")
def etcd(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """A new etcd for the tests of a module."""
    with running_etcd(tmp_path_factory.mktemp("etcd")) as running:
        yield running


@pytest.fixture
def client(served: ServedMember) -> Iterator[ApiClient]:
    """A client of `served`."""
    with ApiClient(served.address) as client:
        yield client


@pytest.fixture(params=[ApiClient, GatewayClient], ids=["grpc", "json"])
def streamer(request: pytest.FixtureRequest, served: ServedMember) -> Iterator[ApiClient]:
    """A client of `served`, once with streams over gRPC and once over the JSON gateway."""
    with request.param(served.address) as client:
        yield client


@pytest.fixture
def guarded(client: ApiClient) -> ApiClient:
    """A client of a member with authentication enabled and the users root, alice and bob."""
    make_users(client)
    enable(client)
    return client
