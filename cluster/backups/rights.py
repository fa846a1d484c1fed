"""Tries each right that a schedule of backups needs, before it begins.

The trial lists the destination, and writes, reads and deletes one small file. Its name is fixed,
so the files do not pile up where deletion is refused. A multipart upload needs no further right.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from errno import EACCES, EINVAL, ENOTDIR, ENXIO, EPERM, EROFS
from threading import Thread
from typing import TYPE_CHECKING, Final, NamedTuple

from conclave.cluster.backups.destination.errors import DestinationError, hint_of
from conclave.cluster.backups.destination.interface import Destination, destination_at
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, separated
from conclave.cluster.model.location import is_object_url
from conclave.cluster.settings.bucket_variables import own_credentials, variables_for
from conclave.wording import listed

if TYPE_CHECKING:
    from conclave.cluster.settings.config import ClusterConfig

NEW_S: Final = 10.0
KNOWN_S: Final = 3.0
"""The longest wait for the destination of a new schedule, and for that of a restart."""
REFUSALS: Final = (EACCES, EPERM, EROFS, EINVAL, ENOTDIR, ENXIO)
"""The other errors, such as a timeout or a full disk, may end by themselves."""
OF_DIRECTORY: Final = "check the owner and the permissions of the directory"
SPARE_NAMES: Final = 8
CONTENT: Final = b"conclave writes this file to try its rights. You can delete it.\n"


class _Finding(NamedTuple):
    text: str
    hint: Hint
    is_fatal: bool = False
    """No backup can be made, or read back."""
    is_shut_out: bool = False
    """Not even a list is possible. A running supervisor does not take such credentials."""
    is_tried: bool = True


def check_rights(
    wanted: ClusterConfig, stored: ClusterConfig | None, *, is_running: bool = False
) -> list[str]:
    """Return the warnings about the destination of a schedule. One that is already `stored` is
    never refused, because a cluster must start without its backups.

    Args:
        is_running: its supervisor has credentials, so this process need not have any.

    Raises:
        BadRequest: a new schedule would give no backup that can be restored.
    """
    if not wanted.backup_every_ms:
        return []
    location = wanted.backup_to.rstrip("/") or "/"
    is_new = wanted.begins_backups(stored)
    is_held = is_running and is_object_url(location)
    if is_held and not is_new and not own_credentials(variables_for(location, os.environ)):
        return []  # the machine's role, or a default profile, says nothing about the supervisor
    try:
        finding = _within(NEW_S if is_new else KNOWN_S, destination_at(location), is_new=is_new)
    except BadRequest as error:  # such as missing credentials
        if is_new:
            raise
        finding = _Finding(error.message, error.advice, is_shut_out=True)
    if finding and finding.is_fatal and is_new:
        raise BadRequest(finding.text, hint=finding.hint)
    if finding is None or (finding.is_shut_out and is_held):
        return []
    whose = "with the credentials of this command, " if is_held and not is_new else ""
    return [f"{whose}{finding.text}; try: {finding.hint}"]


def check_working(location: str) -> None:
    """Raise `BadRequest` unless backups can be written to a location now, and read back."""
    finding = _try(destination_at(location), is_new=False)
    if finding and (finding.is_fatal or not finding.is_tried):
        raise BadRequest(finding.text, hint=finding.hint)


def _within(limit_s: float, destination: Destination, *, is_new: bool) -> _Finding | None:
    """A disk that hangs blocks a thread for good, so this one is left behind."""
    result = Future[_Finding | None]()

    def run() -> None:
        try:
            result.set_result(_try(destination, is_new=is_new))
        except BaseException as error:
            result.set_exception(error)

    Thread(target=run, name="rights", daemon=True).start()
    try:
        return result.result(limit_s)
    except TimeoutError:
        return _away(destination.location, f"no response within {limit_s:g} s")


def _try(destination: Destination, *, is_new: bool) -> _Finding | None:
    location, name = destination.location, f".conclave-trial-{os.getuid()}"
    if destination.path and not os.path.lexists(destination.path):
        # The first backup creates it. Later, its disk may not be mounted.
        return None if is_new else _away(location, "the directory does not exist")
    refused, names = dict[str, OSError](), set[str]()

    def attempt(right: str, action: Callable[[], object]) -> None:
        try:
            action()
        except OSError as error:
            if error.errno not in REFUSALS:
                raise
            refused[right] = error

    def read() -> None:
        with suppress(FileNotFoundError):  # it was not written, or another trial has deleted it
            destination.read(name, 0, 1)

    try:
        attempt("list", lambda: names.update(destination.sizes()))
        if refused and refused["list"].errno == ENXIO:  # some servers forbid writes to no bucket
            return _refusal(destination, refused)
        attempt("write", lambda: destination.write(name, CONTENT))
        if len(refused) < 2:  # without the right to list, S3 forbids a missing object
            attempt("read", read)
            attempt("delete", lambda: destination.delete([name]))
        if name in names and {"write", "delete"} <= refused.keys():  # a lock may forbid overwriting
            del refused["write"]
            spare = (f"{name}-{number}" for number in range(SPARE_NAMES))
            if unused := next((each for each in spare if each not in names), None):
                attempt("write", lambda: destination.write(unused, CONTENT))
    except OSError as error:
        if refused.keys() <= {"delete"}:
            return _away(location, str(error.strerror), error)
    return _refusal(destination, refused) if refused else None


def _refusal(destination: Destination, refused: dict[str, OSError]) -> _Finding:
    location, first = destination.location, next(iter(refused.values()))
    is_fatal, rights = [*refused] != ["delete"], list[str]()
    for verb, error in refused.items():
        right = error.right if isinstance(error, DestinationError) else None
        rights.append(f"{verb} ({right})" if right else verb)
    result = "the backups cannot work" if is_fatal else "old backups will pile up"
    text = f"{result}, because {location} refuses to {listed(rights)}: {first.strerror}"
    hints = (hint_of(None if destination.path else e, OF_DIRECTORY) for e in refused.values())
    hint = separated("; ", *{str(each): each for each in hints}.values())
    return _Finding(text, hint, is_fatal, "list" in refused)


def _away(location: str, reason: str, error: OSError | None = None) -> _Finding:
    text = f"the rights in {location} could not be tried: {reason}"
    return _Finding(
        text, hint_of(error, "make it available; the schedule keeps trying"), is_tried=False
    )
