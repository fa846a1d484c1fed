"""Gives one thread the Linux namespaces of a pod: its own mounts, network and host name.

A user namespace grants the rights for that, without root. The other threads keep this machine's
files and network, so one process can connect both sides. See user_namespaces(7) and unshare(2).
"""

from __future__ import annotations

import errno
import fcntl
import os
import socket
import struct
import subprocess
import sys
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from conclave import syscalls
from conclave.start import python_command

CLONE_NEWNS: Final = 0x20000
CLONE_NEWUTS: Final = 0x4000000
CLONE_NEWUSER: Final = 0x10000000
CLONE_NEWNET: Final = 0x40000000
MS_RDONLY: Final = 1
MS_REMOUNT: Final = 0x20
LOCKED: Final = 2 | 4 | 8
"""nosuid, nodev and noexec, in mount(2) and in statvfs(3). A remount has to repeat them."""
MS_BIND: Final = 0x1000
MS_REC: Final = 0x4000
MS_UNBINDABLE: Final = 0x20000
SIOCSIFFLAGS: Final = 0x8914
IFF_UP: Final = 1
TRIAL_S: Final = 30.0
HOW_TO_ALLOW: Final = (
    "on Ubuntu: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0; in Docker:"
    " --security-opt seccomp=unconfined --security-opt apparmor=unconfined"
)


@cache
def refusal() -> str:
    """Return why this machine does not allow the namespaces; "" = it does.

    Another process tries them, because a process cannot leave a user namespace.
    """
    command = python_command(__name__)
    try:
        trial = subprocess.run(command, capture_output=True, timeout=TRIAL_S, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"user namespaces cannot be tried ({error})"
    reason = trial.stderr.decode(errors="replace").strip() or f"exit code {trial.returncode}"
    return f"user namespaces are not allowed here ({reason})" if trial.returncode else ""


def enter_user_namespace() -> None:
    """Keep the user's IDs, and gain the rights for `isolate_thread`. No other thread may exist."""
    user, group = os.geteuid(), os.getegid()
    syscalls.unshare(CLONE_NEWUSER)
    Path("/proc/self/setgroups").write_text("deny")
    Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
    Path("/proc/self/gid_map").write_text(f"{group} {group} 1")


def isolate_thread(host_name: str) -> None:
    """Move this thread and its later children into new namespaces, with only loopback."""
    syscalls.unshare(CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWUTS)
    socket.sethostname(host_name)
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    with suppress(OSError):  # a container may have a read-only /proc/sys
        Path("/proc/sys/net/ipv4/ip_unprivileged_port_start").write_text("0")


def change_root(
    root: Path, mounts: Mapping[Path, Path], read_only: Collection[Path], private: Collection[Path]
) -> None:
    """Let an isolated thread see this machine's files, with some paths replaced.

    Mount points must not be created on this machine. So each directory above one is rebuilt in
    memory, and its entries are mounted into it.

    Args:
        root: an empty directory.
        mounts: real paths, each with its replacement.
        read_only: some of these replacements.
        private: further real paths of directories that are rebuilt. New files stay in memory.
    """
    here = Path.cwd()
    syscalls.mount("tmpfs", root, "tmpfs", 0)
    syscalls.mount("", root, "", MS_UNBINDABLE)  # it lies within a directory that it will contain
    rebuilt = {*private, *(parent for path in (*mounts, *private) for parent in path.parents)}
    _rebuild(Path("/"), root, rebuilt, mounts)
    for path, source in sorted(mounts.items()):
        _bind(source, root / path.relative_to("/"))
    for path in (each for each in mounts if mounts[each] in read_only):
        flags = MS_REMOUNT | MS_BIND | MS_RDONLY | os.statvfs(mounts[path]).f_flag & LOCKED
        syscalls.mount("", root / path.relative_to("/"), "", flags)
    os.chroot(root)
    os.chdir(here)


def _rebuild(
    directory: Path, copy: Path, rebuilt: Collection[Path], replaced: Collection[Path]
) -> None:
    copy.mkdir(exist_ok=True)
    is_readable = directory.is_dir() and os.access(directory, os.R_OK)
    for entry in directory.iterdir() if is_readable else ():
        if entry in replaced:
            continue
        with suppress(OSError):  # it has just been deleted, or belongs to another user
            if entry.is_symlink():
                (copy / entry.name).symlink_to(entry.readlink())
            elif entry in rebuilt:
                _rebuild(entry, copy / entry.name, rebuilt, replaced)
            else:
                _bind(entry, copy / entry.name)


def _bind(source: Path, target: Path) -> None:
    is_directory = source.is_dir()
    (target if is_directory else target.parent).mkdir(parents=True, exist_ok=True)
    if not target.exists():
        target.touch()
    syscalls.mount(source, target, "", MS_BIND | MS_REC)


if __name__ == "__main__":
    try:
        enter_user_namespace()
        isolate_thread("trial")
        syscalls.mount("tmpfs", "/dev", "tmpfs", 0)
        os.chroot("/dev")
    except OSError as failure:
        is_limit = failure.errno == errno.ENOSPC  # its text would blame the disk
        sys.exit("a limit in /proc/sys/user is reached" if is_limit else failure.strerror)
