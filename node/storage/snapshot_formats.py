"""Tells by its first bytes what a file is, and why it is not a snapshot. Pure.

An `Unusable` file may be intact. Any other `ConfigError` about a snapshot means proven damage.
"""

from __future__ import annotations

import re
from typing import Final

from conclave.node.errors import ConfigError
from conclave.store.bolt.page import HEADER, MAGIC
from conclave.store.bolt.reader import newest_meta
from conclave.store.errors import Damaged

START_BYTES: Final = 128 << 10
"""They include the second meta page of a database with the largest pages."""
LAYERS: Final = {
    "tar": rb".{257}ustar(\x0000|  \0)",  # first, because it begins with any name
    "gzip": rb"\x1f\x8b",
    "zstd": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",  # pzstd begins with a skippable frame
    "xz": rb"\xfd7zXZ",
    "bzip2": rb"BZh[1-9]",
    "ZIP": rb"PK\x03\x04|PK\x05\x06",
    "age": rb"age-encryption\.org/|\s*-----BEGIN AGE ENCRYPTED FILE-----",
}
"""The formats that conclave unwraps."""
OTHER_LAYERS: Final = {
    rb"\x04\x22\x4d\x18": ("compressed with lz4", "lz4 -dc"),
    rb"\x78[\x01\x9c\xda]": ("compressed with zlib", "pigz -dzc"),
    rb"\x1f\x9d": ("compressed with compress", "gzip -dc"),
    rb"7z\xbc\xaf": ("a 7z archive", "7z e -so"),
    rb"Rar!\x1a": ("a RAR archive", "unrar p -inul"),
    rb"-----BEGIN PGP|[\x8c\xc3].[\x04\x05]|[\x84\x85\xc1]..?\x03": (
        "encrypted with GPG",
        "gpg -d",
    ),
    rb"Salted__": ("encrypted with openssl enc", ""),
}
"""Each has a description, and the command that writes its content to stdout."""
SNAPSHOT_NAME: Final = re.compile(
    r"(?<![0-9a-f]{16}-[0-9a-f]{16})\.(db|snap)(\.(gz|zst|xz|bz2|age))*$"
    r"|(^|/)(etcd-snapshot|on-demand)-[^/]+-\d{10}(\.zip)?$"
)
"""etcd's own `TERM-INDEX.snap` has no keys. The names of k3s and RKE2 have no suffix."""
LATER_CHANGES: Final = {
    r"changes/[^/]+/[^/]+": "the recorded changes of scheduled backups",
    r"Incr-\d+-\d+-\d+[^/]*": "delta snapshots of etcd-backup-restore",
    r"[0-9a-f]{16}-[0-9a-f]{16}\.wal": "the write-ahead log of etcd",
}
"""Files that may have later writes than the snapshot beside them."""
UNWRAP_HINT: Final = "unpack it, and name the snapshot"
IDENTITY_HINT: Final = "add --identity FILE, with the private key that age-keygen has written"
SNAPSHOT_HINT: Final = "name a file from snapshot save or from etcdctl snapshot save"


class Unusable(ConfigError):
    """A file cannot be used as it is, but nothing shows that it is damaged."""

    def __init__(self, message: str, hint: str = UNWRAP_HINT) -> None:
        super().__init__(message)
        self.hint = hint


class NotSnapshot(Unusable):
    """The content is something else."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name} is not an etcd snapshot: {reason}", SNAPSHOT_HINT)


class Empty(NotSnapshot):
    """A stream may be empty because the program that writes it has failed."""

    def __init__(self, name: str) -> None:
        Unusable.__init__(self, f"{name} is empty", "check the program that has written it")


class OtherLayer(Unusable):
    """Another program has to unwrap the file. `command` writes its content to stdout."""

    def __init__(self, message: str, command: str) -> None:
        super().__init__(message)
        self.command = command


class Encrypted(Unusable):
    """The file is encrypted with age, and there is no key."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} is encrypted", IDENTITY_HINT)


def unreadable(name: str, error: OSError) -> Unusable:
    """The error for a file that cannot be opened or read."""
    return Unusable(f"cannot read {name}: {error.strerror}", "check its path, permissions and disk")


def layer_of(start: bytes) -> str | None:
    """The key in `LAYERS` for a file with these first `START_BYTES`."""
    return next((name for name, magic in LAYERS.items() if re.match(magic, start, re.S)), None)


def is_database(start: bytes) -> bool:
    """Whether it is a bbolt file, which may be damaged."""
    if layer_of(start):  # an archive may have a database at the offset of a meta page
        return False
    try:
        newest_meta(start)
    except Damaged:
        return start.startswith(MAGIC.to_bytes(4, "little"), HEADER.size)
    return True


def refusal_of(start: bytes, name: str, *, is_outermost: bool) -> ConfigError:
    """The error for content that is neither a database nor one of `LAYERS`."""
    if not start:
        return Empty(name)
    if not any(start[:512]):
        return ConfigError(f"{name} is not an etcd snapshot: it begins with zeros")
    for magic, (what, command) in OTHER_LAYERS.items():
        if re.match(magic, start, re.S):
            text = f"{name} is {what}, which conclave cannot read"
            return OtherLayer(text, command) if command and is_outermost else Unusable(text)
    if start.startswith(b"SQLite format 3"):
        return NotSnapshot(name, "it is a database of SQLite")
    if re.search(rb"[\0-\x08\x0e-\x1a]", start):
        return NotSnapshot(name, "its format is unknown")
    return NotSnapshot(name, "it is a text file")


def is_named_like_snapshot(path: str) -> bool:
    """Such a file counts even if it is damaged, so that an older one is not taken in silence."""
    return not is_hidden(path) and bool(SNAPSHOT_NAME.search(path))


def is_hidden(path: str) -> bool:
    """k3s and macOS keep metadata in hidden files with the name of the snapshot."""
    return bool(re.search(r"(^|/)\.[^./]", path))


def later_changes_in(path: str) -> str | None:
    """The description of a file from `LATER_CHANGES`."""
    return next((v for k, v in LATER_CHANGES.items() if re.search(f"(^|/){k}$", path)), None)
