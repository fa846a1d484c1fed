"""Keeps the code of a running cluster when its installation is replaced or deleted.

The rule: a process reads an installed file only while the file is unchanged. After that, it reads
the copy that the fork server has made. An import hook applies the rule, and all processes of a
cluster inherit it. So any module may be imported late (ADR 48).

The copy is one file without a name. Native libraries are large, so they are only held
open. The supervisor holds the descriptors, and the other processes open them through /proc.

This file is also the program of a replacement zygote, so it imports only the standard library.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from importlib import import_module
from importlib.machinery import (
    EXTENSION_SUFFIXES,
    ExtensionFileLoader,
    ModuleSpec,
    PathFinder,
    SourceFileLoader,
)
from importlib.util import find_spec, spec_from_file_location
from types import CodeType, ModuleType

PACKAGES = (
    "_cffi_backend",
    "_multiprocess",
    "backports.zstd",
    "bcrypt",
    "botocore",
    "cbor2",
    "conclave",
    "cryptography",
    "dateutil",
    "durationpy",
    "fastcrc",
    "google._upb",
    "google.protobuf",
    "h11",
    "hpack",
    "jmespath",
    "jwt",
    "msgspec",
    "multiprocess",
    "obstore",
    "plyvel",
    "plyvel_next",
    "prometheus_client",
    "psutil",
    "pyrage",
    "six",
    "typing_extensions",
    "urllib3",
    "uvloop",
    "wsproto",
    "yaml",
    "zmq",
)
"""All that a cluster's processes import, besides the standard library. A test checks the list."""
BUNDLES = {"plyvel": "plyvel", "plyvel_next": "plyvel", "zmq": "pyzmq"}
"""Packages whose wheel has native libraries beside the package, in `VALUE*.libs` or `VALUE*.`."""
BOTOCORE_DATA = "botocore/data"
BOTOCORE_SERVICES = ("s3", "signin", "sso", "sso-oidc", "sts")
"""botocore has a directory for each of AWS's hundreds of services. Only these are kept."""
UNUSED_FOLDERS = ("/__pycache__", "/tests", "/tools")
UNUSED_FILES = (".pyi", ".pyx", ".pxd", ".pxi", ".c", ".h", ".proto", ".typed")
MODULE_SUFFIXES = ("/__init__.py", *EXTENSION_SUFFIXES, ".py")
DISK = "/var/tmp"  # noqa: S108 (the file has no name)
"""The first choice for the copy, because /tmp is often in memory."""
OWN_FILE = "conclave/cluster/host/kept_code.py"

Stamp = tuple[int, int, int]
"""A file's size, time of change and inode."""
KeptFile = tuple[str, Stamp, int, int]
"""A file's installed path and stamp, then the descriptor and offset of its kept content."""


