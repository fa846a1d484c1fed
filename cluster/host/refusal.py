"""Explains errors of the operating system: the likely cause, and the command to run next.

The system says "Permission denied" or "File too large". Users need to know which folder or which
resource limit (`ulimit`) causes that, who owns the folder, and what to type.

Limits are inherited from the shell, so that the command, the supervisor and the nodes have the same
ones. Source: getrlimit(2) for the errors that each limit causes, bash(1) `ulimit` for options and
units.
"""

from __future__ import annotations

import errno
import os
import re
import resource
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from shlex import quote

from conclave.cluster.host.accounts import as_owner, other_owner, user_name
from conclave.cluster.host.disk_hints import cluster_at, has_clusters, or_elsewhere, remount
from conclave.cluster.model.errors import ClusterError, Conflict, StartFailed, WaitTimeout
from conclave.cluster.model.hints import Hint, again, command, either, then

VARIABLES = ("XDG_RUNTIME_DIR", "XDG_DATA_HOME", "XDG_CONFIG_HOME", "TMPDIR", "HOME")
TEMPORARY = re.compile(r"conclave-\d+(?:(-ephemeral)|-[0-9a-f]{8})?")
"""Conclave's folders below /tmp or $TMPDIR."""
CONTAINER_MARKS = ("/.dockerenv", "/run/.containerenv", "/var/run/secrets/kubernetes.io")
DENIED = (errno.EACCES, errno.EPERM)
FULL = (errno.ENOSPC, errno.EDQUOT)
MISSING = (errno.ENOENT, errno.ENOTDIR, errno.EEXIST, errno.ELOOP)
KNOWN = frozenset({*DENIED, *FULL, *MISSING, errno.EROFS, errno.EISDIR})
"""Errors about a path. Their cause is the user's environment, not a defect in conclave."""


@dataclass(frozen=True, slots=True)
class Limit:
    """One limit of the shell."""

    what: str
    kind: int
    option: str
    unit_bytes: int
    words: tuple[str, ...]
    """Texts of the errors that this limit causes."""
    needed: int
    """Below this, a cluster of three nodes does not start, and a library may end the process
    without a message."""

    @property
    def now(self) -> int:
        """The limit of this process, in the units of `ulimit`; -1 = none, or none that is known."""
        try:
            soft, _ = resource.getrlimit(self.kind)
        except OSError:  # refused by a sandbox
            return -1
        # From Python 3.15 on, RLIM_INFINITY is a large positive number.
        return -1 if soft == resource.RLIM_INFINITY else soft // self.unit_bytes

    @property
    def text(self) -> str:
        """The limit and its value, for messages."""
        unit = " KiB" if self.unit_bytes == 1024 else ""
        return f"{self.what} limited to {self.now}{unit} (ulimit {self.option})"

    @property
    def remedy(self) -> Hint:
        """The next command. A hard limit cannot be raised in the same shell."""
        soft, hard = resource.getrlimit(self.kind)
        if soft != hard:
            return then(f"ulimit -S{self.option[1:]} hard", again())
        return Hint(
            "run the command in a shell without this limit; /etc/security/limits.conf may set it"
        )


MEMORY_ERRORS = (os.strerror(errno.ENOMEM), "MemoryError", "bad_alloc", "can't start new thread")
"""Texts of the errors that limits of memory cause."""
LIMITS = (
    Limit(
        "file size is",
        resource.RLIMIT_FSIZE,
        "-f",
        1024,
        (os.strerror(errno.EFBIG),),
        64 << 10,
    ),
    Limit(
        "open files per process are",
        resource.RLIMIT_NOFILE,
        "-n",
        1,
        (os.strerror(errno.EMFILE),),
        64,
    ),
    Limit(
        "processes and threads per user are",
        resource.RLIMIT_NPROC,
        "-u",
        1,
        (os.strerror(errno.EAGAIN), "can't start new thread"),
        64,
    ),
    Limit(
        "address space per process is",
        resource.RLIMIT_AS,
        "-v",
        1024,
        MEMORY_ERRORS,
        700_000,
    ),
    Limit(
        "data segment size is",
        resource.RLIMIT_DATA,
        "-d",
        1024,
        MEMORY_ERRORS,
        100_000,
    ),
)


# Errors as text.


