"""A Certificate in the manifests becomes the Secret that cert-manager would issue."""

import json
import ssl
from base64 import b64decode
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_private_key

from conclave.tools.explore.objects.certificates import renewed_keys
from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.manifests.certificate_spec import EXTENDED_USAGES, KEY_USAGES
from conclave.tools.kube.manifests.certificates import issue_certificates

HOST = "shop.default.svc"
FORMATS = [{"type": "DER"}, {"type": "CombinedPEM"}]
CA = {"isCA": True, "commonName": "shop-ca", "dnsNames": None}


def issue(*specs):
    """Return the Secrets, and the notes. The keys are ECDSA by default, which is fast."""
    objects, notes = [], []
    for index, spec in enumerate(specs):
        usual = {
            "secretName": f"tls-{index}",
            "dnsNames": [HOST],
            "issuerRef": {"name": "own"},
            "privateKey": {"algorithm": "ECDSA"},
        }
        metadata = {"name": f"c{index}", "namespace": "default"}
        kind = {"apiVersion": "cert-manager.io/v1", "kind": "Certificate"}
        objects.append(kind | {"metadata": metadata, "spec": usual | spec})
    return issue_certificates(objects, notes), notes


def secret_of(spec):
    (secret,), _ = issue(spec)
    return secret


def file_of(secret, name):
    return b64decode(secret["data"][name])


def certificate_of(secret):
    return x509.load_pem_x509_certificate(file_of(secret, "tls.crt"))


def extension_of(secret, kind):
    found = (each.value for each in certificate_of(secret).extensions)
    return next((each for each in found if isinstance(each, kind)), None)


@pytest.fixture
def shake_hands(tmp_path):
    """Run a mutual TLS handshake in memory. Both sides verify strictly."""

    def context_of(secret, protocol):
        context = ssl.SSLContext(protocol)
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.load_verify_locations(cadata=file_of(secret, "ca.crt").decode())
        (tmp_path / "pair").write_bytes(file_of(secret, "tls.key") + file_of(secret, "tls.crt"))
        context.load_cert_chain(tmp_path / "pair")
        return context

    def run(server_secret, client_secret):
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        server = context_of(server_secret, ssl.PROTOCOL_TLS_SERVER).wrap_bio(up, down, True)
        client = context_of(client_secret, ssl.PROTOCOL_TLS_CLIENT).wrap_bio(down, up, False, HOST)
        for side in (client, server, client, server):
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
        client.write(b"hello")
        return server.read()

    return run


@pytest.mark.parametrize(
    "spec",
    [
        {},
        {"usages": ["server auth", "client auth"]},
        {"usages": ["digital signature", "key encipherment", "server auth", "client auth"]},
        {"privateKey": None},
        {"privateKey": {"algorithm": "Ed25519"}},
        {"isCA": True},
    ],
    ids=str,
)
def test_one_certificate_serves_both_sides_of_mutual_tls(shake_hands, spec):
    secret = secret_of(spec)

    assert shake_hands(secret, secret) == b"hello"


@pytest.mark.parametrize("algorithm", ["RSA", "ECDSA", "Ed25519"])
def test_ca_of_the_manifests_signs_server_and_client(shake_hands, algorithm):
    (server, client, ca), notes = issue(
        {"usages": ["server auth"], "commonName": CA["commonName"]},
        {"usages": ["client auth"], "commonName": "admin", "dnsNames": []},
        CA | {"privateKey": {"algorithm": algorithm}},
    )

    assert shake_hands(server, client) == b"hello"
    assert file_of(ca, "tls.crt") == file_of(ca, "ca.crt") == file_of(server, "ca.crt")
    assert certificate_of(ca).subject.rfc4514_string() == "CN=shop-ca"
    assert notes == []


@pytest.mark.parametrize("usage", ["server auth", "client auth"])
def test_certificate_for_one_side_is_refused_on_the_other(shake_hands, usage):
    secret = secret_of({"usages": [usage]})

    with pytest.raises(ssl.SSLCertVerificationError, match="purpose"):
        shake_hands(secret, secret)


def test_default_usages_have_no_extended_usage():
    secret = secret_of({})

    usage = extension_of(secret, x509.KeyUsage)
    assert usage == x509.KeyUsage(True, False, True, *6 * [False])
    assert extension_of(secret, x509.ExtendedKeyUsage) is None


def test_all_usages_can_be_combined():
    secret = secret_of({"usages": [*KEY_USAGES, *EXTENDED_USAGES]})

    assert extension_of(secret, x509.KeyUsage) == x509.KeyUsage(*9 * [True])
    assert len(extension_of(secret, x509.ExtendedKeyUsage)) == len(set(EXTENDED_USAGES.values()))


def test_ca_with_host_names_may_sign():
    secret = secret_of({"isCA": True})

    assert extension_of(secret, x509.BasicConstraints).ca
    assert extension_of(secret, x509.KeyUsage).key_cert_sign


def test_second_ca_is_the_first_with_a_note():
    (first, second), notes = issue(CA, CA | {"commonName": "other"})

    assert first["data"] == second["data"]
    assert notes == ["Certificate c1: it gets the certificate and the key of Certificate c0"]


