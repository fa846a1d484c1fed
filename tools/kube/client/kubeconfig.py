"""Reads a kubeconfig: where the API server is, and the credentials of the current context.

Supported are client certificates and tokens, in files or in the kubeconfig itself. Relative paths
start at the kubeconfig's directory, as for kubectl.
"""

from __future__ import annotations

import ssl
from base64 import b64decode
from collections.abc import Iterable
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import TypeVar
from urllib.parse import urlsplit

import msgspec

from conclave.cluster.settings.kubeconfig import InvalidYaml, parse_kubeconfig
from conclave.tools.kube.errors import BadKubeconfig


class ClusterEntry(msgspec.Struct, frozen=True, rename="kebab"):
    """The address and the CA of an API server."""

    server: str
    certificate_authority: str = ""
    certificate_authority_data: str = ""
    tls_server_name: str = ""
    insecure_skip_tls_verify: bool = False


class UserEntry(msgspec.Struct, frozen=True, rename="kebab"):
    """The credentials of a user."""

    token: str = ""
    token_file: str = msgspec.field(default="", name="tokenFile")
    client_certificate: str = ""
    client_certificate_data: str = ""
    client_key: str = ""
    client_key_data: str = ""


class ContextEntry(msgspec.Struct, frozen=True):
    """The names of a cluster and of a user."""

    cluster: str
    user: str = ""


class NamedCluster(msgspec.Struct, frozen=True):
    """An element of `clusters`."""

    name: str
    cluster: ClusterEntry


class NamedUser(msgspec.Struct, frozen=True):
    """An element of `users`."""

    name: str
    user: UserEntry = UserEntry()


class NamedContext(msgspec.Struct, frozen=True):
    """An element of `contexts`."""

    name: str
    context: ContextEntry


class Kubeconfig(msgspec.Struct, frozen=True, rename="kebab"):
    """The parts of a kubeconfig that lead to an API server."""

    current_context: str
    clusters: tuple[NamedCluster, ...]
    contexts: tuple[NamedContext, ...]
    users: tuple[NamedUser, ...] = ()


class Server(msgspec.Struct, frozen=True, kw_only=True):
    """An API server, and the credentials for it."""

    host: str
    port: int
    tls: ssl.SSLContext | None
    """None = plain HTTP, as `kubectl proxy` serves it."""
    tls_name: str = ""
    """The name that the certificate must have. Default: the host."""
    token: str = ""


Named = TypeVar("Named", NamedCluster, NamedContext, NamedUser)


def load_kubeconfig(path: Path) -> Server:
    """Return the API server of the current context.

    Raises:
        BadKubeconfig: with the file and the reason.
    """
    try:
        config = msgspec.convert(parse_kubeconfig(path.read_bytes()), Kubeconfig)
        context = _find(config.contexts, config.current_context, "context").context
        cluster = _find(config.clusters, context.cluster, "cluster").cluster
        user = _find(config.users, context.user, "user").user if context.user else UserEntry()
        return _server(cluster, user, path.parent)
    except OSError as error:  # ssl.SSLError too
        place = f" {error.filename}" if error.filename and error.filename != str(path) else ""
        text = f"cannot read {path}:{place} {error.strerror or error}"
    except InvalidYaml as error:
        text = f"{path} is not valid YAML: {error}"
    except (msgspec.ValidationError, ValueError) as error:
        text = f"{path} is not a valid kubeconfig: {error}"
    raise BadKubeconfig(text)


def _find(entries: Iterable[Named], name: str, kind: str) -> Named:
    for entry in entries:
        if entry.name == name:
            return entry
    raise ValueError(f"{kind} {name!r} not found")


def _server(cluster: ClusterEntry, user: UserEntry, folder: Path) -> Server:
    url = urlsplit(cluster.server)
    if url.scheme not in {"http", "https"} or not url.hostname or url.path.strip("/"):
        raise ValueError(f"server must be https://HOST:PORT, not {cluster.server!r}")
    token = user.token
    if user.token_file and not token:
        token = (folder / user.token_file).read_text().strip()
    return Server(
        host=url.hostname,
        port=url.port or (443 if url.scheme == "https" else 80),
        tls=_tls(cluster, user, folder) if url.scheme == "https" else None,
        tls_name=cluster.tls_server_name,
        token=token,
    )


def _tls(cluster: ClusterEntry, user: UserEntry, folder: Path) -> ssl.SSLContext:
    # As for kubectl, a given CA replaces those of the system, which also take long to read.
    if cluster.insecure_skip_tls_verify:
        tls = ssl.create_default_context()
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    elif cluster.certificate_authority_data:
        authority = b64decode(cluster.certificate_authority_data).decode()
        tls = ssl.create_default_context(cadata=authority)
    elif cluster.certificate_authority:
        tls = ssl.create_default_context(cafile=folder / cluster.certificate_authority)
    else:
        tls = ssl.create_default_context()
    if user.client_certificate_data and user.client_key_data:
        # The module ssl reads certificates only from files.
        with NamedTemporaryFile() as file:
            file.write(b64decode(user.client_certificate_data) + b"\n")
            file.write(b64decode(user.client_key_data))
            file.flush()
            tls.load_cert_chain(file.name)
    elif user.client_certificate:
        key = folder / user.client_key if user.client_key else None
        tls.load_cert_chain(folder / user.client_certificate, key)
    return tls
