"""A port's certificate is read whether or not the handshake can succeed."""

import asyncio
import ssl
import subprocess
import warnings

import pytest

from conclave.cluster.observe.handshake import presented
from conclave.cluster.settings.expiry import of_client, of_server
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.context import server_context
from tests.support.certificates import ServerCertificates
from tests.support.etcd_cluster import free_ports


async def presented_by(context):
    server = await asyncio.start_server(lambda _, w: w.close(), "127.0.0.1", 0, ssl=context)
    async with server:
        port = server.sockets[0].getsockname()[1]
        return await presented(f"https://127.0.0.1:{port}", ClientFiles())


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_expired_certificate_is_read_from_a_server_that_refuses_the_client(tmp_path, version):
    files = ServerCertificates(tmp_path / "tls", expired=True)
    context = server_context(files.server_files(client_cert_auth=True))
    context.maximum_version = version

    chain = asyncio.run(presented_by(context))

    assert chain[0] == ssl.PEM_cert_to_DER_cert(files.cert.read_text())
    assert [each.path for each in of_server(chain, str(files.ca))] == ["", str(files.ca)]


def test_port_without_tls_has_no_certificate():
    closed = f"https://127.0.0.1:{free_ports(1)[0]}"

    assert asyncio.run(presented_by(None)) == ()
    assert asyncio.run(presented(closed, ClientFiles())) == ()


def test_serial_number_zero_causes_no_warning(tmp_path):
    cert, key = tmp_path / "ca.crt", tmp_path / "ca.key"
    new = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-set_serial", "0"]
    new += ["-subj", "/CN=ca"]
    subprocess.run([*new, "-out", cert, "-keyout", key], check=True, capture_output=True)

    with warnings.catch_warnings(action="error"):
        found = of_client(ClientFiles(cacert=str(cert), cert=str(cert), key=str(key)))
        found = [*found, *of_server((ssl.PEM_cert_to_DER_cert(cert.read_text()),), str(cert))]

    assert [each.subject for each in found] == ["CN=ca"] * 2
