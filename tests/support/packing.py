"""The layers in which other tools keep a snapshot, and keys from the real age."""

import shutil
import subprocess
import tarfile
from importlib import import_module
from io import BytesIO
from typing import NamedTuple
from zipfile import ZIP_DEFLATED, ZipFile

import pytest

from conclave.node.storage.snapshot_copy import ZSTD

zstd = import_module(ZSTD)


def tarred(files):
    with tarfile.open(fileobj=(archive := BytesIO()), mode="w") as made:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            made.addfile(entry, BytesIO(content))
    return archive.getvalue()


def zipped(files):
    with ZipFile(archive := BytesIO(), "w", ZIP_DEFLATED) as made:
        for name, content in files.items():
            made.writestr(name, content)
    return archive.getvalue()


def run(program, *arguments, content=None):
    """The output of a program. Without the program, the test is skipped."""
    path = shutil.which(program) or pytest.skip(f"{program} is not installed")
    return subprocess.run([path, *arguments], input=content, capture_output=True, check=True).stdout


class Key(NamedTuple):
    file: str
    public: str

    def encrypted(self, content, *options):
        return run("age", "-r", self.public, *options, content=content)


def new_key(path, kind="classic", passphrase=""):
    """`kind` may also be `post-quantum`, or a type of ssh-keygen."""
    if kind in ("classic", "post-quantum"):
        run("age-keygen", f"-pq={kind != 'classic'}", "-o", path)
        return Key(str(path), run("age-keygen", "-y", path).decode().strip())
    run("ssh-keygen", "-q", "-t", kind, "-N", passphrase, "-C", "the key of ops", "-f", path)
    return Key(str(path), path.with_name(f"{path.name}.pub").read_text().strip())
