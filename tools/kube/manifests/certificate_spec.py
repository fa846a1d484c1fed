"""Reads and validates the `spec` of a cert-manager Certificate. Pure.

Source: cert-manager's API `cert-manager.io/v1`.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import timedelta
from typing import Any, Final

import msgspec

from conclave.cluster.settings.certificate import NAME_LENGTH_MAX
from conclave.duration import go_duration
from conclave.tools.kube.client import Document

KEY_USAGES: Final = {
    "signing": "digital_signature",
    "digital signature": "digital_signature",
    "content commitment": "content_commitment",
    "key encipherment": "key_encipherment",
    "data encipherment": "data_encipherment",
    "key agreement": "key_agreement",
    "cert sign": "key_cert_sign",
    "crl sign": "crl_sign",
    "encipher only": "encipher_only",
    "decipher only": "decipher_only",
}
"""The bit that each usage sets in the extension Key Usage."""
EXTENDED_USAGES: Final = {
    "any": "2.5.29.37.0",
    "server auth": "1.3.6.1.5.5.7.3.1",
    "client auth": "1.3.6.1.5.5.7.3.2",
    "code signing": "1.3.6.1.5.5.7.3.3",
    "email protection": "1.3.6.1.5.5.7.3.4",
    "s/mime": "1.3.6.1.5.5.7.3.4",
    "ipsec end system": "1.3.6.1.5.5.7.3.5",
    "ipsec tunnel": "1.3.6.1.5.5.7.3.6",
    "ipsec user": "1.3.6.1.5.5.7.3.7",
    "timestamping": "1.3.6.1.5.5.7.3.8",
    "ocsp signing": "1.3.6.1.5.5.7.3.9",
    "microsoft sgc": "1.3.6.1.4.1.311.10.3.3",
    "netscape sgc": "2.16.840.1.113730.4.1",
}
"""The object identifier that each usage adds to the extension Extended Key Usage."""
DEFAULT_USAGES: Final = ("digital signature", "key encipherment")
"""Without an extended usage, a certificate is valid for servers and for clients."""
DEFAULT_DURATION: Final = timedelta(days=90)
DURATION_S_MAX: Final = 2**63 / 1e9
"""Go counts nanoseconds in 64 bits."""
PRINTABLE: Final = re.compile("[A-Za-z0-9 '()+,./:=?-]+")
"""The type PrintableString of ASN.1."""
WITHOUT_EFFECT: Final = frozenset(
    {"renewBefore", "renewBeforePercentage", "revisionHistoryLimit", "encodeUsagesInRequest"}
)
"""Fields that do not change the first Secret, and so need no note."""


class Subject(msgspec.Struct, rename="camel"):
    """The parts of a distinguished name, except the common name."""

    countries: tuple[str, ...] = ()
    provinces: tuple[str, ...] = ()
    localities: tuple[str, ...] = ()
    street_addresses: tuple[str, ...] = ()
    postal_codes: tuple[str, ...] = ()
    organizations: tuple[str, ...] = ()
    organizational_units: tuple[str, ...] = ()
    serial_number: str | None = None


class KeySpec(msgspec.Struct):
    """The field `privateKey`."""

    algorithm: str = "RSA"
    size: int | None = None
    encoding: str = "PKCS1"


class IssuerRef(msgspec.Struct):
    """The issuer appears only in the Secret's annotations."""

    name: str = ""
    kind: str = "Issuer"
    group: str = ""


class OutputFormat(msgspec.Struct):
    """An item of `additionalOutputFormats`."""

    type: str


class CertificateSpec(msgspec.Struct, rename="camel"):
    """The fields that conclave follows, with cert-manager's defaults."""

    secret_name: str
    secret_template: dict[str, Any] = {}
    issuer_ref: IssuerRef = msgspec.field(default_factory=IssuerRef)
    common_name: str | None = None
    subject: Subject = msgspec.field(default_factory=Subject)
    dns_names: tuple[str, ...] = ()
    email_addresses: tuple[str, ...] = ()
    ip_addresses: tuple[str, ...] = ()
    uris: tuple[str, ...] = ()
    is_ca: bool = msgspec.field(default=False, name="isCA")
    usages: tuple[str, ...] = DEFAULT_USAGES
    duration: str | None = None
    private_key: KeySpec = msgspec.field(default_factory=KeySpec)
    additional_output_formats: tuple[OutputFormat, ...] = ()

    @property
    def is_root(self) -> bool:
        """Whether this is a CA that only signs. One with host names also serves."""
        return self.is_ca and not self.dns_names and not self.ip_addresses

    @property
    def lifetime(self) -> timedelta:
        """The time until the certificate expires."""
        if self.duration is None:
            return DEFAULT_DURATION
        return timedelta(seconds=go_duration(self.duration))


