"""Environment variables that tell programs about a cluster, for etcd's tools and for conclave."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from conclave.cluster.directories.known_clusters import KnownCluster, describe
from conclave.cluster.directories.old_forms import existing_kubeconfig
from conclave.cluster.host.places import SOCKET_PATH_MAX
from conclave.cluster.model.document import NamedPort, StatusDocument, TlsDocument
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.external import known_endpoints
from conclave.cluster.model.hints import command, either, separated, then

TLS_VARIABLES = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")
"""Must be unset for a cluster without TLS, or etcdctl would still use TLS."""
CREDENTIALS = ("ETCDCTL_USER", "ETCDCTL_PASSWORD", "ETCDCTL_AUTH_JWT_TOKEN", "CONCLAVE_PASSWORD")
OTHER_ETCD = ("ETCDCTL_DISCOVERY_SRV", "ETCDCTL_DISCOVERY_SRV_NAME")
"""With these, etcdctl ignores ETCDCTL_ENDPOINTS."""

KUBE_FOLDER = "kube"
"""The files of a Kubernetes control plane, below the data directory of its cluster."""
PROGRAMS_KUBECONFIG = "programs.kubeconfig"
"""The kubeconfig of programs that conclave starts. The control plane writes it at each start."""
OTHER_KUBERNETES = ("KUBERNETES_SERVICE_", "KUBERNETES_MASTER", "HELM_KUBE")
"""Prefixes of the variables that make Kubernetes clients ignore KUBECONFIG."""


def caller_variables() -> dict[str, str]:
    """The environment of this process, for a service that it adds. TLS settings of another cluster
    are left out, and texts that JSON cannot carry."""
    found = {name: value for name, value in os.environ.items() if name not in TLS_VARIABLES}
    return {
        name: value
        for name, value in found.items()
        if (name + value).encode(errors="replace") == os.fsencode(name + value)
    }


ENDPOINT_URLS = "CONCLAVE_ENDPOINT_URLS"
"""For clients that reject `host:port`, such as jetcd."""
CLUSTER_VARIABLES = ("ETCDCTL_ENDPOINTS", ENDPOINT_URLS, "CONCLAVE_CLUSTER", "CONCLAVE_SOCKET")
"""Set for every cluster."""
NO_CLUSTER = {
    "ETCDCTL_ENDPOINTS": "127.0.0.1:0",
    ENDPOINT_URLS: "http://127.0.0.1:0",
    "CONCLAVE_SOCKET": "/dev/null/no-cluster",
}
"""Nothing can listen at these addresses. Without endpoints, etcdctl would use port 2379 of this
machine."""


def cluster_variables(status: StatusDocument) -> dict[str, str]:
    """All variables of a cluster. The socket is for `curl --unix-socket`."""
    name = status["cluster"]
    own = {"CONCLAVE_CLUSTER": name, "CONCLAVE_SOCKET": socket_name(describe(name))}
    return client_variables(known_endpoints(status), status["tls"]) | own


def program_variables(status: StatusDocument) -> dict[str, str]:
    """The variables for a program that uses the cluster and, if there is one, its control plane."""
    return cluster_variables(status) | kube_variables(Path(status["directory"]))


def kube_variables(directory: Path) -> dict[str, str]:
    """KUBECONFIG, if the cluster has a Kubernetes control plane; else nothing.

    Without it, clients of Kubernetes would use the cluster that the user works with.
    """
    folder = directory / KUBE_FOLDER
    if not folder.is_dir():
        return {}
    return {"KUBECONFIG": str(existing_kubeconfig(folder / PROGRAMS_KUBECONFIG))}


def without_other_kubernetes(environment: Mapping[str, str]) -> dict[str, str]:
    """An environment without the variables that would lead to another Kubernetes cluster in spite
    of KUBECONFIG. An empty value is not enough: programs test whether they are set."""
    return {key: text for key, text in environment.items() if not key.startswith(OTHER_KUBERNETES)}


def with_cluster(environment: Mapping[str, str], variables: Mapping[str, str]) -> dict[str, str]:
    """An environment with a cluster's variables, and no other etcd. If they name a control plane,
    no other Kubernetes cluster is left in it."""
    kept = without_other_kubernetes(environment) if "KUBECONFIG" in variables else environment
    return {**{name: kept[name] for name in kept if name not in OTHER_ETCD}, **variables}


def elsewhere_variables(status: StatusDocument, host: str = "") -> dict[str, str]:
    """Variables for clients in containers and on other machines. The files of TLS must be there
    too.

    Args:
        host: their name for this machine; "" = the address that the members announce.

    Raises:
        Conflict: they cannot reach the cluster.
    """
    reach = status["reach"]
    if not reach:
        raise Conflict(
            f"cluster {status['cluster']!r} is reachable only from localhost",
            hint=either(
                then(command("down"), command("up", listen="containers")), "--listen ADDRESS"
            ),
        )
    if not reach["endpoints"]:
        raise Conflict(
            f"the bridge networks that cluster {status['cluster']!r} listens on no longer exist",
            hint=then("start a container", separated(" and ", command("down"), command("up"))),
        )
    endpoints = reach["endpoints"]
    if host:
        scheme = "https://" if status["tls"] else ""
        endpoints = [f"{scheme}{host}:{each.rpartition(':')[2]}" for each in endpoints]
    return client_variables(endpoints, status["tls"])


def socket_name(known: KnownCluster) -> str:
    """The path of the management socket, short enough for a socket address.

    A socket address holds 107 bytes, and the data directory's path may be longer. The supervisor
    keeps the directory open, so that there is a short path through /proc.
    """
    path = str(known.socket)
    if len(os.fsencode(path)) <= SOCKET_PATH_MAX:
        return path
    folder = os.path.realpath(known.directory)
    with suppress(OSError):
        for link in Path(f"/proc/{known.pid}/fd").iterdir():
            with suppress(OSError):  # closed in the meantime
                if os.readlink(link) == folder:
                    return f"{link}/{known.socket.relative_to(known.directory)}"
    return path


def port_variables(services: Iterable[tuple[str, int, Mapping[str, NamedPort]]]) -> dict[str, str]:
    """`DB_1_PORT`, and for a named port `DB_1_PORT_PG` and `DB_1_ANNOUNCE_PG`.

    Args:
        services: each with its name, its port and its named ports.
    """
    found = {}
    for name, port, named in services:
        found[f"{name}_port"] = port
        for key, each in named.items():
            found |= {
                f"{name}_port_{key}": each["listen"],
                f"{name}_announce_{key}": each["announce"],
            }
    return {name.replace("-", "_").upper(): str(port) for name, port in found.items()}


def client_variables(endpoints: Sequence[str], tls: TlsDocument | None) -> dict[str, str]:
    """The variables with which any client of etcd finds these endpoints."""
    scheme = "https://" if tls else "http://"
    urls = (each if "://" in each else scheme + each for each in endpoints)
    return etcdctl_variables(endpoints, tls) | {ENDPOINT_URLS: ",".join(urls)}


def etcdctl_variables(endpoints: Sequence[str], tls: TlsDocument | None) -> dict[str, str]:
    """Variables of etcdctl and etcdutl.

    ETCDCTL_API is not set: etcdctl uses v3 by default since 3.4, and since 3.6 warns about the
    variable at every call.
    """
    variables = {"ETCDCTL_ENDPOINTS": ",".join(endpoints)}
    if tls is not None:
        paths = (tls["cacert"], tls["cert"], tls["key"])
        variables |= {name: path for name, path in zip(TLS_VARIABLES, paths, strict=True) if path}
    return variables
