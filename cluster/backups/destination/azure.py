"""A `Destination` in a container of Azure Blob Storage, through obstore.

obstore limits the time of a whole upload request, not its progress. So files go in small blocks.
"""

from __future__ import annotations

import errno
import os
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from io import BytesIO
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

from obstore.exceptions import BaseError
from obstore.store import AzureStore

from conclave import progress
from conclave.cluster.backups.destination import bucket
from conclave.cluster.backups.destination.bucket import (
    Bucket,
    check_endpoint,
    exporting,
    first_variable,
    invalid,
    safe_reason,
)
from conclave.cluster.backups.destination.errors import DestinationError, ObjectError, delete_each
from conclave.cluster.model.hints import Hint
from conclave.cluster.process import backup_credentials

BLOCK_BYTES: Final = 1 << 20
"""Azure permits 50,000 blocks, so a file may have 48 GiB."""
BLOCK_S: Final = 140.0
"""Time limit of one block, which is enough for 64 kbit/s."""
SMALL_BYTES: Final = 64 << 10
"""A smaller upload has the limit of the other requests."""
RETRIES: Final = 2
KEYS: Final = "export AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY"
REJECTED: Final = ("AuthenticationFailed", "InvalidAuthenticationInfo", "AuthorizationFailure")
SERVER_HINT: Final = Hint("check the server, the network and AZURE_STORAGE_ENDPOINT")


class Account(NamedTuple):
    """A storage account."""

    name: str
    endpoint: str
    key: str


def account_of_environment() -> Account:
    """The variables are those of Azure's command line. No other source is asked."""
    text = first_variable("AZURE_STORAGE_CONNECTION_STRING") or ""
    parts = dict(each.strip().partition("=")[::2] for each in text.split(";"))

    def value(part: str, *names: str) -> str | None:
        return parts.get(part) or first_variable(*(f"AZURE_STORAGE_{each}" for each in names))

    name = value("AccountName", "ACCOUNT", "ACCOUNT_NAME")
    key = value("AccountKey", "KEY", "ACCOUNT_KEY")
    if not (name and key):
        raise DestinationError(
            errno.EACCES, "the storage account or its key is not set", exporting(KEYS)
        )
    if not re.fullmatch("[a-z0-9]{3,24}", name):
        raise invalid("the name of the storage account is not valid", KEYS)
    try:
        b64decode(key, validate=True)
    except ValueError:
        raise invalid("the key of the storage account is not base64", KEYS) from None
    usual = f"https://{name}.blob.{parts.get('EndpointSuffix', 'core.windows.net')}"
    endpoint = value("BlobEndpoint", "ENDPOINT") or usual
    check_endpoint("AZURE_STORAGE_ENDPOINT", endpoint)
    return Account(name, endpoint, key)