class KeptCode:
    """The files of some packages as they once were, and the import hook that loads them."""

    def __init__(self, files: dict[str, KeptFile], holder: int) -> None:
        self.files = files
        """By name, such as `yaml/parser.py`. Empty = nothing is kept."""
        self.holder = holder
        """The pid of the process that has the descriptors."""

    def keep(self, packages: Iterable[str], in_memory: Callable[[str], int]) -> None:
        """Copy the packages, and install the hook. Keeps nothing if the system refuses the copy.

        Args:
            in_memory: `memfd_create`, for a machine without a writable disk.
        """
        for create in (_on_disk, in_memory):
            with suppress(OSError):
                self.files = _copy(packages, create("conclave-code"))
                self.holder = os.getpid()
                sys.meta_path.insert(0, self)
                return

    def descriptors(self) -> set[int]:
        """The descriptors that the holder must leave open."""
        return {descriptor for _, _, descriptor, _ in self.files.values()}

    def unchanged(self, name: str) -> bool:
        """Whether the installation still has this file."""
        path, stamp, _, _ = self.files[name]
        return _has_stamp(path, stamp)

    def read(self, name: str) -> bytes:
        """The kept content of a file."""
        _, (size, _, _), _, offset = self.files[name]
        with open(self._held(name), "rb") as file:
            return os.pread(file.fileno(), size, offset)

    def folder(self, name: str) -> dict[str, bytes]:
        """The kept files below a directory, by the rest of their name, such as `/index.html`."""
        below = (each for each in self.files if each.startswith(f"{name}/"))
        return {each.removeprefix(name): self.read(each) for each in below}

    def script(self) -> bytes:
        """A script like `conclave.start`, which runs a module with the kept code."""
        return self.read(OWN_FILE) + f"_run({self.files!a}, {self.holder}, {sys.path!a})\n".encode()

    def find_spec(
        self, module: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Find a kept module, for `sys.meta_path`.

        Raises:
            ImportError: it is a native library that was overwritten.
        """
        stem = module.replace(".", "/")
        for suffix in MODULE_SUFFIXES:
            if (name := stem + suffix) in self.files:
                loader = (
                    _SourceLoader(module, self, name)
                    if name.endswith(".py")
                    else ExtensionFileLoader(module, self._extension(name))
                )
                return spec_from_file_location(module, loader.path, loader=loader)
        if module in ("backports", "google", "google._upb"):  # namespace packages have no file
            return PathFinder.find_spec(module, path) or ModuleSpec(module, None, is_package=True)
        return None

    def _held(self, name: str) -> str:
        return f"/proc/{self.holder}/fd/{self.files[name][2]}"

    def _extension(self, name: str) -> str:
        """The path from which a native module loads."""
        bundle = f"{name.partition('/')[0]}.libs/"
        needed = [each for each in self.files if each.startswith(bundle)]
        if all(map(self.unchanged, [name, *needed])):
            return self.files[name][0]
        # The linker cannot find deleted libraries, but it uses those that are loaded. They may
        # need each other, so each round loads at least one more.
        for library in needed * len(needed):
            import ctypes

            with suppress(OSError):
                ctypes.CDLL(self._library(library))
        return self._library(name)

    def _library(self, name: str) -> str:
        path, stamp, _, _ = self.files[name]
        if not _has_stamp(self._held(name), stamp):
            raise ImportError(
                f"{path} was overwritten after the cluster had started, "
                "so the cluster needs a restart"
            )
        return self._held(name)


class _SourceLoader(SourceFileLoader):
    """Prefers the installed file, because that has cached bytecode."""

    def __init__(self, module: str, kept: KeptCode, name: str) -> None:
        super().__init__(module, kept.files[name][0])
        self._kept = kept
        self._file = name

    def get_code(self, fullname: str) -> CodeType | None:
        # The check comes last, because an installer may be at work now.
        with suppress(OSError, SyntaxError, ValueError, EOFError):
            code = super().get_code(fullname)
            if self._kept.unchanged(self._file):
                return code
        return compile(self._kept.read(self._file), self.path, "exec", dont_inherit=True)


def _stamp(found: os.stat_result) -> Stamp:
    return found.st_size, found.st_mtime_ns, found.st_ino


def _has_stamp(path: str, stamp: Stamp) -> bool:
    try:
        return _stamp(os.stat(path)) == stamp
    except OSError:
        return False


def _on_disk(_: str) -> int:
    return os.open(DISK, os.O_TMPFILE | os.O_RDWR, 0o600)


def _copy(packages: Iterable[str], copy: int) -> dict[str, KeptFile]:
    """Write the packages' files to a descriptor. A failure closes it."""
    files, offset = {}, 0
    with ExitStack() as opened:
        opened.callback(os.close, copy)
        with open(copy, "wb", buffering=120_000, closefd=False) as output:
            for name, path in (file for package in packages for file in _files_of(package)):
                try:
                    source = os.open(path, os.O_RDONLY)
                except (FileNotFoundError, PermissionError):  # an editor's swap file, for example
                    continue
                stamp = _stamp(os.fstat(source))
                if name.endswith(".so") or ".so." in name:
                    opened.callback(os.close, source)
                    files[name] = (path, stamp, source, 0)
                    continue
                files[name] = (path, stamp, copy, offset)
                try:
                    offset += output.write(os.read(source, stamp[0]))
                finally:
                    os.close(source)
        opened.pop_all()
    return files


def _files_of(package: str) -> Iterator[tuple[str, str]]:
    """The name and path of each file of a package; none if it is not installed."""
    try:
        spec = find_spec(package)
    except ImportError:
        return
    if spec is None:
        return
    if spec.origin and not spec.submodule_search_locations:
        yield os.path.basename(spec.origin), spec.origin
    for folder in spec.submodule_search_locations or ():
        yield from _walk(package.replace(".", "/"), folder)
        if package in BUNDLES:
            site = os.path.dirname(folder)
            for beside in os.listdir(site):
                if beside.startswith(BUNDLES[package]) and beside.endswith((".libs", ".")):
                    yield from _walk(f"{package}.libs", f"{site}/{beside}")


def _walk(name: str, folder: str) -> Iterator[tuple[str, str]]:
    for entry in list(os.scandir(folder)):
        inner = f"{name}/{entry.name}"
        if entry.is_file():
            if not inner.endswith(UNUSED_FILES):
                yield inner, entry.path
        elif name == BOTOCORE_DATA and entry.name not in BOTOCORE_SERVICES:
            continue
        elif entry.is_dir() and not inner.endswith(UNUSED_FOLDERS):
            yield from _walk(inner, entry.path)


def _run(files: dict[str, KeptFile], holder: int, path: list[str]) -> None:
    """The main function of `KeptCode.script`."""
    from runpy import run_module

    sys.meta_path.insert(0, KeptCode(files, holder))
    kept = import_module("conclave.cluster.host.kept_code").KEPT  # this module is `__main__`
    kept.files, kept.holder = files, holder
    sys.path, sys.argv = path, sys.argv[1:]
    run_module(sys.argv[0], run_name="__main__", alter_sys=True)


KEPT = KeptCode({}, 0)
"""The code of this cluster. It is empty in all other processes."""
