"""The errors of the store.

- `StoreError` at start: this member does not serve.
- `NotFreed`: a compaction was not begun or not completed, and the member continues.
- `QueueFull`: the writer is behind, the caller tries again later.
- `InvariantViolated`: a bug. The state of the process cannot be trusted, so only the `__main__`
  module catches it.

A failed *write* has no class here, because the writer ends the process (`store.writer`).
"""

from pathlib import Path


class InvariantViolated(Exception):
    """A bug in the code, not an error in its input. The process must end without writing
    anything."""


def check(condition: bool, message: str, *facts: object) -> None:
    """Raise if `condition` is false. Unlike `assert`, it also works under `python -O`.

    Pass a constant `message`, and values as `facts`, so that a successful check formats nothing.

    Raises:
        InvariantViolated: `condition` is false.
    """
    if not condition:
        raise InvariantViolated(" ".join((message, *map(repr, facts))))


class StoreError(Exception):
    """Base class of the errors that the disk or the operator can cause."""


class NotFreed(StoreError):
    """A compaction has not freed the space of deleted records. The database is intact."""


class StillRead(NotFreed):
    """A snapshot or a scan is older than the deletions."""

    def __init__(self) -> None:
        super().__init__("a transfer of a snapshot, or another long read, still needs the old data")


class Damaged(StoreError):
    """Bytes on disk differ from what was written: a wrong checksum, a gap, or a value out of
    range."""

    def __init__(self, what: str) -> None:
        super().__init__(what)
        self.what = what


class Quarantined(StoreError):
    """This member's data cannot be trusted, so the member must not vote, acknowledge or serve.

    Only the operator may overrule this. The host can rejoin under a new member ID with an empty
    directory.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class DiskFailed(StoreError):
    """The files could not be opened: permissions, space, too many open files, a failing device.

    The data may be intact, and the start may succeed once the cause is removed.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class FormatTooNew(StoreError):
    """A newer release wrote this directory."""

    def __init__(self, found: int, supported: int) -> None:
        super().__init__(
            f"the data directory has format {found}, but this release supports up to {supported}; "
            "use the release that wrote it, or a newer one"
        )
        self.found = found
        self.supported = supported


class DirectoryHeld(StoreError):
    """Another process uses the data directory. `holder` is its PID, or 0 if it is unknown."""

    def __init__(self, path: Path, holder: int) -> None:
        super().__init__(f"{path} is in use by process {holder}")
        self.path = path
        self.holder = holder


class QueueFull(StoreError):
    """Too many batches wait for the disk. The refused batch was not queued."""

    def __init__(self, batches: int, bytes_queued: int) -> None:
        super().__init__(f"{batches} batches ({bytes_queued} bytes) are waiting for the disk")
        self.batches = batches
        self.bytes_queued = bytes_queued