def limit_behind(text: str) -> Limit | None:
    """The limit that causes an error with this text; None = no such limit is set."""
    for limit in LIMITS:
        if limit.now >= 0 and any(word in text for word in limit.words):
            return limit
    return None


def with_limit(text: str) -> str:
    """The text of an error, followed by the limit that causes it."""
    limit = limit_behind(text)
    return f"{text}; {limit.text}" if limit is not None else text


def explained(error: ClusterError) -> ClusterError:
    """A failed launch, with the limit that is its likely cause; unchanged if there is none."""
    limit = limit_behind(f"{error.message} {error.data}")
    unexplained = isinstance(error, WaitTimeout) or (
        isinstance(error, StartFailed) and error.data and not error.data.get("cause")
    )
    if limit is None and unexplained:
        limit = next((each for each in LIMITS if 0 <= each.now < each.needed), None)
    if limit is None:
        return error
    facts = {name: value for name, value in error.data.items() if name != "log"}
    found = type(error)(error.message, hint=limit.remedy, data=facts | {"cause": limit.text})
    found.add_note(f"cause: {limit.text}")  # for tracebacks, which do not show the data
    return found


# Errors about a path.


@contextmanager
def usable(folder: Path) -> Iterator[None]:
    """Turn an OSError in the block into a StartFailed that explains why the folder is unusable.

    Raises:
        StartFailed: the system refused; data: `cause`.
    """
    try:
        yield
    except OSError as error:
        raise unusable(folder, error) from error


def unusable(folder: Path, error: OSError) -> StartFailed:
    """The error for a cluster that cannot start because a folder cannot be used."""
    cause, hint = explain(error, folder)
    message = f"cannot use {folder}: {error.strerror or error}"
    return StartFailed(message, hint=hint, data={"cause": cause})


def refusal(error: OSError, path: Path) -> ClusterError:
    """The error for a file that cannot be read or written."""
    cause, hint = explain(error, path)
    message = f"cannot use {path}: {error.strerror or error}"
    return Conflict(message, hint=hint, data={"cause": cause})


def explain(error: OSError, path: Path) -> tuple[str, Hint]:
    """The likely cause of a system error, and the next command. The cause may be ""."""
    path = Path(os.fsdecode(error.filename)) if isinstance(error.filename, str | bytes) else path
    if error.errno in DENIED and (other := other_owner(path)) is not None:
        cause = f"{user_name(other)} could not use the files that root would leave"
        return cause, Hint(as_owner(other))
    if error.errno in DENIED:
        place = first_inaccessible(path)
        owner = place.stat().st_uid
        if owner == os.geteuid():
            cause = f"{place} is not accessible to its owner"
            return cause, Hint(f"chmod u+rwx {quote(str(place))}")
        cause = f"{place} belongs to {user_name(owner)}, not to {user_name(os.geteuid())}"
        return cause, advice(place)
    if error.errno == errno.EROFS:
        kept = or_elsewhere(then(remount(path), again()), path)
        moved = Hint(f"export {variable_of(path)}=DIR")
        return "the file system is read-only", kept if leaves_data(path) else moved
    if error.errno in FULL:
        kept = or_elsewhere(then(free_space(path), again()), path)
        moved = either(free_space(path), f"export {variable_of(path)}=DIR on another disk")
        return "the disk is full, or a quota is exceeded", kept if leaves_data(path) else moved
    if error.errno in (errno.ENOTDIR, errno.EEXIST) and not (place := existing(path)).is_dir():
        hint = Hint(f"export {variable_of(place)}=DIR")
        if leaves_data(place):
            hint = then(f"mv {quote(str(place))} DIR", again())
        return f"{place} is a file, not a directory", hint
    if error.errno == errno.ELOOP and os.path.exists(path):
        return (
            f"{path} is a symbolic link, which conclave does not follow",
            Hint(f"rm {quote(str(path))}"),
        )
    if error.errno in MISSING and (link := dangling(path)) is not None:
        cause = f"{link} is a link to {os.readlink(link)}, which does not exist"
        return cause, either("mount it", f"rm {quote(str(link))}")
    if (limit := limit_behind(error.strerror or str(error))) is not None:
        return limit.text, limit.remedy
    if cluster_at(path) is not None:
        return "", or_elsewhere(then("free space or repair the disk", again()), path)
    return "", Hint(command("doctor"), "; XDG_RUNTIME_DIR and --data select the directories")


