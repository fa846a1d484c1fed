"""Keeps a run of pytest away from the user's own etcd and Kubernetes.

Variables direct child processes and new clients. A client that exists already has its address, so
this process also refuses to connect to the user's servers.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import socket
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import pytest

from conclave.cluster.directories.known_clusters import TEMPORARY_NAME, is_temporary, known_clusters
from conclave.cluster.directories.own_endpoints import is_own_endpoint
from conclave.cluster.settings.kubeconfig import clusters_in, parse_kubeconfig
from conclave.cluster.settings.variables import (
    CREDENTIALS,
    NO_CLUSTER,
    OTHER_ETCD,
    OTHER_KUBERNETES,
    TLS_VARIABLES,
)
from conclave.tools.kube import NOWHERE

NO_ETCD: Final = {**NO_CLUSTER, "CONCLAVE_CLUSTER": "no-cluster"}
ENDPOINTS: Final = "ETCDCTL_ENDPOINTS"
OF_ETCD: Final = (*CREDENTIALS, *TLS_VARIABLES, *OTHER_ETCD, "CONCLAVE_ENDPOINTS")
NO_SERVER: Final = "https://127.0.0.1:0"
USUAL_KUBECONFIG: Final = "~/.kube/config"
PACKAGES: Final = ("kubernetes.", "kubernetes_asyncio.")
READ_AT_IMPORT: Final = "KUBE_CONFIG_DEFAULT_LOCATION"
"""Modules of these packages copy KUBECONFIG into this constant when they are imported."""
LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
USUAL_PORT: Final = 2379
"""Where clients without endpoints connect, and where `conclave up` listens."""
WRAPPER: Final = Path(__file__).with_name("bin") / "etcdctl"


def hide(patch: pytest.MonkeyPatch, *, kubernetes: bool) -> None:
    """Point new clients of etcd, and with `kubernetes` those of Kubernetes, at no cluster."""
    name_etcd(patch, NO_ETCD)
    if kubernetes:
        name_kubernetes(patch, NOWHERE)


def isolate(patch: pytest.MonkeyPatch, *, kubernetes: bool) -> None:
    """As `hide`, and refuse the connections of existing clients too."""
    refuse_connections(patch, [*own_etcd(), *(own_kubernetes() if kubernetes else ())])
    if not _is_for_this_run() and ENDPOINTS not in os.environ and _is_used(LOOPBACK[1], USUAL_PORT):
        wrap_etcdctl(patch)
    hide(patch, kubernetes=kubernetes)


def name_etcd(patch: pytest.MonkeyPatch, variables: Mapping[str, str]) -> None:
    """Replace the shell's etcd and its credentials by the cluster that has these variables.

    etcdctl refuses a flag whose variable is set. So its variables are only set in place of the
    shell's, and `etcdctl --endpoints` works in a shell without them.
    """
    if _is_for_this_run():
        return
    prefixes = ("CONCLAVE_", "ETCDCTL_") if ENDPOINTS in os.environ else ("CONCLAVE_",)
    _unset(patch, OF_ETCD)
    for name, value in variables.items():
        if name.startswith(prefixes):
            patch.setenv(name, value)


def wrap_etcdctl(patch: pytest.MonkeyPatch) -> None:
    """Let an `etcdctl` without endpoints use the test's cluster. The variable cannot do that, for
    the reason that `name_etcd` gives."""
    if (etcdctl := shutil.which("etcdctl")) and not os.path.samefile(etcdctl, WRAPPER):
        patch.setenv("CONCLAVE_REAL_ETCDCTL", etcdctl)
        patch.setenv("PATH", str(WRAPPER.parent), prepend=os.pathsep)


def name_kubernetes(patch: pytest.MonkeyPatch, kubeconfig: Path) -> None:
    """Point Kubernetes clients in this process, and in its children, at a kubeconfig."""
    _unset(patch, OTHER_KUBERNETES)
    patch.setenv("KUBECONFIG", str(kubeconfig))
    for name, module in _client_modules():
        if READ_AT_IMPORT in vars(module):
            patch.setattr(module, READ_AT_IMPORT, str(kubeconfig))
        # An operator may have called `load_kube_config` when it was imported.
        if name.endswith(".client.configuration"):
            closed = module.Configuration()
            closed.host = NO_SERVER
            patch.setattr(module.Configuration, "_default", closed, raising=False)


def reread_kubeconfig() -> None:
    """Give the present KUBECONFIG to the clients' modules that were imported during `hide`."""
    for _, module in _client_modules():
        if vars(module).get(READ_AT_IMPORT) == str(NOWHERE):
            setattr(module, READ_AT_IMPORT, os.environ.get("KUBECONFIG", USUAL_KUBECONFIG))