class AzureContainer(Bucket):
    """See `Destination`. It raises `DestinationError` at once if the variables do not suffice."""

    def __init__(self, url: str) -> None:
        super().__init__(url)
        self._account = account_of_environment()
        self._stores: dict[float, AzureStore] = {}
        """For that account, by the time limit."""

    def _store(self, limit_s: float) -> AzureStore:
        backup_credentials.catch_up()
        if (account := account_of_environment()) != self._account:
            self._account, self._stores = account, {}
        if limit_s not in self._stores:
            key: Any = {"access_key": account.key, "expires_at": None}  # excludes other sources
            stall = timedelta(seconds=bucket.STALL_S)
            self._stores[limit_s] = AzureStore(
                self._bucket,
                account_name=account.name,
                endpoint=account.endpoint,
                credential_provider=lambda: key,
                client_options={
                    "allow_http": True,
                    "connect_timeout": stall,
                    "read_timeout": timedelta(seconds=limit_s),
                    "timeout": timedelta(days=1),
                },
                retry_config={"max_retries": RETRIES, "retry_timeout": 2 * stall},
            )
        return self._stores[limit_s]

    @contextmanager
    def _requesting(
        self, name: str | None = None, *, is_large: bool = False
    ) -> Iterator[AzureStore]:
        """Yield the client. A refusal may concern only the object `name`."""
        try:
            yield self._store(BLOCK_S if is_large else bucket.STALL_S)
        except (BaseError, FileNotFoundError, ValueError) as error:
            raise self._explained(str(error), name and f"{self.location}/{name}") from None

    def _explained(self, text: str, url: str | None) -> OSError:
        """obstore has its errors only as text."""
        if path := re.search(r"invalid path: ([^\n]*)", text):
            reason = f"a blob of another program is in the way: {safe_reason(path[1], ())}"
            return DestinationError(errno.EINVAL, reason, Hint("rename it, or use another prefix"))
        if not (status := re.search(r"(?:status code: |\(code: )(\d{3})", text)):
            server = self._account.endpoint
            causes = re.findall(r'message: "([^"]+)"|(InvalidCertificate|Time(?:d)?[oO]ut)', text)
            why = "".join(causes[-1]) if causes else "the request has failed"
            if why == "InvalidCertificate":
                return invalid(f"the certificate of {server} is unknown", "export SSL_CERT_FILE")
            return DestinationError(
                errno.EHOSTUNREACH, f"no response from {server}: {why}", SERVER_HINT
            )
        said = re.search(r"<Code>(\w+)</Code>\s*<Message>([^<\n]*)", text)
        code, message = said.groups() if said else (status[1], "it is refused")
        reason = f"{safe_reason(message, [self._account.key])} ({code})"
        if code in REJECTED or status[1] == "401":
            return DestinationError(errno.EACCES, reason, exporting(f"{KEYS} with a new value"))
        if code == "ContainerNotFound" or (status[1] == "404" and not url):
            return DestinationError(errno.ENXIO, reason, Hint("create the container"))
        if status[1] == "404":
            return FileNotFoundError(errno.ENOENT, reason)
        if status[1] >= "500" or status[1] in ("408", "429"):
            return DestinationError(errno.EIO, reason, SERVER_HINT)
        hint = Hint("check the blob's access tier, its lease, and any immutability policy")
        if url:
            return ObjectError(errno.EACCES, reason, hint, url)
        return DestinationError(errno.EACCES, reason, hint)

    def _list(self, start: str) -> Iterator[tuple[str, int | None]]:
        with self._requesting() as store:
            found = store.list_with_delimiter(start or None)
        yield from ((each["path"], each["size"]) for each in found["objects"])
        yield from ((each, None) for each in found["common_prefixes"])

    def _get(self, name: str, start: int, size: int) -> Any:
        """The response; None = the blob is empty, and so has no range."""
        try:
            with self._requesting(name) as store:
                return store.get(self._key(name), options={"range": (start, start + size)})
        except DestinationError:
            with suppress(OSError), self._requesting(name) as store:
                if store.head(self._key(name))["size"] == 0:
                    return None
            raise

    def _size(self, name: str) -> int:
        return 0 if (response := self._get(name, 0, 1)) is None else int(response.meta["size"])

    def _read_some(self, name: str, start: int, size: int) -> Iterator[bytes]:
        if (response := self._get(name, start, size)) is not None:
            with self._requesting(name):
                yield from map(bytes, response.stream(min_chunk_size=SMALL_BYTES))

    def write(self, name: str, content: bytes) -> None:
        self._upload(name, BytesIO(content), len(content))

    def adopt(self, file: Path, name: str) -> None:
        with open(file, "rb") as content:
            self._upload(name, content, os.fstat(content.fileno()).st_size)

    def _upload(self, name: str, content: IO[bytes], size: int) -> None:
        report = progress.current_listener()

        def blocks() -> Iterator[bytes]:
            while block := content.read(BLOCK_BYTES):
                yield block
                report(progress.Step(progress.UPLOADING, content.tell(), size))

        with self._requesting(is_large=size > SMALL_BYTES) as store:
            if size <= BLOCK_BYTES:
                store.put(self._key(name), content.read(), use_multipart=False)
            else:
                store.put(self._key(name), blocks(), chunk_size=BLOCK_BYTES, max_concurrency=1)

    def delete(self, names: list[str]) -> None:
        delete_each(names, self._delete)

    def _delete(self, name: str) -> None:
        with suppress(FileNotFoundError), self._requesting(name) as store:
            store.delete(self._key(name))
