"""Checks a service once, by an HTTP request, a connection or a command."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.service_settings import PORT, Check, command_text, filled

if TYPE_CHECKING:
    import ssl

BODY_BYTES_MAX = 1 << 20


class CheckFailed(Exception):
    """The service did not answer as it should; the text says how."""


async def ask(
    check: Check,
    port: int,
    directory: str,
    environment: Callable[[], Mapping[str, str]],
    pauses: OwnPauses | None = None,
) -> None:
    """Run one check within its time limit.

    Args:
        directory: the working directory of a command.
        environment: returns the environment variables for a command.
        pauses: finds pauses of this process, which do not count.

    Raises:
        CheckFailed: the answer is wrong, late or missing.
    """
    try:
        async with (pauses or OwnPauses()).limit(check.timeout_ms / 1e3):
            if not check.url:
                await _run(check, port, directory, environment())
            elif check.url.startswith("tcp:"):
                await _connect(check.url, port)
            else:
                await _get(check, port)
    except TimeoutError:
        raise CheckFailed(f"no answer within {check.timeout_ms:g} ms") from None
    except OSError as error:
        # asyncio replaces the system's text for a refused connection. Failed look-ups of names have
        # negative numbers, which `os.strerror` does not know.
        number = error.errno or 0
        known = os.strerror(number) if number > 0 else error.strerror
        if unproven := getattr(error, "verify_message", ""):  # of ssl, whose number is no errno
            known = f"the certificate is not valid: {unproven}"
        reason = known or str(error) or type(error).__name__
        # Errors of connections have no file name.
        raise CheckFailed(
            f"cannot run {error.filename}: {reason}" if error.filename else reason
        ) from error
    except CheckFailed:
        raise
    except Exception as error:  # such as a URL that HTTP cannot carry; it must not end the cluster
        raise CheckFailed(f"cannot ask: {error}") from error


async def _connect(url: str, port: int) -> None:
    parts = urlsplit(url.replace(PORT, str(port)))
    _, writer = await asyncio.open_connection(parts.hostname, parts.port)
    writer.close()


async def _run(check: Check, port: int, directory: str, environment: Mapping[str, str]) -> None:
    starting = asyncio.create_task(
        asyncio.create_subprocess_exec(
            *filled(check.command, port),
            cwd=directory,
            env=environment,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
            process_group=0,
        )
    )
    try:
        code = await (await asyncio.shield(starting)).wait()
    finally:
        # The time may be over while the command starts. Only a started one can be ended.
        process = await starting
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # with all that it has started
    if code != 0:
        raise CheckFailed(f"{command_text(check.command)} ended with exit code {code}")


async def _get(check: Check, port: int) -> None:
    # Imported here: most clusters have no services.
    import h11

    from conclave.transport.http1_client import Http1Client

    parts = urlsplit(check.url.replace(PORT, str(port)))
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    tls = _tls(check.ca_file) if parts.scheme == "https" else None
    port = parts.port or (443 if tls else 80)
    head = {"Host": parts.netloc, "User-Agent": "conclave", "Connection": "close"}
    if check.token_file and check.ca_file:
        with open(check.token_file, encoding="ascii") as file:
            head["Authorization"] = f"Bearer {file.read().strip()}"
    sent = check.body.encode()
    if sent:
        head["Content-Type"] = "application/json"
    client = Http1Client(*await asyncio.open_connection(parts.hostname, port, ssl=tls))
    try:
        status = await client.request("POST" if sent else "GET", target, head, sent)
        body = b""
        async for piece in client.content():
            body = (body + piece)[:BODY_BYTES_MAX]
    except h11.RemoteProtocolError as error:
        raise CheckFailed(f"the answer is not HTTP: {error}") from error
    finally:
        client.close()
    if not (status == check.status if check.status else 200 <= status < 400):
        raise CheckFailed(f"HTTP status {status}")
    if check.contains.encode() not in body:
        raise CheckFailed(f"the answer does not contain {check.contains!r}")


def _tls(ca_file: str) -> ssl.SSLContext:
    """TLS for a probe. Without an authority it accepts any certificate, like the HTTPS probes of
    Kubernetes, and no secrets are sent."""
    import ssl  # most services do not use TLS

    if ca_file:
        return ssl.create_default_context(cafile=ca_file)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
