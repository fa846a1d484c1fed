"""Does cert-manager's work for manifests: issues each Certificate, and injects its CA.

One CA signs them all, whichever issuer they name. It is the first Certificate with `isCA` and
without host names, or else a CA of conclave's own.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.informer import key_of
from conclave.tools.kube.manifests.certificate_spec import CertificateSpec, KeySpec, read_spec
from conclave.tools.kube.manifests.documents import annotations_of, of_kind, title_of
from conclave.tools.kube.manifests.webhooks import client_configs

GROUP: Final = "cert-manager.io"
FROM_CERTIFICATE: Final = f"{GROUP}/inject-ca-from"
FROM_SECRET: Final = f"{GROUP}/inject-ca-from-secret"
OWN_CA: Final = CertificateSpec(
    secret_name="",
    common_name="conclave manifests",
    is_ca=True,
    usages=("crl sign",),
    duration="87600h",
    private_key=KeySpec("ECDSA"),
)


def issue_certificates(objects: Sequence[Document], notes: list[str]) -> list[Document]:
    """Return a Secret for each Certificate. Sets `caBundle` in the objects that ask for it.

    Raises:
        BadManifest: a Certificate is invalid.
    """
    certificates = of_kind(objects, f"Certificate.{GROUP}")
    issued = _issue(certificates, notes) if certificates else {}
    named = (it for it in of_kind(objects, "Secret") if "name" in it["metadata"])
    secrets = {key_of(each): each for each in (*named, *issued.values())}
    for document in objects:
        for annotation, known in ((FROM_CERTIFICATE, issued), (FROM_SECRET, secrets)):
            if (source := annotations_of(document).get(annotation)) is None:
                continue
            if bundle := (known.get(source, {}).get("data") or {}).get("ca.crt"):
                for config in client_configs(document):
                    config["caBundle"] = bundle
            elif client_configs(document):
                notes.append(f"{title_of(document)} gets no CA: the manifests lack {source}")
    return list(issued.values())


def _issue(certificates: Sequence[Document], notes: list[str]) -> dict[str, Document]:
    """Return the Secrets, by the keys of their Certificates."""
    from conclave.tools.kube.manifests.signing import secret_files, sign  # loads `cryptography`

    specs = [(each, _spec_of(each, notes)) for each in certificates]
    roots = [(each, spec) for each, spec in specs if spec.is_root]
    if roots:
        first, first_spec = roots[0]
        with _explained(first):
            authority = sign(first_spec, None)
        for other, _ in roots[1:]:
            notes.append(
                f"{title_of(other)}: it gets the certificate and the key of {title_of(first)}"
            )
    else:
        authority = sign(OWN_CA, None)
    secrets = {}
    for certificate, spec in specs:
        with _explained(certificate):
            pair = authority if spec.is_root else sign(spec, authority)
        files = secret_files(spec, pair, authority)
        secrets[key_of(certificate)] = _secret(certificate, spec, files)
    return secrets


def _spec_of(certificate: Document, notes: list[str]) -> CertificateSpec:
    differences: list[str] = []
    with _explained(certificate):
        spec = read_spec(certificate["spec"], differences)
    notes += (f"{title_of(certificate)}: {each}" for each in differences)
    return spec


@contextmanager
def _explained(certificate: Document) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise BadManifest(
            f"cannot issue {title_of(certificate)}: {error}", hint="correct its spec"
        ) from error


def _secret(certificate: Document, spec: CertificateSpec, files: dict[str, bytes]) -> Document:
    annotations = {
        f"{GROUP}/certificate-name": certificate["metadata"]["name"],
        f"{GROUP}/issuer-name": spec.issuer_ref.name,
        f"{GROUP}/issuer-kind": spec.issuer_ref.kind,
        f"{GROUP}/issuer-group": spec.issuer_ref.group,
        f"{GROUP}/common-name": spec.common_name or "",
        f"{GROUP}/alt-names": ",".join(spec.dns_names),
        f"{GROUP}/ip-sans": ",".join(spec.ip_addresses),
        f"{GROUP}/uri-sans": ",".join(spec.uris),
    }
    metadata = spec.secret_template | {
        "name": spec.secret_name,
        "namespace": certificate["metadata"]["namespace"],
        "annotations": (spec.secret_template.get("annotations") or {}) | annotations,
    }
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": "kubernetes.io/tls",
        "data": {name: b64encode(content).decode() for name, content in files.items()},
    }
