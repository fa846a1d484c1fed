"""Checks a service (a program of the user) once, by an HTTP request, a connection or a command."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from conclave.cluster.model.service_settings.command import command_text
from conclave.cluster.model.service_settings.settings import NO_PLACES, Check, filled
from conclave.cluster.probes.own_pause import OwnPauses

if TYPE_CHECKING:
    import ssl

BODY_BYTES_MAX = 1 << 20
OUTPUT_BYTES_MAX = 64 << 20
"""Limit of a command's output: room for the five million ids that `writes` may list."""
ERROR_BYTES_MAX = 2_000
ERROR_LINES = 2


class CheckFailed(Exception):
    """The service did not answer as it should; the text says how."""


class CheckTimedOut(CheckFailed):
    """The service did not answer in time."""


async def ask(
    check: Check,
    port: int,
    directory: str,
    environment: Callable[[], Mapping[str, str]],
    pauses: OwnPauses | None = None,
    places: Mapping[str, int] = NO_PLACES,
) -> bytes:
    """Run one check within its time limit; returns the output of a command, or the headers and the
    body of an HTTP answer.

    Args:
        directory: the working directory of a command.
        environment: returns the environment variables for a command.
        pauses: finds pauses of this process, which do not count.
        places: the numbers for placeholders other than `{port}`.

    Raises:
        CheckFailed: the answer is wrong, late or missing.
    """
    try:
        async with (pauses or OwnPauses()).limit(check.timeout_ms / 1e3):
            if not check.url:
                return await _run(filled(check.command, port, places), directory, environment())
            (url,) = filled([check.url], port, places)
            return await (_connect(url) if url.startswith("tcp:") else _get(check, url))
    except TimeoutError:
        raise CheckTimedOut(f"no response within {check.timeout_ms:g} ms") from None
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
        raise CheckFailed(f"request failed: {error}") from error


async def _connect(url: str) -> bytes:
    parts = urlsplit(url)
    _, writer = await asyncio.open_connection(parts.hostname, parts.port)
    writer.close()
    return b""


class _Output:
    """The end of what a command writes to a pipe.

    asyncio's own pipes would make the check wait for all that the command has left running.
    """

    def __init__(self, bytes_max: int) -> None:
        self.content = bytearray()
        self.cut = False
        self._bytes_max = bytes_max

    def __enter__(self) -> int:
        self._reader, self._writer = os.pipe()
        os.set_blocking(self._reader, False)
        asyncio.get_running_loop().add_reader(self._reader, self._read)
        return self._writer

    def __exit__(self, *_: object) -> None:
        asyncio.get_running_loop().remove_reader(self._reader)
        self._read()
        os.close(self._reader)
        os.close(self._writer)

    def _read(self) -> None:
        with suppress(BlockingIOError):
            self.content += os.read(self._reader, 1 << 20)  # all that a pipe holds
        self.cut |= len(self.content) > self._bytes_max
        del self.content[: -self._bytes_max]


async def _run(command: Sequence[str], directory: str, environment: Mapping[str, str]) -> bytes:
    output, errors = _Output(OUTPUT_BYTES_MAX), _Output(ERROR_BYTES_MAX)
    with output as stdout, errors as stderr:
        starting = asyncio.create_task(
            asyncio.create_subprocess_exec(
                *command,
                cwd=directory,
                env=environment,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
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
    name = command_text(tuple(command))
    if code != 0:
        # A line that was cut may begin within a secret, which could not be hidden.
        lines = errors.content.decode(errors="replace").splitlines()[errors.cut :]
        said = " ".join(" ".join(lines[-ERROR_LINES:]).split())
        raise CheckFailed(f"{name} failed with exit code {code}" + (f": {said}" if said else ""))
    if output.cut:
        raise CheckFailed(f"{name} printed more than {OUTPUT_BYTES_MAX >> 20} MiB")
    return bytes(output.content)


async def _get(check: Check, url: str) -> bytes:
    # Imported here: most clusters have no services.
    from conclave.transport.http1_client import NotHttp, fetch

    parts = urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    tls = _tls(check.ca_file) if parts.scheme == "https" else None
    port = parts.port or (443 if tls else 80)
    head = {"Host": parts.netloc}
    if check.token_file and check.ca_file:
        with open(check.token_file, encoding="ascii") as file:
            head["Authorization"] = f"Bearer {file.read().strip()}"
    sent = check.body.encode()
    if sent:
        head["Content-Type"] = "application/json"
    try:
        status, headers, body = await fetch(
            parts.hostname or "localhost",
            port,
            "POST" if sent else "GET",
            path,
            tls=tls,
            headers=head,
            body=sent,
            bytes_max=BODY_BYTES_MAX,
        )
    except NotHttp as error:
        raise CheckFailed(f"invalid HTTP response: {error}") from error
    if not (status == check.status if check.status else 200 <= status < 400):
        raise CheckFailed(f"HTTP status {status}")
    if check.contains.encode() not in body:
        raise CheckFailed(f"the response does not contain {check.contains!r}")
    return b"\n".join([*(value for _, value in headers), body])


def _tls(ca_file: str) -> ssl.SSLContext:
    """TLS for a probe. Without an authority it accepts any certificate, like the HTTPS probes of
    Kubernetes, and no secrets are sent."""
    import ssl  # most services do not use TLS

    if ca_file:
        return ssl.create_default_context(cafile=ca_file)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
