"""The flags about peer TLS."""

from __future__ import annotations

import pytest

from conclave.node.flags.config_file import words_of
from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import read
from conclave.node.flags.flag_table import FLAGS
from conclave.tools.etcd.peer_settings import peer_warnings
from conclave.tools.etcd.settings import build_settings
from conclave.transport.tls.files import ServerFiles
from conclave.transport.tls.peer_files import PeerFiles

HTTPS = "--listen-peer-urls=https://127.0.0.1:2380"
PAIR = ("--peer-cert-file=c", "--peer-key-file=k")


def files_of(*arguments: str) -> PeerFiles:
    return build_settings(read(arguments, {}, FLAGS)).peer_tls


def test_configuration_file_sets_the_peer_files() -> None:
    text = """
    listen-peer-urls: https://127.0.0.1:2380
    tls-max-version: TLS1.2
    cipher-suites: [TLS_RSA_WITH_AES_128_GCM_SHA256]
    peer-transport-security:
      cert-file: c
      key-file: k
      client-cert-file: cc
      client-key-file: ck
      client-cert-auth: true
      trusted-ca-file: ca
      allowed-cn: [a, b]
      skip-client-san-verification: true
    """

    assert files_of(*words_of(text)) == PeerFiles(
        server=ServerFiles(
            cert_file="c",
            key_file="k",
            trusted_ca_file="ca",
            client_cert_auth=True,
            allowed_common_names=("a", "b"),
            version_max="TLS1.2",
            ciphers=("TLS_RSA_WITH_AES_128_GCM_SHA256",),
        ),
        client_cert_file="cc",
        client_key_file="ck",
        skip_client_san_verification=True,
    )


def test_certificate_is_generated_only_if_none_is_given() -> None:
    generated = files_of(HTTPS, "--peer-auto-tls", "--data-dir=/d")

    assert generated.self_signed
    assert generated.server.cert_file == "/d/fixtures/peer/server.crt"
    assert not files_of(HTTPS, "--peer-auto-tls", *PAIR).self_signed


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["--peer-client-cert-file=c"], "both be present or both absent"),
        (["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"], "mutually exclusive"),
        (["--peer-cert-allowed-cn=a"], "requires --peer-trusted-ca-file"),
        (["--peer-crl-file=r"], "requires --peer-trusted-ca-file"),
    ],
)
def test_contradictory_flags_are_refused(arguments: list[str], text: str) -> None:
    with pytest.raises(Refused, match=text):
        files_of(HTTPS, *PAIR, *arguments)


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (PAIR, "ignoring key and cert files"),
        (["--peer-client-cert-auth"], "ignoring client cert auth"),
        ([HTTPS, *PAIR, "--peer-auto-tls"], "ignoring peer auto TLS"),
    ],
)
def test_flag_without_effect_causes_a_warning(arguments: list[str], text: str) -> None:
    [(message, _)] = peer_warnings(read(arguments, {}, FLAGS))

    assert text in message
