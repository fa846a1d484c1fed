"""The blocking client over TLS, and its messages if certificates do not fit."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.node.client.etcd_client import ClientError, EtcdClient, Unreachable
from conclave.node.proto import rpc
from conclave.transport.tls import ClientFiles
from tests.support.api_member import ApiMember, ServedMember
from tests.support.certificates import ServerCertificates


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> ServerCertificates:
    return ServerCertificates(tmp_path_factory.mktemp("certificates") / "p")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_calls_and_watches_go_over_tls(certificates: ServerCertificates, host: str) -> None:
    files = certificates.server_files(client_cert_auth=True)
    with (
        ServedMember(ApiMember(), tls=files) as served,
        EtcdClient([f"https://{host}:{served.port}"], tls=certificates.client_files()) as client,
    ):
        client.put(rpc.PutRequest(key=b"k", value=bytes(1_000_000)))
        watch = client.watch(rpc.WatchCreateRequest(key=b"k", start_revision=1))
        seen = [next(watch), next(watch)]
        client.put(rpc.PutRequest(key=b"k", value=b"2"))  # on the connection of before

    assert seen[1].events[0].kv.value == bytes(1_000_000)


def test_idle_connection_is_used_again(certificates: ServerCertificates) -> None:
    with (
        ServedMember(ApiMember(), tls=certificates.server_files()) as served,
        EtcdClient([f"https://{served.address}"], tls=certificates.client_files()) as client,
    ):
        for _ in range(3):
            client.status()

        assert served.call(lambda: served.client_port.handshakes.done) == 1


@pytest.mark.parametrize(
    ("strict", "scheme", "shown", "text"),
    [
        (True, "https", False, "certificate required"),
        (False, "http", False, "for TLS, use https://"),
        (None, "https", False, "TLS handshake failed"),
    ],
)
def test_rejected_client_gets_the_reason(
    certificates: ServerCertificates, strict: bool | None, scheme: str, shown: bool, text: str
) -> None:
    files = None if strict is None else certificates.server_files(client_cert_auth=strict)
    with (
        ServedMember(ApiMember(), tls=files) as served,
        EtcdClient(
            [f"{scheme}://{served.address}"],
            timeout_s=3.0,
            tls=certificates.client_files(shown=shown),
        ) as client,
        pytest.raises(Unreachable, match=text),
    ):
        client.range(rpc.RangeRequest(key=b"k"))


def test_untrusted_server_is_refused(certificates: ServerCertificates, tmp_path: Path) -> None:
    other = ServerCertificates(tmp_path / "other").client_files()
    with (
        ServedMember(ApiMember(), tls=certificates.server_files()) as served,
        EtcdClient([f"https://{served.address}"], tls=other) as client,
        pytest.raises(Unreachable, match=r"TLS handshake failed: .*(issuer|self-signed)"),
    ):
        client.range(rpc.RangeRequest(key=b"k"))


def test_unusable_files_are_refused_before_the_first_call(tmp_path: Path) -> None:
    with pytest.raises(ClientError, match="cannot read CA certificate"):
        EtcdClient(["https://127.0.0.1:1"], tls=ClientFiles(cacert=str(tmp_path / "none")))
