"""Sends the requests of a botocore client, so that a slow link only takes longer.

A socket's timeout limits each send and each receive. It measures progress only if the steps are
small, and if the kernel does not queue megabytes. botocore has no option for either.
"""

from __future__ import annotations

import hashlib
import socket
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from copy import copy
from typing import IO, Any, Final

from botocore.httpsession import URLLib3Session
from botocore.utils import get_environ_proxies

from conclave import syscalls
from conclave.cluster.backups.destination import bucket

STEP_BYTES: Final = 16 << 10
SOCKET_OPTIONS: Final = [
    (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
    (socket.IPPROTO_TCP, syscalls.TCP_NOTSENT_LOWAT, 2 * STEP_BYTES),
]
HIDDEN_BYTES_PER_S = 32 << 10
"""A proxy may take a body at once, and pass it on at this rate. The response gets that time too."""
ANNOUNCED_BYTES_MIN: Final = 1 << 20
"""A smaller body is sent without `Expect: 100-continue`, which costs a round trip."""
STALLS_MAX: Final = 2
"""A request that times out gets fewer attempts than one that fails at once."""

on_sent: ContextVar[Callable[[int], None] | None] = ContextVar("on_sent", default=None)
"""Is called with the bytes of the present request's body that were sent."""


def install(client: Any, ca_bundle: str | bool) -> None:
    """Take over the requests of a client."""
    http = URLLib3Session(
        verify=ca_bundle,
        proxies=get_environ_proxies(client.meta.endpoint_url),
        timeout=bucket.STALL_S,
        socket_options=SOCKET_OPTIONS,
    )

    def send(request: Any, **_: object) -> Any:
        request = copy(request)  # a retry rewinds the original's body
        size = int(request.headers.get("Content-Length", 0))
        if size < ANNOUNCED_BYTES_MIN:
            request.headers.pop("Expect", None)
        if hasattr(request.body, "read"):
            request.body = _steps(request.body)
        request.context = {"read_timeout": bucket.STALL_S + size / HIDDEN_BYTES_PER_S}
        return http.send(request)

    client.meta.events.register("before-send.s3", send)
    client.meta.events.register("needs-retry.s3", _give_up_if_dead)
    for operation in ("PutObject", "UploadPart", "DeleteObjects"):
        client.meta.events.register(f"before-call.s3.{operation}", _add_checksum)


def first_cause(error: BaseException) -> BaseException:
    """The error of the socket, which botocore and urllib3 have wrapped."""
    cause: BaseException = getattr(error, "kwargs", {}).get("error") or error
    while inner := [e for e in (cause.__cause__, *cause.args) if isinstance(e, BaseException)]:
        cause = inner[0]
    return cause


def _give_up_if_dead(attempts: int, caught_exception: Exception | None, **_: object) -> None:
    error = caught_exception
    if error and attempts >= STALLS_MAX and isinstance(first_cause(error), TimeoutError):
        raise error


def _steps(body: IO[bytes]) -> Iterator[bytes]:
    while step := body.read(STEP_BYTES):
        yield step
        if report := on_sent.get():
            report(body.tell())


def _add_checksum(params: dict[str, Any], **_: object) -> None:
    """Object Lock requires a checksum, and Content-MD5 is the one that all servers know."""
    content = body.getvalue() if hasattr(body := params["body"], "read") else body
    digest = hashlib.md5(content, usedforsecurity=False).digest()
    params["headers"]["Content-MD5"] = b64encode(digest).decode()
