"""The *location* of a backup: a path, or the URL of a place in an object store."""

from __future__ import annotations

from typing import Final, NamedTuple


class Store(NamedTuple):
    """A kind of object store."""

    name: str
    form: str
    """Of its URLs, for hints."""


STORES: Final = {"s3": Store("S3", "s3://BUCKET/PREFIX")}
"""The supported ones, by the scheme of their URLs."""


class ObjectUrl(NamedTuple):
    """The parts of `SCHEME://BUCKET/PREFIX`."""

    scheme: str
    bucket: str
    prefix: str
    """Without a `/` at its end. It may be empty, or the name of an object."""


def is_object_url(location: object) -> bool:
    """Whether a value is the URL of a place in one of `STORES`, instead of a path."""
    return isinstance(location, str) and location.startswith(tuple(f"{e}://" for e in STORES))


def split_url(url: str) -> ObjectUrl:
    """The parts of a value for which `is_object_url` holds. They are not checked."""
    scheme, _, rest = url.partition("://")
    bucket, _, prefix = rest.rstrip("/").partition("/")
    return ObjectUrl(scheme, bucket, prefix)
