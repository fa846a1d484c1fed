"""The *location* of a backup: a path, or the URL of a place in an object store. Pure.

As for scp and rsync, a colon before the first slash makes a name remote. The colons of a time of
day do not count. Backups in a directory with such a name would be lost with the machine.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import quoted


class Store(NamedTuple):
    """A kind of object store."""

    name: str
    form: str
    """Of its URLs, for hints."""
    variable_prefix: str
    endpoint_variable: str
    package: str
    extra: str
    """Of conclave. It installs the package."""


STORES: Final = {
    "s3": Store("S3", "s3://BUCKET/PREFIX", "AWS_", "AWS_ENDPOINT_URL", "botocore", "s3"),
    "az": Store(
        "Azure",
        "az://CONTAINER/PREFIX",
        "AZURE_STORAGE_",
        "AZURE_STORAGE_ENDPOINT",
        "obstore",
        "azure",
    ),
}
"""The supported ones, by the scheme of their URLs."""
STDIN: Final = "/dev/stdin"
ALIASES: Final = {
    **dict.fromkeys(("s3a", "s3n"), "s3"),
    "gcs": "gs",
    **dict.fromkeys(("azure", "abs"), "az"),
}
"""The schemes of Hadoop, restic and others."""
STRAY: Final = " \t\r\n\xa0\u200b\ufeff'\"`<>\u2018\u2019\u201c\u201d"
"""Characters that remain around a value from a template, a web page or a file of variables."""
TIME: Final = re.compile(r"(?:(?<![a-z\d])|(?<=\dT))\d+(?::\d\d)+(?!\d)", re.IGNORECASE)
HOST: Final = re.compile(
    r"[\d.]+\.\d+\.\d+\.\d+:.*|.+@.+\.[a-z]+:.*"
    r"|.+\.(amazonaws\.com|googleapis\.com|core\.windows\.net|cloudflarestorage\.com)",
    re.IGNORECASE,
)
"""Its port may look like a time, or it has no colon at all."""
SHARE: Final = re.compile(r"//[^/]|\\")
"""A shell removes one of the two backslashes of a share."""
MISSPELLED_URL: Final = re.compile(r"(?:arn:[\w-]+:)?(\w+)(?::+/*|;?//)(.*)", re.DOTALL)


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


def check_spelling(location: str) -> None:
    """Raise `BadRequest` if a location looks remote, and is not exactly a URL of `STORES`. Call it
    before a path is made absolute."""
    bare = location.strip(STRAY)
    if bare == location if is_object_url(location) else not _looks_remote(bare):
        return
    shown = re.sub(r"(?<=:)[^@]*(?=@)|(?<=\?).+", "…", location)  # a password, or a signature
    if (url := _meant_url(bare)) and shown == location:
        advice = f"use {quoted(url)}"
        if bare.startswith(url.replace("://", ":/")):
            advice += ", and in Python a str, because a Path drops a slash"
    elif bare.lower().startswith("file:/"):
        advice = f"use the path {quoted('/' + bare[5:].lstrip('/'))}"
    else:
        advice = f"use {' or '.join(each.form for each in STORES.values())}"
        if re.match("https?:", bare, re.IGNORECASE):
            advice += ", with the server in AWS_ENDPOINT_URL; or download the file"
        elif re.match("gc?s:", bare, re.IGNORECASE):
            advice += "; Google's store has an S3 API, for AWS_ENDPOINT_URL and an HMAC key"
        else:
            advice += "; or mount that place, and name the mount point"
    if location.startswith("//"):
        advice += "; a local path begins with one slash"
    elif "://" not in location:
        advice += f"; for a local path, use {quoted(f'./{shown}')}"
    raise BadRequest(f"{shown!r} looks remote, but is not a supported URL", hint=advice)


def remote_part(path: str) -> str | None:
    """The name in an absolute path that `check_spelling` would refuse at its beginning."""
    names = (each for each in path.split("/") if "=" not in each)  # as in the mounts of GVfs
    return next((e for e in names if _is_remote(e.strip(STRAY)) or SHARE.match(e)), None)


def _looks_remote(text: str) -> bool:
    lacks_colon = re.match(r"(s3|gs|az|https?);?//", text, re.IGNORECASE)
    return bool(SHARE.match(text) or lacks_colon) or _is_remote(text.partition("/")[0])


def _is_remote(name: str) -> bool:
    return ":" in TIME.sub("", name) or bool(HOST.fullmatch(name))


def _meant_url(text: str) -> str | None:
    """The URL of one of `STORES` in another spelling. restic has the server in its own."""
    if not (found := MISSPELLED_URL.fullmatch(text)):
        return None
    scheme, rest = ALIASES.get(found[1].lower(), found[1].lower()), found[2].replace(":/", "/", 1)
    is_bucket = re.match(r"[\w.-]+(/|$)", rest) and not re.match("https?/", rest)
    if scheme in STORES and is_bucket and not HOST.fullmatch(rest.partition("/")[0]):
        return f"{scheme}://{rest}"
    return None