def test_subject_and_alternative_names_are_those_of_the_spec():
    secret = secret_of(
        {
            "commonName": "admin",
            "subject": {"organizations": ["a", "b"], "countries": ["NL"], "serialNumber": "7"},
            "emailAddresses": ["admin@example.com"],
            "ipAddresses": ["::1"],
            "uris": ["spiffe://example.com/shop"],
        }
    )

    names = [str(each.value) for each in extension_of(secret, x509.SubjectAlternativeName)]
    assert names == [HOST, "admin@example.com", "::1", "spiffe://example.com/shop"]
    assert certificate_of(secret).subject.rfc4514_string() == "2.5.4.5=7,CN=admin,O=a+O=b,C=NL"


@pytest.mark.parametrize(
    ("key", "header", "bits"),
    [
        (None, "RSA PRIVATE KEY", 2048),
        ({"size": 3072, "encoding": "PKCS8"}, "PRIVATE KEY", 3072),
        ({"algorithm": "ECDSA", "rotationPolicy": "Always"}, "EC PRIVATE KEY", 256),
        ({"algorithm": "ECDSA", "size": 384}, "EC PRIVATE KEY", 384),
        ({"algorithm": "Ed25519", "size": 1}, "PRIVATE KEY", None),
    ],
)
def test_key_has_its_algorithm_size_and_encoding(key, header, bits):
    pem = file_of(secret_of({"privateKey": key}), "tls.key")

    assert pem.startswith(f"-----BEGIN {header}-----".encode())
    assert getattr(load_pem_private_key(pem, None), "key_size", None) == bits


@pytest.mark.parametrize(("duration", "days"), [(None, 90), ("8760h0m0s", 365), ("1h", 90)])
def test_certificate_lasts_for_its_duration_or_90_days(duration, days):
    left = certificate_of(secret_of({"duration": duration})).not_valid_after_utc - datetime.now(UTC)

    assert round(left / timedelta(days=1)) == days


def test_additional_formats_have_the_same_key():
    secret = secret_of({"additionalOutputFormats": FORMATS})

    key = load_der_private_key(file_of(secret, "key.der"), None)
    assert key.public_key() == certificate_of(secret).public_key()
    parts = file_of(secret, "tls.key"), file_of(secret, "tls.crt")
    assert file_of(secret, "tls-combined.pem") == b"\n".join(parts)


def test_secret_has_the_template_and_names_its_certificate():
    template = {"labels": {"app": "shop"}, "annotations": {"a": "b"}}

    metadata = secret_of({"secretTemplate": template})["metadata"]

    assert metadata["labels"] == {"app": "shop"}
    assert metadata["annotations"]["a"] == "b"
    assert metadata["annotations"]["cert-manager.io/certificate-name"] == "c0"


@pytest.mark.parametrize("algorithm", ["RSA", "ECDSA", "Ed25519"])
def test_search_recognises_each_file_as_renewed(algorithm):
    spec = {"privateKey": {"algorithm": algorithm}, "additionalOutputFormats": FORMATS}
    before, after = secret_of(spec), secret_of(spec)

    renewed = renewed_keys(*(SimpleNamespace(text=json.dumps(it)) for it in (before, after)))

    assert set(renewed) == set(after["data"])


@pytest.mark.parametrize(
    ("spec", "note"),
    [
        ({"keystores": {"jks": {"create": True}}}, "the field keystores is ignored"),
        ({"literalSubject": "CN=a"}, "the field literalSubject is ignored"),
        ({"duration": "24h"}, "it is valid for 90 days, not 24h"),
        ({"commonName": "ä" * 40}, "commonName is cut to 64 bytes"),
        ({"subject": {"countries": ["Peru"]}}, "the country 'Peru' is left out"),
        (CA | {"usages": ["server auth"]}, "the usage 'server auth' is left out"),
    ],
)
def test_difference_from_cert_manager_gets_a_note(spec, note):
    _, (found,) = issue(spec | {"renewBefore": "1h"})

    assert found.startswith(f"Certificate c0: {note}")


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"usages": ["serverAuth"]}, "unknown usage 'serverAuth'.*server auth"),
        ({"usages": "server auth"}, "spec.usages"),
        ({"privateKey": {"algorithm": "DSA"}}, "unknown privateKey.algorithm 'DSA'.*RSA"),
        ({"privateKey": {"encoding": "PEM"}}, "unknown privateKey.encoding 'PEM'.*PKCS8"),
        ({"privateKey": {"size": 256}}, "2048 to 8192"),
        ({"privateKey": {"algorithm": "ECDSA", "size": 2048}}, "256, 384 or 521"),
        ({"additionalOutputFormats": [{"type": "JKS"}]}, "unknown output format 'JKS'"),
        ({"duration": "90d"}, "invalid duration '90d'"),
        ({"duration": "99999999999h"}, "duration .* is too long"),
        ({"ipAddresses": ["shop"]}, "'shop'.* address"),
        ({"dnsNames": ["bücher.example"]}, "'bücher.example' must be ASCII"),
        ({"subject": {"serialNumber": "ä"}}, "subject.serialNumber 'ä' has a character"),
    ],
)
def test_invalid_spec_is_explained(spec, message):
    with pytest.raises(BadManifest, match=f"cannot issue Certificate c0: .*{message}"):
        issue(spec)
