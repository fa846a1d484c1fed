"""Publishes and looks up the address and credentials of the API server that conclave has started.

When the API server starts, `publish` writes its port and the kubeconfigs for users and programs.
Fake nodes and probes get the port, the CA certificate and the token from `own_server`.

conclave's own clients read no kubeconfig: `kubectl config use-context` can point one at any other
cluster.
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from pathlib import Path

from conclave.tools.kube.client.kubeconfig import Server, load_kubeconfig
from conclave.tools.kube.control_plane.files import ADMIN, PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import (
    HOST,
    context_name,
    new_document,
    replace_document,
    write_kubeconfig,
)
from conclave.tools.kube.errors import BadKubeconfig, NoControlPlane


def publish(files: PlaneFiles, cluster: str, port: int) -> None:
    """Store the address of the API server for all its clients.

    Raises:
        Conflict: the user's kubeconfig is unreadable, or has no entry for this cluster.
        OSError: a file cannot be written.
    """
    authority, token = (files.folder / "ca.crt").read_bytes(), files.token(ADMIN)
    files.write_port(port)
    write_program_config(files, files.programs_kubeconfig, cluster, ADMIN)
    write_kubeconfig(files.kubeconfig, context_name(cluster), port, authority, token)


def write_program_config(files: PlaneFiles, path: Path, cluster: str, user: str) -> None:
    """Write or replace the kubeconfig of a program that conclave starts."""
    authority = (files.folder / "ca.crt").read_bytes()
    name, port = context_name(cluster), files.read_port()
    replace_document(path, new_document(name, port, authority, files.token(user)))


def own_server(files: PlaneFiles, cluster: str) -> Server:
    """The API server that conclave started, for conclave's own requests.

    Raises:
        NoControlPlane: none has started.
    """
    port = files.read_port()
    if not port:
        raise NoControlPlane(cluster)
    return Server(
        host=HOST,
        port=port,
        tls=ssl.create_default_context(cafile=files.path("ca.crt")),
        token=files.token(ADMIN),
    )


def kubeconfig_here(files: PlaneFiles, cluster: str) -> Path:
    """The kubeconfig for the user's shell: the user's own if its current context is this API
    server, else the one that conclave writes for programs.

    Raises:
        NoControlPlane: none has started.
    """
    own = own_server(files, cluster)
    with suppress(BadKubeconfig):
        found = load_kubeconfig(files.kubeconfig)
        if (found.host, found.port) == (own.host, own.port):
            return files.kubeconfig
    return files.programs_kubeconfig
