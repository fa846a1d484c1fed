"""Checks the settings of scheduled backups. All checks raise `BadRequest`."""

from __future__ import annotations

import os
import re
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Final

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.location import STORES, check_spelling, is_object_url, split_url

EVERY_MS_MAX: Final = 366 * 86_400_000
KEEP_MAX: Final = 10_000
LAG_MS_MIN: Final = 200
LAG_MS_MAX: Final = 3_600_000
LAG_MS: Final = 1_000
S3_LAG_MS: Final = 10_000
"""S3 charges for each request."""
BUCKET: Final = re.compile(r"[A-Za-z0-9][\w.-]{1,254}", re.ASCII)


def lag_max_ms(lag_ms: int, location: str) -> int:
    """The value of `--backup-lag`, or its default."""
    return lag_ms or (S3_LAG_MS if is_object_url(location) else LAG_MS)


def check_schedule(every_ms: int, keep: int, lag_ms: int) -> None:
    if every_ms and not 1_000 <= every_ms <= EVERY_MS_MAX:
        raise BadRequest(f"--backup-every {every_ms}ms: use 1s to 366 days, or 0 for never")
    if not 0 <= keep <= KEEP_MAX:
        raise BadRequest(f"--backup-keep {keep}: use 1 to {KEEP_MAX}, or auto")
    if lag_ms and not LAG_MS_MIN <= lag_ms <= LAG_MS_MAX:
        raise BadRequest(f"--backup-lag {lag_ms}ms: use {LAG_MS_MIN}ms to 1h")


def absolute_location(location: str | os.PathLike[str]) -> str:
    """A URL, or the absolute form of a path that a user has given. A file in the working directory
    may have any name."""
    if "/" in (text := os.fspath(location)) or not os.path.isfile(text):
        check_spelling(text)
    return text if is_object_url(text) else os.path.abspath(text)


def check_location(location: str, *, is_required: bool) -> None:
    """Check only the form of `--backup-to`."""
    if "\0" in location:
        raise BadRequest(f"--backup-to {location!r} is not a valid path")
    if is_required and not location:
        raise BadRequest(
            "--backup-every requires --backup-to",
            hint="add --backup-to DIR, preferably on another disk than the data",
        )
    if is_object_url(location):
        check_object_url(location)


def check_object_url(url: str) -> None:
    """The message does not repeat the URL, which may have a password."""
    scheme, bucket, prefix = split_url(url)
    store = STORES[scheme]
    if "@" in url and ":" in bucket:
        raise BadRequest(
            f"an {store.name} URL must not contain credentials",
            hint=f"use {store.form}, and export the key in {store.variable_prefix}* variables",
        )
    has_bad_part = prefix and {"", ".", ".."} & {*prefix.split("/")}
    if not BUCKET.fullmatch(bucket) or has_bad_part or not prefix.isprintable() or "?" in prefix:
        raise BadRequest(
            f"the {store.name} URL is not valid",
            hint=f"use {store.form}; for another server, export {store.endpoint_variable}",
        )


def check_client(url: str) -> None:
    """Check that this installation can send requests for a URL."""
    check_object_url(url)
    store = STORES[split_url(url).scheme]
    _require_extra(url, store.package, store.extra)


def age_library() -> ModuleType:
    """The package pyrage."""
    _require_extra("encryption", "pyrage", "age")
    return import_module("pyrage")


def _require_extra(what: str, package: str, extra: str) -> None:
    from importlib.util import find_spec  # few commands need it

    if find_spec(package) is None:
        hint = f"install conclave with the extra {extra}: pip install '.[{extra}]'"
        raise BadRequest(f"{what} requires the package {package}", hint=hint)


def check_outside(directory: str, data: Path) -> None:
    """Check that the backups in a directory would survive the loss of a data directory."""
    if not os.path.isabs(directory):
        raise BadRequest(f"backup_to must be an absolute path, not {directory!r}")
    if Path(os.path.realpath(directory)).is_relative_to(os.path.realpath(data)):
        raise BadRequest(
            f"--backup-to {directory} is inside the data directory {data}",
            hint="use a directory outside of it, preferably on another disk",
        )


def check_writable(location: str, data: Path) -> None:
    """Check a new `--backup-to`, without a request."""
    check_spelling(location)
    if is_object_url(location):
        check_client(location)
        return
    check_outside(location, data)
    directory = Path(location)
    existing = next(each for each in (directory, *directory.parents) if os.path.lexists(each))
    if not (os.path.isdir(existing) and os.access(existing, os.W_OK | os.X_OK)):
        raise BadRequest(
            f"--backup-to {directory}: {existing} is not a writable directory",
            hint="mount its disk or change its permissions, or use another directory",
        )
