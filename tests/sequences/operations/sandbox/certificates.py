"""Issues certificates in `pki/`: `certificates.py DAYS NAME...`. The first call creates the CA.

Each is valid for the year that ends in DAYS days, and keeps its key when it is issued again.
"""

import sys
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256

PKI = Path("pki")
PEM = serialization.Encoding.PEM


def key_of(name: str) -> ec.EllipticCurvePrivateKey:
    path = PKI / f"{name}.key"
    if not path.exists():
        form = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        path.write_bytes(ec.generate_private_key(ec.SECP256R1()).private_bytes(PEM, *form))
    return serialization.load_pem_private_key(path.read_bytes(), None)


def issue(name: str, days: int, *addresses: str) -> None:
    hosts = [x509.IPAddress(ip_address(each)) for each in ("127.0.0.1", *addresses)]
    until = datetime.now(UTC) + timedelta(days=days)
    issuer, subject = (x509.Name.from_rfc4514_string(f"CN={each}") for each in ("ca", name))
    public, serial = key_of(name).public_key(), x509.random_serial_number()
    certificate = (
        x509.CertificateBuilder(issuer, subject, public, serial, until - timedelta(days=365), until)
        .add_extension(x509.BasicConstraints(ca=name == "ca", path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName(hosts), critical=False)
        .sign(key_of("ca"), SHA256())
    )
    # etcd reads the file at each handshake, so it must never be incomplete.
    (PKI / "new").write_bytes(certificate.public_bytes(PEM))
    (PKI / "new").replace(PKI / f"{name}.crt")


if __name__ == "__main__":
    if not PKI.exists():
        PKI.mkdir()
        issue("ca", 360)
    for each in sys.argv[2:]:
        issue(each, int(sys.argv[1]))