def leaves_data(path: Path) -> bool:
    """Whether data would be left behind if the variable of a path were changed."""
    is_home = variable_of(path) in ("XDG_DATA_HOME", "HOME")
    return cluster_at(path) is not None or (is_home and has_clusters())


def free_space(path: Path) -> str:
    """The advice for a disk that lacks space."""
    return f"free some space (df -h {quote(str(existing(path)))})"


def advice(place: Path) -> Hint:
    """The next command for a file or folder that belongs to another user, or is a link."""
    variable = variable_of(place)
    if is_volume(os.environ.get(variable, "")):
        return Hint(
            f"chown -R {os.geteuid()} DIR, the directory mounted at {os.environ[variable]}, or "
            f"start the container with --user {place.lstat().st_uid}"
        )
    if place.is_symlink() and cluster_at(place.parent) is not None:
        return then(f"rm {quote(str(place))}", again())
    # After `su`, the variable still names the clusters of the previous user.
    home = Path(os.environ.get(variable, "/nonexistent"))
    is_inherited = place.is_relative_to(home) and not is_own(home)
    if leaves_data(place) and not (is_inherited or place.is_symlink()):
        if (cluster := cluster_at(place)) is not None:
            return then(f"sudo chown -R {os.geteuid()} {quote(str(cluster.directory))}", again())
        if not is_own(topmost_owned(place).parent):
            return Hint("use a directory that you can write to, or run the command as its owner")
    if is_shared(place.parent):
        return Hint(f"mkdir -pm 700 ~/.conclave && export {variable}=~/.conclave")
    made = topmost_owned(place)
    if os.geteuid() != 0 and is_own(made.parent):
        # `sudo conclave up` has made it in a folder of this user.
        return Hint(f"sudo chown -R {os.geteuid()} {quote(str(made))}")
    if variable != "HOME" and variable in os.environ:
        # `su` and `sudo` keep the variables of the previous user.
        return Hint(f"unset {variable}")
    return Hint(f"export {'XDG_DATA_HOME' if variable == 'HOME' else variable}=DIR")


def is_volume(folder: str) -> bool:
    """Whether a folder is the volume of a container. The user can change it only outside."""
    return os.path.ismount(folder) and any(map(os.path.exists, CONTAINER_MARKS))


def topmost_owned(place: Path) -> Path:
    """The topmost folder above a file that belongs to the same user."""
    owner = place.lstat().st_uid
    for folder in place.parents:
        if folder.stat().st_uid != owner:
            break
        place = folder
    return place


def variable_of(path: Path) -> str:
    """The environment variable that decides where a path is."""
    for part in path.parts:
        if found := TEMPORARY.fullmatch(part):
            return "TMPDIR" if found[1] else "XDG_RUNTIME_DIR"
    for variable in VARIABLES:
        value = os.environ.get(variable, "")
        if os.path.isabs(value) and (
            path.is_relative_to(value) or (path != Path("/") and Path(value).is_relative_to(path))
        ):
            return variable
    return "XDG_DATA_HOME"


def first_inaccessible(path: Path) -> Path:
    """The first folder above a path that this user may not enter, else the last that exists."""
    found = Path("/")
    for place in [*reversed(path.parents), path]:
        if not os.path.exists(place):
            break
        found = place
        if place.is_dir() and not os.access(place, os.X_OK):
            break
    return found


def existing(path: Path) -> Path:
    """A path, or its first ancestor that exists."""
    return next((place for place in (path, *path.parents) if os.path.exists(place)), Path("/"))


def dangling(path: Path) -> Path | None:
    """The symbolic link in a path whose target does not exist."""
    for place in (path, *path.parents):
        if os.path.islink(place) and not os.path.exists(place):
            return place
    return None


def is_own(folder: Path) -> bool:
    """Whether a folder exists and belongs to this user."""
    try:
        return folder.stat().st_uid == os.geteuid()
    except OSError:
        return False


def is_shared(folder: Path) -> bool:
    """Whether every account may create files in a folder, as in /tmp."""
    try:
        return bool(folder.stat().st_mode & stat.S_IWOTH)
    except OSError:
        return False
