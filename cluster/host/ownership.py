"""Checks the owners of files, and creates private files and folders.

Every account can write to `/tmp`, and `su` and `sudo` keep variables that name folders of another
user. So conclave trusts what it finds by itself only if no other account can have made or changed
it (`open_trusted`): settings, drills that the dashboard offers, reports to repeat, data folders.
A file that the user names in a command may belong to anybody, as in the containers of CI.
"""

from __future__ import annotations

import errno
import os
import socket
import stat
import struct
from pathlib import Path

from conclave.cluster.host.accounts import check_may_write, is_trusted, user_name
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint

FILE_MODE = 0o600
FOLDER_MODE = 0o700
SAFE = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
"""Follow no symbolic link, and do not block on a named pipe."""
FOLDER = os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC
LINKS_MAX = 40
"""Symbolic links in one path, as in the kernel."""
WITHOUT_MODES = frozenset(
    {"9p", "drvfs", "vfat", "exfat", "ntfs", "ntfs3", "fuseblk", "cifs", "smb3", "vboxsf"}
)
"""File systems in which all files may have the same mode, which `chmod` cannot change."""
CREDENTIALS = struct.Struct("3i")
"""Process, user and group at the other end of a unix socket."""


class Untrusted(PermissionError):
    """Another account can have made or changed a file. `strerror` says why."""

    def __init__(self, reason: str, path: Path) -> None:
        super().__init__(errno.EPERM, reason, str(path))


def open_trusted(path: Path) -> int:
    """Open a file or folder that conclave has found; returns a descriptor without rights (O_PATH).

    The file, every folder above it and every symbolic link on the way belong to this user or to
    root, and other accounts cannot write to them. In folders with the sticky bit, as /tmp, they
    can write, but cannot replace files of others. For root, folders above may belong to others:
    containers have them from their host. Each part is opened before it is checked, so that it
    cannot be replaced in between.

    Raises:
        Untrusted: another account can have made or changed it.
        OSError: it cannot be opened.
    """
    parts = [*reversed(path.absolute().parts)]  # from the end to "/"
    held = [os.open(parts.pop(), FOLDER)]
    links = 0
    try:
        while parts:
            held.append(os.open(parts.pop(), os.O_PATH | SAFE, dir_fd=held[-1]))
            is_link = stat.S_ISLNK(os.fstat(held[-1]).st_mode)
            _check_part(held[-1], path, above=bool(parts) and not is_link)
            if is_link:
                links += 1
                if links > LINKS_MAX:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
                parts += reversed(Path(os.readlink("", dir_fd=held[-1])).parts)
                os.close(held.pop())
        return held.pop()
    finally:
        for descriptor in held:
            os.close(descriptor)


def _check_part(descriptor: int, path: Path, *, above: bool) -> None:
    """Check one part of a path: a folder above the file, or else the file or a link.

    Raises:
        Untrusted: another account can have made or changed it.
    """
    found = os.fstat(descriptor)
    name = os.readlink(f"/proc/self/fd/{descriptor}") if above else "it"
    if not (is_trusted(found.st_uid) or (above and os.geteuid() == 0)):
        raise Untrusted(f"{name} belongs to {user_name(found.st_uid)}", path)
    is_open = bool(found.st_mode & stat.S_IWOTH) and not stat.S_ISLNK(found.st_mode)
    if is_open and not found.st_mode & stat.S_ISVTX and _has_modes(found.st_dev):
        raise Untrusted(f"{name} is world-writable (chmod o-w)", path)


def _has_modes(device: int) -> bool:
    """Whether a file system stores who may write to a file. Else the mode is the same for all
    files, as on the Windows disks of WSL, and says nothing."""
    number = f"{os.major(device)}:{os.minor(device)}"
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as mounts:
        for line in mounts:
            fields, _, kind = line.partition(" - ")
            if fields.split()[2] == number:
                return kind.split()[0] not in WITHOUT_MODES
    return True


def read_found(path: Path, bytes_max: int, *, any_owner: bool = False) -> bytes:
    """Read a file that conclave has found. Nothing but a file is opened: a pipe may never end.

    Args:
        any_owner: the content is only shown, and controls nothing.

    Raises:
        Untrusted: another account can have made or changed it.
        OSError: it cannot be read, is too large, or is no file.
    """
    place = os.open(path, os.O_PATH | os.O_CLOEXEC) if any_owner else open_trusted(path)
    try:
        found = os.fstat(place)
        if not stat.S_ISREG(found.st_mode):
            kinds = {stat.S_IFIFO: "pipe", stat.S_IFDIR: "folder", stat.S_IFSOCK: "socket"}
            kind = kinds.get(stat.S_IFMT(found.st_mode), "device")
            raise OSError(errno.EINVAL, f"it is a {kind}, not a file", str(path))
        if found.st_size > bytes_max:
            raise OSError(errno.EFBIG, f"it is larger than {bytes_max >> 20} MiB", str(path))
        flags = os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC
        with open(os.open(f"/proc/self/fd/{place}", flags), "rb") as file:
            return file.read(bytes_max)
    finally:
        os.close(place)


