"""A `Destination` in an S3 bucket. obstore reads the credentials from the `AWS_*` variables.

Each request has a signed SHA-256 of its body, so the server refuses an upload that was altered.
"""

from __future__ import annotations

import errno
import io
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import cached_property
from pathlib import Path
from typing import IO, Any, Final

from obstore.exceptions import BaseError
from obstore.store import S3Store

from conclave import progress
from conclave.cluster.backups.destination.errors import ObjectError, delete_each
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.location import split_url

CONNECT_S: Final = 5
REQUEST_S: Final = 15
TRANSFER_S: Final = 120
"""For one part of a file."""
PART_BYTES: Final = 16 << 20
"""S3 permits 10,000 parts, so a file may have 156 GiB."""
PARTS_AT_ONCE: Final = 3
RETRIES: Final = 3
ERRNOS: Final = {"400": errno.EINVAL, "401": errno.EACCES, "403": errno.EACCES, "404": errno.ENXIO}
"""By HTTP status. A missing bucket is not a missing file."""
OF_ONE_OBJECT: Final = {
    "InvalidObjectState": "restore the object from its archive class",
    "AccessDenied": "check the policies of the bucket and of its key, and the object's lock",
    "403": "check the policies of the bucket and of its key",
}


class Bucket:
    """See `Destination`."""

    path: Path | None = None

    def __init__(self, url: str) -> None:
        self.location = url.rstrip("/")
        _, self._bucket, self._prefix = split_url(url)

    @cached_property
    def _quick(self) -> S3Store:
        return self._store(REQUEST_S)

    @cached_property
    def _patient(self) -> S3Store:
        return self._store(TRANSFER_S)

    def _store(self, timeout_s: int) -> S3Store:
        """It uses plain HTTP only if the user has named such an endpoint."""
        return S3Store(
            self._bucket,
            prefix=self._prefix or None,
            client_options={
                "allow_http": True,
                "connect_timeout": timedelta(seconds=CONNECT_S),
                "timeout": timedelta(seconds=timeout_s),
            },
            retry_config={"max_retries": RETRIES, "retry_timeout": timedelta(seconds=REQUEST_S)},
        )

    def sizes(self, folder: str = "") -> dict[str, int]:
        objects = self._list(folder)["objects"]
        return {os.path.basename(each["path"]): each["size"] for each in objects}

    def folders(self, folder: str) -> list[str]:
        return list(map(os.path.basename, self._list(folder)["common_prefixes"]))

    def _list(self, folder: str) -> Any:
        with _requesting():
            return self._quick.list_with_delimiter(folder or None)

    def read(self, name: str, start: int, size: int) -> bytes:
        with _requesting(f"{self.location}/{name}"):
            return bytes(self._patient.get_range(name, start=start, length=size))

    def opened(self, name: str) -> IO[bytes]:
        with _requesting(f"{self.location}/{name}"):
            size = self._quick.head(name)["size"]
        return io.BufferedReader(_Download(self, name, size), min(size + 1, PART_BYTES))

    def write(self, name: str, content: bytes) -> None:
        with _requesting():
            self._patient.put(name, content, use_multipart=False)

    def adopt(self, file: Path, name: str) -> None:
        if (size := file.stat().st_size) <= PART_BYTES:
            self.write(name, file.read_bytes())
            return
        with open(file, "rb") as content, _requesting():
            progress.report("uploading the backup", 0, size)
            parts = iter(lambda: content.read(PART_BYTES), b"")
            self._patient.put(name, parts, chunk_size=PART_BYTES, max_concurrency=PARTS_AT_ONCE)

    def delete(self, names: list[str]) -> None:
        delete_each(names, self._delete)

    def _delete(self, name: str) -> None:
        with _requesting(f"{self.location}/{name}"):
            self._quick.delete(name)


class _Download(io.RawIOBase):
    """Reads an object in parts, so that the timeout does not limit its size."""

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
        content = bytearray(self._size - self._offset)
        return bytes(content[: self.readinto(content)])

    def readinto(self, buffer: Any) -> int:
        size = max(0, min(len(buffer), self._size - self._offset))
        part = self._bucket.read(self._name, self._offset, size) if size else b""
        buffer[: len(part)] = part
        self._offset += len(part)
        return len(part)


@contextmanager
def _requesting(url: str | None = None) -> Iterator[None]:
    """Shorten the errors. A response may repeat the request, with the session token."""
    try:
        yield
    except (BaseError, FileNotFoundError, ValueError) as error:
        text = str(error)
        if status := re.search(r"status code: ((\d+) [\w ]+)", text):
            said = re.search(r"<Code>(\w+)</Code>\s*<Message>([^<]{1,200})", text)
            is_missing = isinstance(error, FileNotFoundError) and "NoSuchBucket" not in text
            number = errno.ENOENT if is_missing else ERRNOS.get(status[2], errno.EIO)
            reason = f"{said[2].rstrip('.')} ({said[1]})" if said else status[1]
            if url and (hint := OF_ONE_OBJECT.get(said[1] if said else status[2])):
                raise ObjectError(number, reason, Hint(hint), url) from None
            raise OSError(number, reason) from None
        if url and (said := re.search(r"for key .*?: (.*) \(code: AccessDenied", text)):
            hint = OF_ONE_OBJECT["AccessDenied"]
            raise ObjectError(errno.EACCES, said[1], Hint(hint), url) from None
        if server := re.search(r"Error performing \w+ (\w+://)(?:[^/@ ]*@)?([^/ ]+)", text):
            causes = re.findall(r'message: "([^"]+)"|(InvalidCertificate)', text)
            cause = "timed out" if "kind: Timeout" in text else "".join(causes[-1:] and causes[-1])
            reason = f"no response from {server[1]}{server[2]}: {cause or 'the request failed'}"
            raise OSError(errno.EHOSTUNREACH, reason) from None
        raise OSError(errno.EINVAL, text.partition("\n")[0][:200]) from None
