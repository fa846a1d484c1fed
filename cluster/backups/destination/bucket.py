"""What the destinations in all object stores share."""

from __future__ import annotations

import errno
import io
import os
import re
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final
from urllib.parse import urlsplit

from conclave import progress
from conclave.cluster.backups.destination.errors import DestinationError
from conclave.cluster.model.hints import Hint, again, command, then
from conclave.cluster.model.location import split_url
from conclave.cluster.process import backup_credentials
from conclave.cluster.process.password import masked

STALL_S = 10.0
"""A request fails if no byte moves for this long. Its total time has no limit."""
BUFFER_BYTES: Final = 16 << 20
QUIET_S: Final = 1.0
"""A shorter download reports no progress, so that a bar goes on showing the reader's activity."""
DOWNLOADING: Final = "downloading the backup"
REASON_CHARS_MAX: Final = 300


class Bucket(ABC):
    """A `Destination` below a prefix. A subclass sends the requests."""

    path: Path | None = None

    def __init__(self, url: str) -> None:
        self.location = url.rstrip("/")
        _, self._bucket, self._prefix = split_url(url)

    @abstractmethod
    def _list(self, start: str) -> Iterable[tuple[str, int | None]]:
        """The keys with a beginning, up to their next `/`, and their sizes; None = a folder."""

    @abstractmethod
    def _size(self, name: str) -> int:
        """The size of an object. It raises the errors that a read would."""

    @abstractmethod
    def _read_some(self, name: str, start: int, size: int) -> Iterable[bytes]:
        """As `read`, in the pieces in which it arrives."""

    def sizes(self, folder: str = "") -> dict[str, int]:
        return {name: size for name, size in self._entries(folder) if size is not None}

    def folders(self, folder: str) -> list[str]:
        return [name for name, size in self._entries(folder) if size is None]

    def read(self, name: str, start: int, size: int) -> bytes:
        content, began_s = io.BytesIO(), time.monotonic()
        for piece in self._read_some(name, start, size):
            content.write(piece)
            if time.monotonic() > began_s + QUIET_S:
                progress.report(DOWNLOADING, start + content.tell())
        return content.getvalue()

    def opened(self, name: str) -> IO[bytes]:
        size = self._size(name)
        return io.BufferedReader(_Download(self, name, size), min(size + 1, BUFFER_BYTES))

    def _key(self, name: str) -> str:
        return f"{self._prefix}/{name}" if self._prefix else name

    def _entries(self, folder: str) -> Iterable[tuple[str, int | None]]:
        """Other programs leave keys that no file could have, such as the marker of a folder."""
        start = self._key(folder and f"{folder}/")
        for key, size in self._list(start):
            if (name := key.removeprefix(start).removesuffix("/")) not in ("", ".", ".."):
                yield name, size


class _Download(io.RawIOBase):
    """An object as a file. Each read is a request."""

    def __init__(self, bucket: Bucket, name: str, size: int) -> None:
        self._bucket, self._name, self._size = bucket, name, size
        self._offset = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._offset = offset + (0, self._offset, self._size)[whence]
        return self._offset

    def readall(self) -> bytes:
        """The base class would send a request for each 8 KiB."""
        content = bytearray(max(0, self._size - self._offset))
        return bytes(content[: self.readinto(content)])

    def readinto(self, buffer: Any) -> int:
        size = max(0, min(len(buffer), self._size - self._offset))
        part = self._bucket.read(self._name, self._offset, size) if size else b""
        buffer[: len(part)] = part
        self._offset += len(part)
        return len(part)


def first_variable(*names: str) -> str | None:
    """The value of the first environment variable that has one."""
    return next(filter(None, map(os.environ.get, names)), None)


def check_endpoint(name: str, url: str) -> None:
    """The message does not repeat the value of a setting, which may have a password."""
    with suppress(ValueError):
        parts = urlsplit(url)
        is_plain = re.fullmatch(r"[\w.:/\[\]~-]+", url, re.ASCII) and parts.port != 0
        if parts.scheme in ("http", "https") and parts.hostname and is_plain:
            return
    raise invalid(f"{name} is not a valid URL", f"set {name} to https://HOST:PORT, or http://…")


def invalid(reason: str, fix: str) -> DestinationError:
    """The error for a variable with a wrong value."""
    return DestinationError(errno.EINVAL, reason, exporting(fix))


def exporting(step: str) -> Hint:
    """The hint for a change of variables. A supervisor gets them from the next `up`."""
    return then(step, command("up") if backup_credentials.is_followed() else again())


def safe_reason(text: str, secrets: Iterable[str | None]) -> str:
    """A server's words for an error. They may repeat the request, with its token."""
    for each in secrets:
        text = masked(text, each)
    return " ".join(text.split())[:REASON_CHARS_MAX].rstrip(".")
