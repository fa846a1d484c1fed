"""Writes kubeconfigs: where the API server is, and a token for it.

`kubectl config` stores namespaces, contexts and other clusters in the user's file. So only the
address of our own cluster is ever changed there. The kubeconfigs of programs that conclave starts
are replaced at each start, so they always lead to its own control plane.
"""

from __future__ import annotations

from base64 import b64encode
from pathlib import Path
from typing import Any, Final

from conclave.atomic_file import replacing
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import again, joined, then
from conclave.cluster.settings.kubeconfig import clusters_in, format_kubeconfig, parse_kubeconfig
from conclave.tools.kube.control_plane.files import ADMIN

HOST: Final = "127.0.0.1"


def context_name(cluster: str) -> str:
    """The name of a cluster in kubeconfigs."""
    return f"conclave-{cluster}"


def server_url(port: int) -> str:
    """The address of the API server."""
    return f"https://{HOST}:{port}"


def new_document(context: str, port: int, authority: bytes, token: str) -> dict[str, Any]:
    """A kubeconfig with one cluster, one user and one context, all named after `context`."""
    cluster = {
        "server": server_url(port),
        "certificate-authority-data": b64encode(authority).decode(),
    }
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": context, "cluster": cluster}],
        "users": [{"name": f"{context}-{ADMIN}", "user": {"token": token}}],
        "contexts": [
            {"name": context, "context": {"cluster": context, "user": f"{context}-{ADMIN}"}}
        ],
        "current-context": context,
    }


def read(path: Path, context: str) -> tuple[dict[str, Any], dict[str, Any]] | None:
    """The document of a file, and the entry of our cluster in it; None = there is no file.

    Raises:
        Conflict: the file is not a kubeconfig with our cluster.
    """
    try:
        document = parse_kubeconfig(path.read_bytes())
        clusters = clusters_in(document)
        clusters[context]["server"]
    except FileNotFoundError:
        return None
    except (KeyError, TypeError, ValueError, OSError) as error:
        raise Conflict(
            f"{path} is not a kubeconfig for cluster {context!r}; refusing to overwrite it",
            hint=then(joined(["mv", str(path), f"{path}.old"]), again()),
        ) from error
    return document, clusters[context]


def write_kubeconfig(path: Path, context: str, port: int, authority: bytes, token: str) -> None:
    """Write the user's file, or the new port into one that exists.

    Raises:
        Conflict: the file is not a kubeconfig with our cluster. It is not overwritten.
        OSError: it cannot be written.
    """
    found = read(path, context)
    if found is None:
        document = new_document(context, port, authority, token)
    else:
        document, cluster = found
        if cluster["server"] == server_url(port):
            return
        cluster["server"] = server_url(port)
    replace_document(path, document)


def replace_document(path: Path, document: dict[str, Any]) -> None:
    """Write a kubeconfig in one step, so that no program reads half of it."""
    with replacing(path) as file:
        file.write(format_kubeconfig(document))
