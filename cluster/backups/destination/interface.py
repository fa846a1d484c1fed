"""The operations on the files of a destination."""

from __future__ import annotations

from contextlib import AbstractContextManager
from pathlib import Path
from typing import IO, Protocol

from conclave.cluster.backups.destination.directory import Directory
from conclave.cluster.backups.destination.errors import DestinationError
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.location import is_object_url, split_url
from conclave.cluster.settings.backups import check_client


class Destination(Protocol):
    """Names are relative, with `/` after a folder. A file appears whole or not at all, and is
    durable when its method returns. All methods may raise `OSError`, with a `strerror`.

    An `errors.ObjectError` concerns only the named file, and so does `FileNotFoundError`. Reads
    from the stream of `opened` raise them too."""

    location: str
    """As the user has named it, without a `/` at the end."""
    path: Path | None
    """None = it is not a directory."""

    def sizes(self, folder: str = "") -> dict[str, int]:
        """The regular files in a folder, without those in its subfolders."""

    def folders(self, folder: str) -> list[str]:
        """The subfolders of a folder."""

    def read(self, name: str, start: int, size: int) -> bytes:
        """A part of a file. It begins within the file, and may be cut short by its end."""

    def opened(self, name: str) -> AbstractContextManager[IO[bytes]]:
        """A file as a stream that can seek."""

    def write(self, name: str, content: bytes) -> None:
        """Write a small file. In a directory, its folder must exist."""

    def adopt(self, file: Path, name: str) -> None:
        """Take over a file that was synced. For a directory, it is on the same disk."""

    def delete(self, names: list[str]) -> None:
        """Delete files, in their order. They need not exist.

        Raises:
            NotDeleted: some have stayed. All names were tried.
        """


def destination_at(location: str) -> Destination:
    """The destination with an absolute path, or the URL of an object store.

    Raises:
        BadRequest: the object store cannot be used with this installation and these variables.
    """
    if not is_object_url(location):
        return Directory(Path(location))
    check_client(location)
    try:
        return _bucket_at(location)
    except DestinationError as error:
        raise BadRequest(f"cannot use {location}: {error.strerror}", hint=error.hint) from None


def _bucket_at(url: str) -> Destination:
    """The libraries are optional, and slow to load."""
    if split_url(url).scheme == "az":
        from conclave.cluster.backups.destination.azure import AzureContainer

        return AzureContainer(url)
    from conclave.cluster.backups.destination.s3.objects import S3Bucket

    return S3Bucket(url)