def own_etcd() -> list[str]:
    """Return the endpoints of the shell's etcd."""
    endpoints = os.environ.get(ENDPOINTS) or f"localhost:{USUAL_PORT}"
    return [] if _is_for_this_run() else endpoints.split(",")


def own_kubernetes() -> Iterator[str]:
    """Yield the API servers that the shell and its kubeconfigs know."""
    yield os.environ.get("KUBERNETES_MASTER", "")
    if host := os.environ.get("KUBERNETES_SERVICE_HOST"):
        port = os.environ.get("KUBERNETES_SERVICE_PORT", "")
        yield from (f"https://{each}:{port}" for each in (host, f"[{host}]"))  # IPv4 or IPv6
        yield "https://kubernetes.default.svc"
    for path in (*os.environ.get("KUBECONFIG", "").split(os.pathsep), USUAL_KUBECONFIG):
        with suppress(OSError, ValueError, LookupError, TypeError, RuntimeError):
            document = parse_kubeconfig(Path(path).expanduser().read_bytes())
            yield from (str(cluster["server"]) for cluster in clusters_in(document).values())


def refuse_connections(patch: pytest.MonkeyPatch, servers: Iterable[str]) -> None:
    """Let connections of this process fail if they lead to one of these URLs or `host:port`s."""
    refused = {address for server in servers for address in _addresses(server)}
    if not refused:
        return
    connect, look_up = socket.socket.connect, socket.getaddrinfo

    def check(host: object, port: object) -> None:
        name = host.decode() if isinstance(host, bytes) else str(host)
        if (name.lower(), str(port)) in refused and not _is_of_a_test(f"{name}:{port}"):
            raise ConnectionRefusedError(
                errno.ECONNREFUSED,
                f"{name}:{port} is your own cluster, and this pytest run uses conclave's fixtures; "
                "create the client in a fixture, or run this test separately",
            )

    def checked_connect(self: socket.socket, address: Any) -> None:
        if isinstance(address, tuple):
            check(*address[:2])
        connect(self, address)

    def checked_look_up(host: Any, port: Any, *more: Any, **named: Any) -> Any:
        check(host, port)
        return look_up(host, port, *more, **named)

    patch.setattr(socket.socket, "connect", checked_connect)
    patch.setattr(socket, "getaddrinfo", checked_look_up)


def _is_of_a_test(endpoint: str) -> bool:
    """Whether a temporary cluster has taken over a port that was in use when the run began."""
    running = (each for each in known_clusters() if each.state == "running" and is_temporary(each))
    return any(is_own_endpoint(endpoint, each.directory) for each in running)


def _addresses(server: str) -> list[tuple[str, str]]:
    """Return the hosts and ports of a server. A free port of this machine has none: its cluster
    has stopped, and a cluster of the tests may get it."""
    try:
        url = urlsplit(server.strip() if "://" in server else f"//{server.strip()}")
        host, port = url.hostname, url.port
    except ValueError:
        return []
    port = {"http": 80}.get(url.scheme, 443) if port is None else port
    if host not in LOOPBACK:
        return [(host, str(port))] if host else []
    is_used = any(_is_used(each, port) for each in LOOPBACK[1:])
    return [(each, str(port)) for each in LOOPBACK if is_used]


def _is_used(address: str, port: int) -> bool:
    """Whether a program may listen at a port of this machine. It is not contacted."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((address, port))
    except OSError as error:
        return error.errno in (errno.EADDRINUSE, errno.EACCES)
    return False


def _is_for_this_run() -> bool:
    """Whether the shell's cluster is a temporary one of `conclave run`, a drill or a search."""
    name = os.environ.get("CONCLAVE_CLUSTER", "")
    return bool(re.fullmatch(TEMPORARY_NAME, name)) and not name.startswith("pytest-")


def _unset(patch: pytest.MonkeyPatch, prefixes: tuple[str, ...]) -> None:
    for name in [name for name in os.environ if name.startswith(prefixes)]:
        patch.delenv(name)


def _client_modules() -> list[tuple[str, Any]]:
    return [(name, module) for name, module in [*sys.modules.items()] if name.startswith(PACKAGES)]
