"""Gives one thread the Linux namespaces of a pod: its own mounts, network and host name.

A user namespace grants the rights for that, without root. The other threads keep this machine's
files and network, so one process can connect both sides. See user_namespaces(7) and unshare(2).
"""

from __future__ import annotations

import errno
import os
import socket
import subprocess
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from conclave import syscalls
from conclave.start import python_command
from conclave.tools.kube.stand_in.pod_network.cable import bring_up

CLONE_NEWNS: Final = 0x20000
CLONE_NEWUTS: Final = 0x4000000
CLONE_NEWUSER: Final = 0x10000000
CLONE_NEWPID: Final = 0x20000000
CLONE_NEWNET: Final = 0x40000000
PROC_FLAGS: Final = 2 | 4 | 8
"""nosuid, nodev and noexec."""
NOBODY: Final = 65_534
"""The unprivileged ID that a program gets instead of root's."""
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


def enter_user_namespace(*, avoid_root: bool = False) -> None:
    """Gain the rights for `isolate_thread`, and keep the user's IDs. No other thread may exist.

    Args:
        avoid_root: root becomes `nobody`. As root, many servers refuse to run, or try to switch to
            a second user, which the namespace lacks.
    """
    user, group = os.geteuid(), os.getegid()
    own_user, own_group = (NOBODY, NOBODY) if avoid_root and user == 0 else (user, group)
    syscalls.unshare(CLONE_NEWUSER)
    Path("/proc/self/setgroups").write_text("deny")
    Path("/proc/self/uid_map").write_text(f"{own_user} {user} 1")
    Path("/proc/self/gid_map").write_text(f"{own_group} {group} 1")


def isolate_processes() -> None:
    """Let this thread's next child and its descendants see and signal only each other. They all
    end with that child."""
    syscalls.unshare(CLONE_NEWPID)


def mount_own_proc() -> None:
    """In that child: show the new process IDs in /proc. The other threads keep theirs."""
    syscalls.unshare(CLONE_NEWNS)
    with suppress(OSError):  # a container may forbid that
        syscalls.mount("proc", "/proc", "proc", PROC_FLAGS)


def isolate_thread(host_name: str) -> None:
    """Move this thread and its later children into new namespaces, with only loopback."""
    syscalls.unshare(CLONE_NEWNS | CLONE_NEWUTS)
    socket.sethostname(host_name)
    isolate_network()


def isolate_network() -> None:
    """Move this thread into a new network namespace."""
    syscalls.unshare(CLONE_NEWNET)
    bring_up(b"lo")
    with suppress(OSError):  # a container may have a read-only /proc/sys
        Path("/proc/sys/net/ipv4/ip_unprivileged_port_start").write_text("0")


if __name__ == "__main__":
    try:
        enter_user_namespace()
        isolate_thread("trial")
        syscalls.mount("tmpfs", "/dev", "tmpfs", 0)
        os.chroot("/dev")
    except OSError as failure:
        is_limit = failure.errno == errno.ENOSPC  # its text would blame the disk
        sys.exit("a limit in /proc/sys/user is reached" if is_limit else failure.strerror)
