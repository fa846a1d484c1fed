"""Parses a kubeconfig, the file that tells Kubernetes' clients where their API server is.

The document keeps all its fields, so a caller can change an address and write the file back.
`tools.kube.client.kubeconfig` takes the credentials from it. The parser is in this layer because
the supervisor also needs it, to point a service at the proxy.
"""

from __future__ import annotations

from typing import Any

import yaml


class InvalidYaml(ValueError):
    """A kubeconfig has a syntax error. The message is one line."""


def parse_kubeconfig(content: bytes) -> Any:
    """Return the document of a kubeconfig, without checking its fields.

    Raises:
        ValueError: `InvalidYaml`, or a value such as a date is invalid.
    """
    try:
        return yaml.safe_load(content)
    except yaml.YAMLError as error:
        raise InvalidYaml(" ".join(str(error).split())) from error


def clusters_in(document: Any) -> dict[str, Any]:
    """Return a kubeconfig's clusters by name. A change to a cluster changes the document.

    Raises:
        LookupError, TypeError: the document has no list of named clusters.
    """
    return {entry["name"]: entry["cluster"] for entry in document["clusters"]}


def format_kubeconfig(document: dict[str, Any]) -> bytes:
    """Return the content of a kubeconfig file, with the fields in the document's order."""
    return yaml.safe_dump(document, sort_keys=False).encode()
