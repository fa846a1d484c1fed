"""Finds an etcd: the one that the user names, or the one on PATH if it keeps its writes.

The supervisor signals and measures the process that it starts. So it runs no script, whose process
need not be etcd's.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from typing import Final, NamedTuple

from conclave.cluster.model.errors import StartFailed
from conclave.cluster.model.hints import Hint, command

VARIABLE: Final = "CONCLAVE_ETCD"
"""The default of `--etcd`, also for drills, searches and fixtures."""
MAGIC: Final = b"\x7fELF"
FLAG: Final = re.compile(r"^\s+--([a-z0-9-]+)", re.MULTILINE)
VERSION: Final = re.compile(r"^etcd Version: ((\d+)\.(\d+)\.(\d+)\S*)", re.MULTILINE)
FIRST_SUPPORTED: Final = (3, 5, 0)
FIRST_SAFE: Final = (3, 5, 6)
"""Before it, a kill can lose writes (up to 3.5.2), or apply them twice during a defragmentation."""
HINT: Final = Hint(
    "put etcd 3.5.6 or later first on PATH (https://etcd.io/docs/latest/install/), or name its "
    "binary: ",
    command("up", etcd="PATH"),
    f", `etcd` under `settings` in a drill file, or {VARIABLE}",
)


class Release(NamedTuple):
    """The version of an etcd."""

    numbers: tuple[int, ...]
    text: str


class Etcd(NamedTuple):
    """A program that can be a member."""

    path: str
    release: Release


def find_etcd(wanted: str) -> Etcd:
    """Choose and check an etcd. `wanted` is its path; "" = search for one.

    Raises:
        StartFailed: there is no suitable one.
    """
    named = wanted or os.environ.get(VARIABLE, "")
    path = os.path.abspath(named) if named else _on_path()
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise StartFailed(f"{path} is not an executable program", hint=HINT)
    if not _is_program(path):
        raise StartFailed(f"{path} is a script, and conclave needs etcd's own binary", hint=HINT)
    release = release_of(path)
    if release.numbers < FIRST_SUPPORTED:
        raise StartFailed(f"{path} is etcd {release.text}, which is too old", hint=HINT)
    if release.numbers < FIRST_SAFE and not named:
        raise StartFailed(
            f"{path} is etcd {release.text}, which can lose or repeat writes when it is killed",
            hint=Hint(
                HINT, "; a release that you name runs even so; existing data needs 3.5 or 3.6"
            ),
        )
    return Etcd(path, release)


def skipped_script(wanted: str) -> str:
    """The script that a shell would run as `etcd`, if `find_etcd` has passed over it."""
    first = None if wanted or os.environ.get(VARIABLE) else shutil.which("etcd")
    return first if first and not _is_program(first) else ""


def _on_path() -> str:
    """The first binary, or else the first script, for the error."""
    found = [path for each in os.get_exec_path() if (path := shutil.which("etcd", path=each))]
    if not found:
        raise StartFailed("etcd not found on this machine", hint=HINT)
    return os.path.abspath(max(found, key=_is_program))


def find_etcdutl(etcd: str) -> str:
    """The path of etcdutl, preferably of the same release as the program `etcd`.

    Raises:
        StartFailed: none was found.
    """
    beside = shutil.which("etcdutl", path=os.path.dirname(os.path.realpath(etcd)))
    if found := beside or shutil.which("etcdutl"):
        return found
    raise StartFailed(
        "etcdutl not found on this machine", hint=f"put the etcdutl of etcd's release beside {etcd}"
    )


def flags_of(binary: str) -> frozenset[str]:
    """The flags that this release of etcd supports, without dashes.

    Raises:
        StartFailed: it does not answer.
    """
    return frozenset(FLAG.findall(_output(binary, "--help")))


def release_of(binary: str) -> Release:
    """Ask an etcd for its version.

    Raises:
        StartFailed: it does not answer as etcd does.
    """
    if found := VERSION.search(_output(binary, "--version")):
        return Release(tuple(map(int, found.groups()[1:])), found[1])
    raise StartFailed(f"{binary} is not an etcd", hint=HINT)


def etcd_environment() -> dict[str, str]:
    """The environment without the user's ETCD_… variables, which are for another etcd. They would
    contradict the flags, and an invalid one stops even `--version`."""
    return {name: text for name, text in os.environ.items() if not name.startswith("ETCD_")}


def _output(binary: str, option: str) -> str:
    try:
        ran = subprocess.run(
            [binary, option], capture_output=True, timeout=10.0, check=True, env=etcd_environment()
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise StartFailed(f"{binary} {option}: {error}", hint=HINT) from error
    return (ran.stdout + ran.stderr).decode(errors="replace")


def _is_program(path: str) -> bool:
    try:
        with open(path, "rb") as file:
            return file.read(len(MAGIC)) == MAGIC
    except OSError:
        return False
