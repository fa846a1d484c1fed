"""Does cert-manager's work for manifests: issues each Certificate, and injects its CA.

One CA signs them all, whichever issuer they name.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Sequence
from typing import Final

from conclave.cluster.settings.certificate import Authority, certificate_pem, key_pem, pair_files
from conclave.tools.kube.client import Document
from conclave.tools.kube.informer import key_of
from conclave.tools.kube.manifests.documents import annotations_of, of_kind, title_of
from conclave.tools.kube.manifests.webhooks import client_configs

GROUP: Final = "cert-manager.io"
FROM_CERTIFICATE: Final = f"{GROUP}/inject-ca-from"
FROM_SECRET: Final = f"{GROUP}/inject-ca-from-secret"


def issue_certificates(objects: Sequence[Document], notes: list[str]) -> list[Document]:
    """Return a Secret for each Certificate. Sets `caBundle` in the objects that ask for it."""
    authority = Authority("conclave manifests")
    issued = {key_of(it): _secret(it, authority) for it in of_kind(objects, f"Certificate.{GROUP}")}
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


def _secret(certificate: Document, authority: Authority) -> Document:
    spec = certificate["spec"]
    hosts = [*(spec.get("dnsNames") or ()), *(spec.get("ipAddresses") or ())]
    if spec.get("isCA") and not hosts:
        pair = authority.certificate, key_pem(authority.key)
    else:
        pair = authority.server(spec.get("commonName") or spec["secretName"], hosts)
    files = pair_files("tls", *pair) | {"ca.crt": certificate_pem(authority.certificate)}
    place = {"name": spec["secretName"], "namespace": certificate["metadata"]["namespace"]}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": (spec.get("secretTemplate") or {}) | place,
        "type": "kubernetes.io/tls",
        "data": {name: b64encode(content).decode() for name, content in files.items()},
    }
