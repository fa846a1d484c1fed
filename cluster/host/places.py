"""Where the files of clusters are: the folders of this user, and small JSON files in them.

The command line imports this module on its fast path, without the settings of a cluster.
"""

from __future__ import annotations

import json
import os
import pwd
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from zlib import crc32

from conclave.atomic_file import replacing, sync_path
from conclave.cluster.host.accounts import check_may_write
from conclave.cluster.host.ownership import read_own

SOCKET_PATH_MAX = 107
"""sockaddr_un has 108 bytes, including a final zero."""
HOMELESS = Path("/proc/nonexistent")
"""Stands for a missing home directory. Not even root can create this folder."""


def management_socket(runtime: Path) -> Path:
    """The management socket in a runtime directory."""
    return runtime / "ctl.sock"


def has_socket_link(runtime: Path) -> bool:
    """Whether the socket path of a runtime directory leads to a cluster of another home.

    See `cluster.directories.socket_link`.
    """
    return os.path.islink(management_socket(runtime))


def inner_socket(data: Path) -> Path:
    """The management socket in a data directory."""
    return data / "sockets" / "ctl.sock"


def absolute(variable: str, environment: Mapping[str, str]) -> str:
    """The absolute path in an environment variable, else "".

    Relative paths are ignored: the supervisor runs in another directory. Source: XDG Base Directory
    Specification ("All paths … must be absolute").
    """
    path = environment.get(variable, "")
    return path if os.path.isabs(path) else ""


def home_directory(environment: Mapping[str, str] = os.environ) -> Path:
    """The home directory of this user; HOMELESS if neither $HOME nor the user database names one,
    as in some containers. (`os.path.expanduser` would return a folder named "~".)"""
    if home := absolute("HOME", environment):
        return Path(home)
    try:
        home = pwd.getpwuid(os.getuid()).pw_dir
    except KeyError:
        home = ""
    return Path(home) if os.path.isabs(home) else HOMELESS


def data_root(environment: Mapping[str, str] = os.environ) -> Path:
    """The folder that holds one data directory per cluster."""
    home = absolute("XDG_DATA_HOME", environment)
    return Path(home or home_directory(environment) / ".local/share", "conclave")


def location_file(name: str, environment: Mapping[str, str] = os.environ) -> Path:
    """The file that stores a data directory chosen with `up --data`."""
    return data_root(environment) / name / "elsewhere.json"


def spare_location_file(name: str) -> Path:
    """Takes the place of `location_file` while that cannot be written. A read-only or full disk is
    the usual reason to move data, and /var/tmp outlasts a reboot."""
    home = crc32(os.fsencode(data_root()))
    return Path("/var/tmp", f"conclave-{os.getuid()}", f"{name}-{home:08x}.json")  # noqa: S108


def ephemeral_location_file(name: str, environment: Mapping[str, str] = os.environ) -> Path:
    """The file that stores the data directory of an ephemeral cluster while it runs."""
    return data_root(environment) / name / "ephemeral.json"


def backups_location_file(name: str) -> Path:
    """The file that stores the directory of a cluster's scheduled backups. It survives a wipe."""
    return data_root() / f"{name}.backups.json"


def runtime_root(environment: Mapping[str, str] = os.environ) -> Path:
    """The folder that holds one runtime directory per cluster.

    It is never the folder for data, because runtime directories are emptied at each start.

    A long $XDG_RUNTIME_DIR is ignored, because the peer socket of the longest cluster name must fit
    into a socket address. The folder is then in /tmp, as without the variable. There, each data
    folder has its own, so that commands in one home do not reach the clusters of another.
    """
    longest = "/" + "n" * 32 + "/" + "f" * 16 + ".2"
    directory = absolute("XDG_RUNTIME_DIR", environment)
    root = Path(directory, "conclave")
    if os.path.realpath(root) == os.path.realpath(data_root(environment)):
        root = root.with_name("conclave-run")
    if directory and len(str(root)) + len(longest) <= SOCKET_PATH_MAX and not _would_take(root):
        return root
    data, usual = (os.path.realpath(data_root(each)) for each in (environment, {}))
    home = "" if data == usual else f"-{crc32(os.fsencode(data)):08x}"
    return Path(f"{account_runtime_root()}{home}")


def _would_take(root: Path) -> bool:
    """Whether root would create the directory that another account needs for its sockets."""
    if os.geteuid() != 0 or os.path.lexists(root):
        return False
    return os.path.isdir(root.parent) and root.parent.stat().st_uid != 0


def account_runtime_root() -> Path:
    """The `runtime_root` of the account's own home without a usable $XDG_RUNTIME_DIR."""
    return Path("/tmp", f"conclave-{os.getuid()}")  # noqa: S108  its owner is checked on use


def is_mount_point(path: Path) -> bool:
    """Like `os.path.ismount`, which misses a bind mount from the same file system."""
    try:
        return os.path.ismount(path) or _mount_id(path) != _mount_id(path / "..")
    except OSError:
        return False


def _mount_id(folder: Path) -> str:
    """Source: proc_pid_fdinfo(5)."""
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        lines = Path(f"/proc/self/fdinfo/{descriptor}").read_text().splitlines()
    finally:
        os.close(descriptor)
    return next((line for line in lines if line.startswith("mnt_id:")), "")


def read_json(path: Path) -> Any:
    """Read a small JSON file.

    Raises:
        OSError: the file cannot be read.
        ValueError: the content is no JSON, or nested too deeply.
    """
    return parse_json(read_own(path, root_reads_all=True))


def parse_json(content: bytes) -> Any:
    """Parse JSON from an untrusted or damaged file.

    Raises:
        ValueError: the content is no JSON, or nested too deeply. (The parser itself raises
            RecursionError for that.)
    """
    try:
        return json.loads(content)
    except RecursionError:
        raise ValueError("nested too deeply") from None


def write_json(path: Path, document: Mapping[str, Any]) -> None:
    """Write a small JSON file atomically and durably."""
    check_may_write(path.parent)
    with replacing(path, draft=path.with_suffix(".new")) as file:
        file.write(f"{json.dumps(document, indent=2)}\n".encode())
    sync_path(path.parent)
