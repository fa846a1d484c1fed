"""The health check of conclave's container image: a client port in this container answers /health
with status 200."""

from __future__ import annotations

import sys
from contextlib import suppress
from http import HTTPStatus

from conclave.cluster.model.errors import ClusterError
from conclave.node.client.connection import Address, ClientError, Unreachable
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.client.http import http_get
from conclave.tools.image import account, container
from conclave.transport.http1_blocking import IncompleteResponse
from conclave.transport.tls.files import ClientFiles

CLIENT_URLS = "client-urls"
"""The file in which a member lists its URLs. The last one is its private socket."""
USUAL_ENDPOINT = "127.0.0.1:2379"
TIMEOUT_S = 3.0


def check_health(endpoint: str, tls: ClientFiles | None, timeout_s: float = TIMEOUT_S) -> None:
    """Ask for /health, which needs a quorum and no user.

    Raises:
        ClientError: the member does not serve.
    """
    try:
        status, body = http_get(endpoint, "/health", tls, timeout_s, bytes_max=200)
    except Unreachable as error:
        if not isinstance(error.__cause__, IncompleteResponse | ConnectionResetError):
            raise
        # With --listen-client-http-urls, a client URL serves only gRPC. This call needs a quorum.
        with EtcdClient([endpoint], timeout_s=timeout_s, tls=tls) as client:
            client.has_auth()
        return
    if status != HTTPStatus.OK:
        raise ClientError(body.decode(errors="replace"))


def main() -> int:
    """Return the exit code of the check."""
    reasons = []
    try:
        endpoints, tls = _endpoints()
    except OSError as error:
        endpoints, tls, reasons = [], None, [str(error)]
    for endpoint in endpoints:
        try:
            check_health(endpoint, tls)
        except ClientError as error:
            reasons.append(f"{endpoint}: {error}")
        else:
            return 0
    sys.stderr.write(f"unhealthy: {'; '.join(reasons)}\n")
    return 1


def _endpoints() -> tuple[list[str], ClientFiles | None]:
    """Return the endpoints of the member or the cluster that runs here.

    Raises:
        OSError: the member's port is closed.
    """
    folder = container.private_folder()
    if folder.exists():
        account.become(*account.owner_of(folder))
    with suppress(FileNotFoundError):
        first, *_, private = (folder / CLIENT_URLS).read_text().splitlines()
        if not first.startswith(("https:", "unixs:")):
            return [first], None
        # Without a certificate, only test that the TLS port is open, and ask the private socket.
        if first.startswith("https:"):
            Address.parse(first).connect(TIMEOUT_S).close()
        return [private], None
    from conclave.cluster.client.client import ClusterClient
    from conclave.cluster.directories.known_clusters import known_clusters
    from conclave.cluster.settings.tls import files_of

    account.become()
    for known in known_clusters():
        with suppress(ClusterError):
            status = ClusterClient(known.name).status()
            return status["endpoints"], files_of(status)
    return [USUAL_ENDPOINT], None
