"""Generates the key and the X.509 certificate for the spec of a Certificate."""

from __future__ import annotations

from datetime import UTC, datetime
from ipaddress import ip_address
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from conclave.cluster.settings.certificate import EARLIER, NAME_LENGTH_MAX, certificate_pem
from conclave.tools.kube.manifests.certificate_spec import (
    EXTENDED_USAGES,
    KEY_USAGES,
    CertificateSpec,
    KeySpec,
)

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
CURVES: Final = {256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1()}


class Pair(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: PrivateKey


def sign(spec: CertificateSpec, authority: Pair | None) -> Pair:
    """Return a new key with its certificate. Without an authority, it is self-signed.

    Raises:
        ValueError: X.509 cannot hold one of its names.
    """
    key, now = _new_key(spec.private_key), datetime.now(UTC)
    names = _alternative_names(spec)
    subject = _subject(spec)
    if not subject and (spec.is_ca or not names):  # RFC 5280 requires a subject for these
        name = spec.secret_name[:NAME_LENGTH_MAX]
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    signer = key if authority is None else authority.key
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if authority is None else authority.certificate.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - EARLIER)
        .not_valid_after(now + spec.lifetime)
        .add_extension(x509.BasicConstraints(spec.is_ca, None), True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False
        )
    )
    if (usage := _key_usage(spec)) is not None:
        builder = builder.add_extension(usage, True)
    if (extended := _extended_usage(spec)) is not None:
        builder = builder.add_extension(extended, False)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=not subject)
    digest = None if isinstance(signer, ed25519.Ed25519PrivateKey) else SHA256()
    return Pair(builder.sign(signer, digest), key)


def secret_files(spec: CertificateSpec, pair: Pair, authority: Pair) -> dict[str, bytes]:
    """Return the content of a Certificate's Secret, by file name."""
    form = PrivateFormat.TraditionalOpenSSL
    if spec.private_key.encoding == "PKCS8" or isinstance(pair.key, ed25519.Ed25519PrivateKey):
        form = PrivateFormat.PKCS8  # Ed25519 has no other encoding
    files = {
        "tls.crt": certificate_pem(pair.certificate),
        "tls.key": pair.key.private_bytes(Encoding.PEM, form, NoEncryption()),
        "ca.crt": certificate_pem(authority.certificate),
    }
    for output in spec.additional_output_formats:
        if output.type == "DER":
            files["key.der"] = pair.key.private_bytes(Encoding.DER, form, NoEncryption())
        else:
            files["tls-combined.pem"] = files["tls.key"] + b"\n" + files["tls.crt"]
    return files


def _new_key(spec: KeySpec) -> PrivateKey:
    if spec.algorithm == "RSA":
        return rsa.generate_private_key(65537, spec.size or 2048)
    if spec.algorithm == "ECDSA":
        return ec.generate_private_key(CURVES[spec.size or 256])
    return ed25519.Ed25519PrivateKey.generate()


def _subject(spec: CertificateSpec) -> x509.Name:
    """The order is Go's. Go also puts all values of one attribute into one part of the name."""
    attributes = {
        NameOID.COUNTRY_NAME: spec.subject.countries,
        NameOID.STATE_OR_PROVINCE_NAME: spec.subject.provinces,
        NameOID.LOCALITY_NAME: spec.subject.localities,
        NameOID.STREET_ADDRESS: spec.subject.street_addresses,
        NameOID.POSTAL_CODE: spec.subject.postal_codes,
        NameOID.ORGANIZATION_NAME: spec.subject.organizations,
        NameOID.ORGANIZATIONAL_UNIT_NAME: spec.subject.organizational_units,
        NameOID.COMMON_NAME: (spec.common_name,),
        NameOID.SERIAL_NUMBER: (spec.subject.serial_number,),
    }
    parts = []
    for oid, values in attributes.items():
        if part := [x509.NameAttribute(oid, each) for each in dict.fromkeys(values) if each]:
            parts.append(x509.RelativeDistinguishedName(part))
    return x509.Name(parts)


def _alternative_names(spec: CertificateSpec) -> list[x509.GeneralName]:
    return [
        *(x509.DNSName(each) for each in spec.dns_names),
        *(x509.RFC822Name(each) for each in spec.email_addresses),
        *(x509.IPAddress(ip_address(each)) for each in spec.ip_addresses),
        *(x509.UniformResourceIdentifier(each) for each in spec.uris),
    ]


def _key_usage(spec: CertificateSpec) -> x509.KeyUsage | None:
    bits = {KEY_USAGES[each] for each in spec.usages if each in KEY_USAGES}
    if spec.is_ca:
        bits.add("key_cert_sign")
    if "key_agreement" not in bits:  # these two only restrict it
        bits -= {"encipher_only", "decipher_only"}
    if not bits:
        return None
    return x509.KeyUsage(**{each: each in bits for each in KEY_USAGES.values()})


def _extended_usage(spec: CertificateSpec) -> x509.ExtendedKeyUsage | None:
    oids = dict.fromkeys(EXTENDED_USAGES[each] for each in spec.usages if each in EXTENDED_USAGES)
    return x509.ExtendedKeyUsage(map(x509.ObjectIdentifier, oids)) if oids else None