def read_spec(fields: Document, notes: list[str]) -> CertificateSpec:
    """Return the spec that conclave issues. `notes` gets each difference from `fields`.

    Raises:
        ValueError: the spec is invalid.
    """
    fields = _without_unset(fields)
    try:
        spec = msgspec.convert(fields, CertificateSpec)
    except msgspec.ValidationError as error:
        raise ValueError(str(error).replace("`$", "`spec")) from error
    _validate(spec)
    _validate_key(spec.private_key)
    followed = {each.encode_name for each in msgspec.structs.fields(CertificateSpec)}
    for name in sorted(fields.keys() - followed - WITHOUT_EFFECT):
        notes.append(f"the field {name} is ignored")
    _adapt_subject(spec, notes)
    _adapt_limits(spec, notes)
    return spec


def _without_unset(fields: Document) -> Document:
    """Go does not tell an empty field from a missing one, and charts print many empty fields."""
    kept = {}
    for name, value in fields.items():
        if not value:
            continue
        is_nested = isinstance(value, dict) and name != "secretTemplate"  # a label may be empty
        kept[name] = _without_unset(value) if is_nested else value
    return kept


def _validate(spec: CertificateSpec) -> None:
    for usage in spec.usages:
        _require_known("usage", usage, [*KEY_USAGES, *EXTENDED_USAGES])
    for output in spec.additional_output_formats:
        _require_known("output format", output.type, ("DER", "CombinedPEM"))
    for name in (*spec.dns_names, *spec.email_addresses, *spec.uris):
        if not name.isascii():
            raise ValueError(f"the name {name!r} must be ASCII")
    serial = spec.subject.serial_number
    if serial is not None and not PRINTABLE.fullmatch(serial):
        raise ValueError(f"subject.serialNumber {serial!r} has a character that X.509 forbids")
    if spec.duration is not None and abs(go_duration(spec.duration)) > DURATION_S_MAX:
        raise ValueError(f"the duration {spec.duration} is too long")


def _validate_key(key: KeySpec) -> None:
    _require_known("privateKey.algorithm", key.algorithm, ("RSA", "ECDSA", "Ed25519"))
    _require_known("privateKey.encoding", key.encoding, ("PKCS1", "PKCS8"))
    if key.size is None:
        return
    if key.algorithm == "RSA" and not 2048 <= key.size <= 8192:
        raise ValueError(f"privateKey.size must be 2048 to 8192 for RSA, not {key.size}")
    if key.algorithm == "ECDSA" and key.size not in (256, 384, 521):
        raise ValueError(f"privateKey.size must be 256, 384 or 521 for ECDSA, not {key.size}")


def _require_known(what: str, value: str, known: Collection[str]) -> None:
    if value not in known:
        raise ValueError(f"unknown {what} {value!r} (known: {', '.join(known)})")


def _adapt_subject(spec: CertificateSpec, notes: list[str]) -> None:
    """The package `cryptography` enforces these limits of RFC 5280."""
    if spec.common_name is not None and len(spec.common_name.encode()) > NAME_LENGTH_MAX:
        spec.common_name = spec.common_name.encode()[:NAME_LENGTH_MAX].decode(errors="ignore")
        notes.append(f"commonName is cut to {NAME_LENGTH_MAX} bytes")
    codes = []
    for country in spec.subject.countries:
        if len(country) == 2 and PRINTABLE.fullmatch(country):
            codes.append(country)
        else:
            notes.append(f"the country {country!r} is left out: it is not a code of two letters")
    spec.subject.countries = tuple(codes)


def _adapt_limits(spec: CertificateSpec, notes: list[str]) -> None:
    """Drop limits that would break handshakes only here: nothing renews, and one CA signs all."""
    if spec.lifetime < DEFAULT_DURATION:
        days = DEFAULT_DURATION.days
        notes.append(f"it is valid for {days} days, not {spec.duration}, and is not renewed")
        spec.duration = None
    if spec.is_root:
        for usage in spec.usages:
            if usage in EXTENDED_USAGES:
                notes.append(f"the usage {usage!r} is left out: this CA signs all Certificates")
        spec.usages = tuple(each for each in spec.usages if each in KEY_USAGES)
