"""Recognises a renewed certificate in a Secret, so that it does not count as a new password."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from typing import Final

from conclave.tools.explore.objects.snapshot import TIME
from conclave.tools.explore.objects.stored import Stored

PEM: Final = re.compile(r"-----BEGIN [A-Z ]+-----[^-]*|LS0tLS1CRUdJTi[\w+/=]+")
"""A kubeconfig has its PEM blocks in base64."""
PEM_CERTIFICATE: Final = ("-----BEGIN CERTIFICATE-", "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0")
BINARY_CERTIFICATE: Final = re.compile(r"(?s)\x30\x82..(?:\x30|\x02\x01\x03)|\xfe\xed\xfe\xed")
"""The beginning of X.509 in DER (RFC 5280), of PKCS #12 (RFC 7292), or of a Java key store."""
BINARY_KEY: Final = re.compile(r"(?s)\x30.{1,3}\x02\x01[\x00\x01]")
"""A private key in DER is a sequence that begins with its version."""
SUFFIXES: Final = (".crt", ".p12", ".pfx", ".jks")


def renewed_keys(before: Stored, after: Stored) -> list[str]:
    """Return the keys of `data` with a new certificate, and those that only follow it: its
    private and public keys, and timestamps."""
    old, new = _data(before), _data(after)
    changed = [key for key in old.keys() & new.keys() if old[key] != new[key]]
    renewed = [it for it in changed if _certificates(it, old[it]) != _certificates(it, new[it])]
    if not renewed:
        return []
    private_keys = {f"{each.removesuffix('.crt')}.key" for each in renewed}
    explained = {it for it in changed if _unexplained(it, old[it]) == _unexplained(it, new[it])}
    return [key for key in changed if key in private_keys or key in explained]


def _data(secret: Stored) -> dict[str, str]:
    """Each character stands for one byte."""
    data = json.loads(secret.text).get("data") or {}
    return {key: b64decode(value or "").decode("latin-1") for key, value in data.items()}


def _certificates(key: str, value: str) -> list[str]:
    if _is_certificate(key, value):
        return [value]
    return [each for each in PEM.findall(value) if each.startswith(PEM_CERTIFICATE)]


def _unexplained(key: str, value: str) -> str:
    """Return the part of a value that a renewal does not explain."""
    if _is_certificate(key, value) or BINARY_KEY.match(value):
        return ""
    return TIME.sub("", PEM.sub("", value))


def _is_certificate(key: str, value: str) -> bool:
    return key.endswith(SUFFIXES) or bool(BINARY_CERTIFICATE.match(value))