def peer_credentials(peer: socket.socket) -> tuple[int, int]:
    """Process and user at the other end of a unix socket, as the kernel recorded them."""
    content = peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
    pid, uid, _ = CREDENTIALS.unpack(content)
    return int(pid), int(uid)


def peer_uid(peer: socket.socket) -> int:
    """The user at the other end of a unix socket."""
    _, uid = peer_credentials(peer)
    return uid


def listening_pid(connection: socket.socket) -> int:
    """The process at the other end, by its pid in our own PID namespace.

    Source: unix(7), SO_PEERCRED: the peer's credentials at its `listen`; pid_namespaces(7): 0 where
    the process is in no namespace below ours.
    """
    pid, _ = peer_credentials(connection)
    return pid


def read_own(path: Path, *, root_reads_all: bool = False) -> bytes:
    """Read a file that belongs to this user or to root.

    Args:
        root_reads_all: root has named the folder, so its owner does not matter.

    Raises:
        PermissionError: the file belongs to another user.
        OSError: the file cannot be read, or is a symbolic link.
    """
    with open(os.open(path, os.O_RDONLY | SAFE), "rb") as file:
        owner = os.fstat(file.fileno()).st_uid
        if not (is_trusted(owner) or (root_reads_all and os.geteuid() == 0)):
            text = f"it belongs to {user_name(owner)} and is ignored"
            raise PermissionError(errno.EPERM, text, str(path))
        return file.read()


def open_new(path: Path) -> int:
    """Create a private file under any umask, replacing an existing one; returns its descriptor.

    Raises:
        OSError: the file cannot be created.
    """
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | SAFE, FILE_MODE)
    os.fchmod(descriptor, FILE_MODE)
    return descriptor


def open_log(path: Path) -> int:
    """Open a log file of this user for appending, creating it if needed; returns its descriptor.

    Raises:
        PermissionError: the file belongs to another user.
        OSError: the file cannot be opened, or is a symbolic link.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | SAFE, FILE_MODE)
    try:
        if os.fstat(descriptor).st_mode & 0o777 != FILE_MODE:
            os.fchmod(descriptor, FILE_MODE)  # raises PermissionError for another user's file
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def make_folder(path: Path) -> None:
    """Create a folder and its missing parents, private under any umask.

    Raises:
        OSError: the folder cannot be created, or root must not write to it.
    """
    check_may_write(path)
    if os.path.isdir(path):
        return
    if not os.path.lexists(path.parent):
        make_folder(path.parent)
    path.mkdir(mode=FOLDER_MODE, exist_ok=True)
    if path.stat().st_mode & 0o777 != FOLDER_MODE:
        path.chmod(FOLDER_MODE)


def private_folder(path: Path) -> None:
    """Create a folder if needed, and check that it belongs to this user and is private.

    Raises:
        Conflict: the folder is a symbolic link, or belongs to another user.
        OSError: the folder cannot be created.
    """
    make_folder(path)
    found = path.lstat()
    if stat.S_ISLNK(found.st_mode) or found.st_uid != os.geteuid():
        raise not_ours(path)
    if stat.S_IMODE(found.st_mode) != FOLDER_MODE:
        path.chmod(FOLDER_MODE)


def inner_folder(path: Path) -> None:
    """Create a folder inside a data directory if needed. In a directory that all accounts can write
    to, another one may have created it before.

    Raises:
        Conflict: another user created it.
        OSError: the folder cannot be created.
    """
    make_folder(path)
    if is_foreign(path):
        error = not_ours(path)
        if path.is_symlink():
            error.advice = Hint("remove the link, and move or mount its directory to that path")
        raise error


def is_foreign(folder: Path) -> bool:
    """Whether another user created a folder of conclave; False if it does not exist.

    Root may use the folder of a user inside another folder of that user (`sudo -E`). In a shared
    folder such as /tmp, any account could have created it.
    """
    try:
        found, above = folder.lstat(), folder.parent.stat()
    except OSError:
        return False
    if stat.S_ISLNK(found.st_mode):
        return True
    if found.st_uid == os.geteuid():
        return False
    return os.geteuid() != 0 or bool(above.st_mode & stat.S_IWOTH) or above.st_uid != found.st_uid


def not_ours(path: Path) -> Conflict:
    """The error for a symbolic link or another user's folder in the place of a private folder."""
    from conclave.cluster.host.refusal import advice  # most commands end without it

    found = path.lstat()
    if stat.S_ISLNK(found.st_mode):
        return Conflict(
            f"{path} is a symbolic link, but must be a private directory", hint=advice(path)
        )
    return Conflict(
        f"{path} belongs to {user_name(found.st_uid)}, not to {user_name(os.geteuid())}",
        hint=advice(path),
        data={"path": str(path), "owner": found.st_uid},
    )
