"""Builds the command lines of the *parts*: kube-apiserver, controller manager and scheduler.

All arguments exist in every version from 1.28 to 1.37, so they do not depend on the version.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final

from conclave.cluster.model.document import TlsDocument
from conclave.tools.kube.control_plane.files import FRONT_PROXY, SERVICE_RANGE, PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER, Part

ADVERTISED: Final = "192.0.2.1"
"""The address that the API server advertises to pods. No real pod runs, so it is never used.
Kubernetes refuses loopback here, and by default takes an address of the machine. This address is
reserved for documentation."""
NO_COMPACTION: Final = "--etcd-compaction-interval=0"
KEEP_HISTORY: Final = "CONCLAVE_KEEP_HISTORY"
"""With this variable, an API server gets `NO_COMPACTION`. A drill sets it, because it cannot add a
flag to the shell command of a service."""


def with_absolute_path(argument: str) -> str:
    """A user's flag or value that names a file. The API server runs in another directory."""
    flag, equals, value = (
        argument.partition("=") if argument.startswith("-") else ("", "", argument)
    )
    is_file = os.path.isfile(value) and not value.isalnum()  # such as the `2` of `--v=2`
    return flag + equals + os.path.abspath(value) if is_file else argument


def arguments_of(
    part: Part, files: PlaneFiles, port: int, endpoints: Sequence[str], tls: TlsDocument | None
) -> list[str]:
    """The arguments of a part.

    Args:
        endpoints: of the cluster, as its status has them.
        tls: the files that clients of the cluster need.
    """
    common = [
        f"--bind-address={HOST}",
        f"--secure-port={port}",
        f"--tls-cert-file={files.path('server.crt')}",
        f"--tls-private-key-file={files.path('server.key')}",
    ]
    if part is APISERVER:
        return [*common, *_etcd(endpoints, tls), *_apiserver(files)]
    # Each part has one process. With leader election, a restarted one would wait 15 s for the lease
    # of the old one.
    common += [f"--kubeconfig={files.part_config(part.name)}", "--leader-elect=false"]
    # `tools.kube.idle` reads /metrics without a token, to see whether the part has work.
    common.append("--authorization-always-allow-paths=/healthz,/readyz,/livez,/metrics")
    return common + (_controller_manager(files) if part is CONTROLLER_MANAGER else [])


def _etcd(endpoints: Sequence[str], tls: TlsDocument | None) -> list[str]:
    scheme = "http" if tls is None else "https"
    urls = [each if "://" in each else f"{scheme}://{each}" for each in endpoints]
    found = [f"--etcd-servers={','.join(urls)}"]
    if tls is not None:
        given = {"cafile": tls["cacert"], "certfile": tls["cert"], "keyfile": tls["key"]}
        found += [f"--etcd-{name}={path}" for name, path in given.items() if path]
    return found


def _apiserver(files: PlaneFiles) -> list[str]:
    return [
        f"--advertise-address={ADVERTISED}",
        f"--service-cluster-ip-range={SERVICE_RANGE}",
        "--allow-privileged=true",
        "--authorization-mode=RBAC",
        f"--token-auth-file={files.path('tokens.csv')}",
        f"--client-ca-file={files.path('ca.crt')}",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={files.path('accounts.crt')}",
        f"--service-account-signing-key-file={files.path('accounts.key')}",
        f"--proxy-client-cert-file={files.path('front-proxy.crt')}",
        f"--proxy-client-key-file={files.path('front-proxy.key')}",
        f"--requestheader-client-ca-file={files.path('front-proxy-ca.crt')}",
        f"--requestheader-allowed-names={FRONT_PROXY}",
        "--requestheader-username-headers=X-Remote-User",
        "--requestheader-group-headers=X-Remote-Group",
        "--requestheader-extra-headers-prefix=X-Remote-Extra-",
    ]


def _controller_manager(files: PlaneFiles) -> list[str]:
    return [
        f"--root-ca-file={files.path('ca.crt')}",
        f"--service-account-private-key-file={files.path('accounts.key')}",
        f"--cluster-signing-cert-file={files.path('ca.crt')}",
        f"--cluster-signing-key-file={files.path('ca.key')}",
    ]
