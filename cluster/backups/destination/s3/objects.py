"""A `Destination` in an S3 bucket.

Each request has a signed SHA-256 of its body, so the server refuses an upload that was altered.
"""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import IO, Any, Final

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from conclave import progress
from conclave.cluster.backups.destination.bucket import Bucket
from conclave.cluster.backups.destination.errors import (
    DestinationError,
    ObjectError,
    delete_each,
)
from conclave.cluster.backups.destination.s3 import failures, transport
from conclave.cluster.backups.destination.s3.session import Session
from conclave.cluster.model.hints import Hint
from conclave.progress import UPLOADING

PART_BYTES = 16 << 20
"""S3 permits 10,000 parts, so a file may have 156 GiB."""
DELETIONS_MAX: Final = 1_000
"""Of one request."""
GET: Final = "s3:GetObject"
PUT: Final = "s3:PutObject"
DELETE: Final = "s3:DeleteObject"
LIST: Final = "s3:ListBucket"


class S3Bucket(Bucket):
    """See `Destination`. It raises `DestinationError` at once if the variables do not suffice."""

    def __init__(self, url: str) -> None:
        super().__init__(url)
        self._session = Session(self.location)

    @contextmanager
    def _requesting(self, action: str, name: str | None = None) -> Iterator[Any]:
        """Yield the client. A refusal may concern only the object `name`."""
        client = self._session.client()
        try:
            yield client
        except ClientError as error:
            raise self._refusal(error.response, action, name) from None
        except (BotoCoreError, ResponseParserError) as error:
            raise failures.no_response(error, self._session, client.meta.endpoint_url) from None

    def _refusal(self, response: dict[str, Any], action: str, name: str | None) -> OSError:
        url = name and f"{self.location}/{name}"
        error = failures.refusal(response, self._session, action, url)
        if name and action == GET and failures.status_of(response) == 500:
            return self._lost(name, str(error.strerror))
        return error

    def _lost(self, name: str, reason: str) -> ObjectError:
        """The error for an object that the server fails to send. It raises if a list fails too."""
        self._page(self._key(name))
        return ObjectError(errno.EIO, reason, Hint("check the server"), f"{self.location}/{name}")

    def _page(self, start: str, **position: str) -> Any:
        with self._requesting(LIST) as client:
            return client.list_objects_v2(
                Bucket=self._bucket, Prefix=start, Delimiter="/", **position
            )

    def _list(self, start: str) -> Iterator[tuple[str, int | None]]:
        position: dict[str, str] = {}
        while True:
            page = self._page(start, **position)
            yield from ((each["Key"], each["Size"]) for each in page.get("Contents", ()))
            yield from ((each["Prefix"], None) for each in page.get("CommonPrefixes", ()))
            if not page.get("IsTruncated"):
                return
            if (token := page.get("NextContinuationToken")) in (None, "", *position.values()):
                raise _unsupported("the server does not continue a list")
            position = {"ContinuationToken": token}

    def _get(self, name: str, start: int, size: int) -> Any:
        """The response, whose body the caller closes; None = the object ends before `start`."""
        with self._requesting(GET, name) as client:
            try:
                wanted = f"bytes={start}-{start + size - 1}"
                return client.get_object(Bucket=self._bucket, Key=self._key(name), Range=wanted)
            except ClientError as error:
                if failures.status_of(error.response) == 416:
                    return None
                raise

    def _size(self, name: str) -> int:
        """The response to HEAD would not say why an object is refused."""
        if (response := self._get(name, 0, 1)) is None:
            return 0
        try:
            with closing(response["Body"]) as body, self._requesting(GET, name):
                body.read(2)  # at its end, the connection stays open
                body.read(1)  # only this one notices a missing byte
        except failures.BrokenOff:
            self.read(name, 0, 1)  # it tells a lost object from a broken connection
        total = response.get("ContentRange", "").rpartition("/")[2]
        return int(total or response["ContentLength"])

    def _read_some(self, name: str, start: int, size: int) -> Iterator[bytes]:
        """A connection that breaks is replaced. A server that has lost the object's content may
        notice that only after the headers, and then breaks each one at the same place."""
        end, broken_at = start + size, None
        while start < end and (response := self._get(name, start, end - start)):
            asked = start
            try:
                with closing(response["Body"]) as body, self._requesting(GET, name):
                    if "ContentRange" not in response and (
                        start or response["ContentLength"] > size
                    ):
                        raise _unsupported("the server does not send parts of objects")
                    for piece in body.iter_chunks(transport.STEP_BYTES):
                        start += len(piece)
                        yield piece
                    return
            except DestinationError as error:
                if start == asked and not isinstance(error, failures.BrokenOff):
                    raise
                if start == broken_at:
                    raise self._lost(name, "each response breaks off") from None
                broken_at = start

    def write(self, name: str, content: bytes) -> None:
        with self._requesting(PUT) as client:
            client.put_object(Bucket=self._bucket, Key=self._key(name), Body=content)

    def adopt(self, file: Path, name: str) -> None:
        size = file.stat().st_size
        with open(file, "rb") as content:
            if size > PART_BYTES:
                self._upload_parts(content, size, name)
            else:
                with _reporting(0, size):
                    self.write(name, content.read())

    def _upload_parts(self, content: IO[bytes], size: int, name: str) -> None:
        upload, parts = {"Bucket": self._bucket, "Key": self._key(name)}, []
        with self._requesting(PUT) as client:
            upload["UploadId"] = client.create_multipart_upload(**upload)["UploadId"]
        try:
            for number, start in enumerate(range(0, size, PART_BYTES), 1):
                with self._requesting(PUT) as client, _reporting(start, size):
                    body = content.read(PART_BYTES)
                    tag = client.upload_part(**upload, PartNumber=number, Body=body)["ETag"]
                parts.append({"PartNumber": number, "ETag": tag})
            with self._requesting(PUT) as client:
                client.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        except BaseException as error:
            if getattr(error, "errno", None) != errno.EHOSTUNREACH:
                with suppress(OSError), self._requesting(PUT) as client:
                    client.abort_multipart_upload(**upload)  # the parts cost money
            raise

    def delete(self, names: list[str]) -> None:
        outcomes: dict[str, OSError | None] = {}
        for first in range(0, len(names) if len(names) > 1 else 0, DELETIONS_MAX):
            outcomes |= self._delete_many(names[first : first + DELETIONS_MAX])

        def settle(name: str) -> None:
            with suppress(FileNotFoundError):
                if name not in outcomes:
                    with self._requesting(DELETE, name) as client:
                        client.delete_object(Bucket=self._bucket, Key=self._key(name))
                elif error := outcomes[name]:
                    raise error

        delete_each(names, settle)

    def _delete_many(self, names: list[str]) -> dict[str, OSError | None]:
        """The outcomes that the server reports. Some servers delete only single objects."""
        by_key, response = {self._key(name): name for name in names}, dict[str, Any]()
        with self._requesting(DELETE) as client, suppress(ClientError, ResponseParserError):
            objects = [{"Key": key} for key in by_key]
            response = client.delete_objects(Bucket=self._bucket, Delete={"Objects": objects})
        outcomes: dict[str, OSError | None] = {}
        for each in (*response.get("Deleted", ()), *response.get("Errors", ())):
            if (name := by_key.get(each.get("Key"))) and each.get("Code") in (None, "AccessDenied"):
                outcomes[name] = each.get("Code") and self._refusal({"Error": each}, DELETE, name)
        return outcomes


@contextmanager
def _reporting(before: int, total: int) -> Iterator[None]:
    """Report the bytes that a block uploads, after `before` others."""
    token = transport.on_sent.set(lambda sent: progress.report(UPLOADING, before + sent, total))
    try:
        yield
    finally:
        transport.on_sent.reset(token)


def _unsupported(reason: str) -> DestinationError:
    return DestinationError(errno.EINVAL, reason, Hint("check AWS_ENDPOINT_URL, and any proxy"))
