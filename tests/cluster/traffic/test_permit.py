"""The proxy of a target passes on what the permission allows, and nothing else."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.client.permission import OWN_KEYS, Permission
from conclave.cluster.settings.tls import ClusterTls, prepare
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from conclave.transport.tls import ClientFiles
from tests.cluster.traffic.test_json_body import CHUNKED, KEEP_ALIVE, chunk, response_of
from tests.node.api.test_watch import Watching
from tests.support.api_client import ApiClient, Failed
from tests.support.api_member import ApiMember, ServedMember
from tests.support.certificates import ServerCertificates
from tests.support.gateway_client import GatewayClient
from tests.support.proxy import DEADLINE_S, HOST, ServedProxy, answer_fault

OWN = OWN_KEYS + b"k"
PERMISSION = Permission(prefixes=("/shop/",))
EVERYTHING = rpc.RangeRequest(key=b"\0", range_end=b"\0")


def proxy_of(endpoint: str, directory: Path, **more: Any) -> ServedProxy:
    return ServedProxy(endpoint, directory, permission=PERMISSION, **more)


@pytest.fixture
def direct() -> Iterator[tuple[str, EtcdClient]]:
    with (
        ServedMember(ApiMember()) as served,
        EtcdClient([served.address], timeout_s=DEADLINE_S) as client,
    ):
        client.put(rpc.PutRequest(key=b"theirs", value=b"1"))
        yield served.address, client


@pytest.fixture
def proxy(direct: tuple[str, EtcdClient], tmp_path: Path) -> Iterator[ServedProxy]:
    with proxy_of(direct[0], tmp_path) as made:
        yield made


def test_reads_and_permitted_writes_pass(proxy: ServedProxy, client: EtcdClient) -> None:
    lease = client.lease_grant(60)
    client.put(rpc.PutRequest(key=OWN, lease=lease))
    client.put(rpc.PutRequest(key=b"/shop/cart"))

    keys = [pair.key for pair in client.range(EVERYTHING).kvs]

    assert keys == [b"/shop/cart", OWN, b"theirs"]
    assert (PERMISSION.owns(lease), client.lease_keep_alive(lease)) == (True, 60)
    assert (client.alarms(), proxy.reports) == ([], [])


def test_other_requests_do_not_reach_the_member(
    direct: tuple[str, EtcdClient], proxy: ServedProxy, client: EtcdClient
) -> None:
    lease = direct[1].lease_grant(60)
    before = direct[1].range(EVERYTHING)

    for request in (
        lambda: client.put(rpc.PutRequest(key=b"theirs")),
        lambda: client.delete_range(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0")),
        lambda: client.put(rpc.PutRequest(key=b"/shop/cart", lease=lease)),
        lambda: client.compact(2),
        lambda: client.lease_revoke(lease),
        lambda: client.lease_keep_alive(lease),
        lambda: client.member_add(["http://127.0.0.1:1"]),
        lambda: client.change_auth("UserAdd", rpc.AuthUserAddRequest(name="u")),
        client.defragment,
    ):
        with pytest.raises(CallFailed, match="conclave: ") as refused:
            request()
        assert refused.value.status == Status.PERMISSION_DENIED

    assert client.range(EVERYTHING).kvs == before.kvs
    assert (client.leases(), len(client.members())) == ([lease], 1)
    (refusal,) = proxy.reports
    assert refusal["why"].startswith("the key 'theirs' does not belong to the drill")


def test_answer_larger_than_all_buffers_arrives(
    direct: tuple[str, EtcdClient], client: EtcdClient
) -> None:
    for number in range(24):
        direct[1].put(rpc.PutRequest(key=b"large/%d" % number, value=bytes(1 << 20)))

    assert [len(client.range(EVERYTHING).kvs) for _ in range(2)] == [25, 25]


def test_watch_gets_later_writes(direct: tuple[str, EtcdClient], client: EtcdClient) -> None:
    with closing(client.watch(rpc.WatchCreateRequest(key=b"theirs", start_revision=2))) as watch:
        values = (event.kv.value for answer in watch for event in answer.events)
        first = next(values)

        direct[1].put(rpc.PutRequest(key=b"theirs", value=b"2"))

        assert (first, next(values)) == (b"1", b"2")


@pytest.mark.parametrize("connect", [ApiClient, GatewayClient], ids=["grpc", "json"])
def test_stream_keeps_its_messages_and_its_end(connect: type[ApiClient], tmp_path: Path) -> None:
    with (
        ServedMember(ApiMember()) as served,
        proxy_of(served.address, tmp_path) as proxy,
        connect(proxy.endpoint) as client,
        Watching(client, require_leader=True) as watching,
    ):
        watching.create(rpc.WatchCreateRequest(key=OWN))
        client.put(OWN, bytes(1_000_000))
        assert len(next(watching.responses).events[0].kv.value) == 1_000_000

        served.call(served.member.lose_leader)

        assert watching.failed() == Failed(14, "etcdserver: no leader")


def test_response_keeps_its_headers(direct: tuple[str, EtcdClient], proxy: ServedProxy) -> None:
    names = ("Content-Type", "Content-Length", "Grpc-Metadata-Content-Type", "Transfer-Encoding")
    heads = []
    for address in (direct[0], proxy.endpoint):
        with closing(HTTPConnection(address, timeout=DEADLINE_S)) as http:
            http.request("POST", "/v3/lease/leases", "{}")
            response = http.getresponse()
            heads.append([response.reason, *map(response.getheader, names)])

    assert heads[0] == heads[1]


def test_list_of_members_names_the_proxy(proxy: ServedProxy, client: EtcdClient) -> None:
    (member,) = client.members()
    (in_json,) = proxy.post("/v3/cluster/member/list", {})[1]["members"]

    assert member.clientURLs == in_json["clientURLs"] == [f"http://{proxy.endpoint}"]


def test_json_gateway_has_the_same_rules(proxy: ServedProxy, client: EtcdClient) -> None:
    own, theirs = ({"key": b64encode(key).decode()} for key in (OWN, b"theirs"))
    create = {
        "compare": [own | {"target": "CREATE", "create_revision": 0}],
        "success": [{"requestPut": own}],
    }

    assert proxy.post("/health", None)[1]["health"] == "true"
    assert proxy.post("/v3/kv/txn", create)[1]["succeeded"]
    assert PERMISSION.owns(int(proxy.post("/v3/lease/grant", {"TTL": 60})[1]["ID"]))
    assert proxy.post("/v3/kv/deleterange", theirs)[0] == 403
    assert proxy.post("/v3beta/kv/txn", {"failure": [{"request_put": theirs}]})[0] == 403
    assert proxy.post("/v3/auth/enable", {})[0] == 403
    assert proxy.post("/v3/kv/put", {"key": 1})[0] == 400
    assert proxy.post("/v2/keys/theirs", {})[0] == 404
    assert [pair.key for pair in client.range(EVERYTHING).kvs] == [OWN, b"theirs"]


def test_objection_stops_puts_and_no_deletion(
    direct: tuple[str, EtcdClient], tmp_path: Path
) -> None:
    with (
        proxy_of(direct[0], tmp_path) as proxy,
        EtcdClient([proxy.endpoint], timeout_s=DEADLINE_S) as client,
    ):
        proxy.change(objection="no room")
        client.delete_range(rpc.DeleteRangeRequest(key=OWN))
        with pytest.raises(CallFailed, match="no room"):
            client.put(rpc.PutRequest(key=OWN))


def test_nothing_is_injected_into_a_target(proxy: ServedProxy, client: EtcdClient) -> None:
    proxy.set_faults(answer_fault("no-leader"))

    assert client.put(rpc.PutRequest(key=OWN)).header.revision == 3


@pytest.mark.parametrize(("body", "status"), [(b'{"ID": 7}', 403), (b'{"ID": 7,}', 400)])
def test_open_body_is_checked_message_by_message(
    proxy: ServedProxy, body: bytes, status: int
) -> None:
    assert response_of(proxy.endpoint, KEEP_ALIVE, chunk(body), CHUNKED)[0] == status


def test_refused_request_is_in_the_trace(proxy: ServedProxy, client: EtcdClient) -> None:
    with pytest.raises(CallFailed):
        client.put(rpc.PutRequest(key=b"theirs"))

    assert "does not belong to the drill" in proxy.until("put", "error").response


def test_trace_never_turns_one_user_into_another(tmp_path: Path) -> None:
    made = ServerCertificates(tmp_path / "tls", name="alice")
    server, own = made.server_files(client_cert_auth=True), made.client_files()
    cert, key = map(str, made.client("lent", "alice"))
    lent = ClientFiles(cacert=own.cacert, cert=cert, key=key)

    def read() -> bytes | Failed:
        with ApiClient(proxy.endpoint.removeprefix("https://"), own) as client:
            return client.raw("/etcdserverpb.KV/Range", EVERYTHING.SerializeToString())

    with (
        ServedMember(ApiMember(), tls=server) as served,
        ServedProxy(f"https://{served.address}", tmp_path, tls=server, files=lent) as proxy,
    ):
        assert isinstance(read(), bytes)

        for new, path in zip(made.client("renewed", "root"), (cert, key), strict=True):
            new.replace(path)

        assert "would change the user from 'alice' to 'root'" in read().text


def test_proxy_lends_its_certificate_only_to_clients_with_its_own(tmp_path: Path) -> None:
    target = prepare(ClusterTls(own=True, client_cert_auth=True), tmp_path, "target", HOST)
    assert target
    (tmp_path / "proxy").mkdir()
    front = prepare(ClusterTls(own=True, client_cert_auth=True), tmp_path / "proxy", "proxy", HOST)
    assert front
    with (
        ServedMember(ApiMember(), tls=target.server) as served,
        proxy_of(
            f"https://{served.address}", tmp_path, tls=front.server, files=target.client
        ) as proxy,
    ):
        own = front.client

        def count(files: ClientFiles, timeout_s: float) -> int:
            with EtcdClient([proxy.endpoint], tls=files, timeout_s=timeout_s) as client:
                return client.range(EVERYTHING).count

        assert count(own, DEADLINE_S) == 0
        with pytest.raises(ClientError):
            count(ClientFiles(cacert=own.cacert), 1.0)
