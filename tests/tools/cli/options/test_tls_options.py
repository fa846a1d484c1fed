"""TLS options: how `up` changes the stored settings, and which certificates conclave's clients
use."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.model.document import TlsDocument
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.tls import PLAIN, ClusterTls
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.launch_progress import Launch, ready_lines
from conclave.tools.cli.options.tls_options import client_files
from conclave.tools.settings.cluster_options.tls import FIELDS, chosen_tls
from conclave.transport.tls import ClientFiles
from tests.support.command import RunConclave, document_of
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document

OWN = ClusterTls(own=True)
STRICT = ClusterTls(own=True, client_cert_auth=True)
FILES = ClusterTls(cert_file="/c", key_file="/k", trusted_ca_file="/ca", client_cert_auth=True)
KNOWN: TlsDocument = {
    "cacert": "/d/ca.crt",
    "cert": "/d/client crt",
    "key": "/d/client.key",
    "client_cert_auth": True,
    "not_after": "2036-01-01T00:00:00+00:00",
}


def typed(**options: Any) -> dict[str, Any]:
    """The options as click passes them."""
    return {**dict.fromkeys(FIELDS), **options}


@pytest.mark.parametrize(
    ("stored", "options", "chosen"),
    [
        (PLAIN, {}, PLAIN),
        (OWN, {}, OWN),
        (FILES, {}, FILES),
        (PLAIN, {"own": True}, OWN),
        (OWN, {"client_cert_auth": True}, STRICT),
        (STRICT, {"client_cert_auth": False}, OWN),
        (STRICT, {"own": True}, STRICT),
        (STRICT, {"own": False}, PLAIN),
        (
            FILES,
            {"cert_file": "/c2", "key_file": "/k2"},
            replace(FILES, cert_file="/c2", key_file="/k2"),
        ),
        (OWN, {"own": False}, PLAIN),
        (FILES, {"own": False}, PLAIN),
        (FILES, {"own": True}, OWN),
        (OWN, {"cert_file": "/c", "key_file": "/k"}, ClusterTls(cert_file="/c", key_file="/k")),
    ],
)
def test_typed_options_change_the_stored_settings(
    stored: ClusterTls, options: dict[str, Any], chosen: ClusterTls
) -> None:
    assert chosen_tls(typed(**options), stored) == chosen


@pytest.mark.parametrize("options", [{"client_cert_auth": True}, {"own": True, "cert_file": "/c"}])
def test_options_that_contradict_each_other(options: dict[str, Any]) -> None:
    with pytest.raises(BadRequest, match="certificate"):
        chosen_tls(typed(**options), PLAIN)


@pytest.mark.parametrize(
    ("known", "options", "expected"),
    [
        (None, {}, ClientFiles()),
        (None, {"cacert": "/x"}, ClientFiles(cacert="/x")),
        (KNOWN, {}, ClientFiles(cacert="/d/ca.crt", cert="/d/client crt", key="/d/client.key")),
        (
            KNOWN,
            {"cert": "/a", "key_file": "/b"},
            ClientFiles(cacert="/d/ca.crt", cert="/a", key="/b"),
        ),
        ({**KNOWN, "cert": None, "key": None}, {}, ClientFiles(cacert="/d/ca.crt")),
    ],
)
def test_client_uses_the_typed_certificates_else_those_of_the_cluster(
    known: TlsDocument | None, options: dict[str, Any], expected: ClientFiles
) -> None:
    status = status_document()
    status["tls"] = known

    assert client_files({"cacert": None, "cert": None, "key_file": None, **options}, status) == (
        expected
    )


# What is printed.


def test_env_names_the_certificates_for_etcdctl(run: RunConclave, server: ManagementServer) -> None:
    server.status["tls"] = KNOWN

    lines = run("env").stdout.splitlines()

    assert "export ETCDCTL_CACERT=/d/ca.crt" in lines
    assert "export ETCDCTL_CERT='/d/client crt'" in lines
    assert document_of(run("env", "--json"))["variables"]["ETCDCTL_KEY"] == "/d/client.key"


def test_env_unsets_the_tls_variables_of_another_cluster(
    run: RunConclave, server: ManagementServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ETCDCTL_CACERT", "/of/another")

    assert "unset ETCDCTL_CACERT" in run("env").stdout.splitlines()
    assert "unset ETCDCTL_CERT" not in run("env").stdout


def test_ready_lines_can_be_pasted_as_they_are(tmp_path: Path) -> None:
    status = status_document()
    status["tls"] = KNOWN

    lines = ready_lines(Launch(), status)

    assert lines[2] == (
        "  export ETCDCTL_CACERT=/d/ca.crt ETCDCTL_CERT='/d/client crt' ETCDCTL_KEY=/d/client.key"
    )


def test_certificate_that_etcdctl_cannot_read_is_named(
    run: RunConclave, server: ManagementServer, home: Path
) -> None:
    plain, marked = home / "plain.crt", home / "marked.crt"
    plain.write_text("-----BEGIN CERTIFICATE-----\n")
    marked.write_text("-----BEGIN CERTIFICATE-----\n", encoding="utf-8-sig")
    server.status["tls"] = {**KNOWN, "cacert": str(marked), "cert": str(plain), "key": None}

    result = run("env")

    assert result.exit_code == Exit.DONE
    assert f"warning: {marked} has a byte-order mark" in result.stderr
    assert str(plain) not in result.stderr
