"""Finds the clusters of this user, running or stopped, from their files.

A running supervisor holds locks in its data directory and in its runtime directory. One is enough
to find it: `/tmp` may be cleaned, and `XDG_RUNTIME_DIR` may differ between logins.
"""

from __future__ import annotations

import fcntl
import os
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from conclave.cluster.host.ownership import SAFE, is_foreign, not_ours, read_own
from conclave.cluster.host.places import (
    data_root,
    ephemeral_location_file,
    has_socket_link,
    inner_socket,
    location_file,
    management_socket,
    parse_json,
    read_json,
    runtime_root,
    spare_location_file,
)
from conclave.cluster.model.capabilities import Capabilities, capabilities_in
from conclave.cluster.model.errors import Held
from conclave.cluster.model.hints import Hint, command

WIPED = "cluster.wiped"
"""The name of `cluster.json` while the data is being deleted."""
TEMPORARY_NAME = r"(?:run|python|drill|explore|bench|pytest-\w+)-\d+(?:-\w+)?"
"""The names that programs give to their own clusters. The number is the program's pid."""
POLL_S = 0.02
EXIT_TIMEOUT_S = 2.0
"""Time for a supervisor to exit after it has stopped answering."""


class KnownCluster:
    """A cluster of this user on this host.

    Each command loads this class. As a NamedTuple, it would import `ast` on newer Pythons.
    """

    def __init__(
        self,
        name: str,
        state: Literal["running", "stopped", "stale"],
        directory: Path,
        socket: Path,
        pid: int | None,
    ) -> None:
        self.name: Final = name
        self.state: Final = state
        """Stale: the supervisor ended and its runtime directory remained. `up` deletes it."""
        self.directory: Final = directory
        self.socket: Final = socket
        self.pid: Final = pid
        """The supervisor's pid while it runs."""


def known_clusters() -> list[KnownCluster]:
    """All clusters of this user, from the runtime directories and the default data folder."""
    signs = ("cluster.json", "started.json", WIPED)
    names = {path.parent.name for sign in signs for path in data_root().glob(f"*/{sign}")}
    files = data_root().glob("*/elsewhere.json")
    names |= {file.parent.name for file in files if custom_directory(file.parent.name)}
    files = data_root().glob("*/ephemeral.json")
    names |= {file.parent.name for file in files if ephemeral_directory(file.parent.name)}
    with suppress(OSError):  # missing, or of another user; the data directories suffice
        if not is_foreign(runtime_root()):
            names |= {path.name for path in runtime_root().iterdir() if _is_runtime(path)}
    return [describe(name) for name in sorted(names)]


def _is_runtime(path: Path) -> bool:
    """Whether a path is a runtime directory of this home, and holds more than another's link."""
    return os.path.isdir(path) and (os.path.exists(path / "pid") or not has_socket_link(path))


def describe(name: str) -> KnownCluster:
    """What the files say about a cluster. Does not ask the supervisor."""
    root = runtime_root()
    runtime = root / name
    places = [custom_directory(name) or data_root() / name]
    if ephemeral := ephemeral_directory(name):
        places.append(ephemeral)
    foreign = is_foreign(root)
    if not foreign:
        if noted := _read_location(runtime / "cluster.json"):
            places.insert(0, noted)
        if pid := holder(runtime / "pid"):
            usual = own_socket(runtime, places[0])
            listening = usual if os.path.exists(usual) else inner_socket(places[0])
            return KnownCluster(name, "running", places[0], listening, pid)
    # The runtime directory was deleted, or the supervisor has another XDG_RUNTIME_DIR.
    for place in places:
        pid = holder(place / "supervisor.lock") if belongs_to(place, name) else None
        if pid:
            return KnownCluster(name, "running", place, inner_socket(place), pid)
    stale = os.path.exists(runtime / "cluster.json") and not foreign
    state: Literal["stopped", "stale"] = "stale" if stale else "stopped"
    return KnownCluster(name, state, places[0], own_socket(runtime, places[0]), None)


def own_socket(runtime: Path, data: Path) -> Path:
    """The socket in a runtime directory, or that in the data directory if the former leads to a
    cluster of another home."""
    return inner_socket(data) if has_socket_link(runtime) else management_socket(runtime)


def usual_socket(name: str) -> Path:
    """The management socket of a supervisor that was started with the same environment variables.

    Raises:
        Conflict: another user created the folder for sockets, and no supervisor is found through
            the data directory.
    """
    root = runtime_root()
    if not is_foreign(root):
        runtime = root / name
        return describe(name).socket if has_socket_link(runtime) else management_socket(runtime)
    known = describe(name)
    if known.state != "running":
        raise not_ours(root)
    return known.socket


def expect_down(name: str, patience_s: float = EXIT_TIMEOUT_S) -> KnownCluster:
    """Wait until a supervisor that does not answer has ended; returns what is known of the cluster.

    Raises:
        Held: the supervisor still runs.
    """
    until = time.monotonic() + patience_s
    while (known := describe(name)).state == "running":
        if time.monotonic() >= until:
            raise Held(
                f"cluster {name!r} is running (supervisor {known.pid}), but its management socket "
                "is unreachable",
                hint=command("down").on(name),
                data={"directory": str(known.directory), "pid": known.pid},
            )
        time.sleep(POLL_S)
    return known


def recorded_directory(name: str) -> Path | None:
    """The directory of `up --data` from which a cluster was served last, whether it exists or not.
    The default directory may still have an older copy."""
    return None if _is_outdated(name) else _read_location(location_record(name))


def location_record(name: str) -> Path:
    """The file that has the `recorded_directory`, if there is one."""
    return spare if _read_location(spare := spare_location_file(name)) else location_file(name)


def _is_outdated(name: str) -> bool:
    """A record without `is_last` was not deleted by later starts in the default directory. Each
    start writes the lock file there."""
    file, usual = location_record(name), data_root() / name
    with suppress(OSError, ValueError, TypeError):
        if os.path.exists(usual / "cluster.json") and "is_last" not in read_json(file):
            return (usual / "supervisor.lock").stat().st_mtime >= file.stat().st_mtime
    return False


def custom_directory(name: str) -> Path | None:
    """The recorded directory, if a cluster is in it."""
    directory = recorded_directory(name)
    files = ("cluster.json", WIPED)
    return directory if directory and any(os.path.exists(directory / f) for f in files) else None


def ephemeral_directory(name: str) -> Path | None:
    """The data directory of the running ephemeral cluster of this name; None = there is none."""
    directory = _read_location(ephemeral_location_file(name))
    return directory if directory and holder(directory / "supervisor.lock") else None


def belongs_to(directory: Path, name: str) -> bool:
    """Whether a data directory belongs to the cluster of this name, because two clusters may have
    been given the same directory."""
    try:
        return bool(read_json(directory / "cluster.json")["config"]["name"] == name)
    except (OSError, ValueError, KeyError, TypeError):
        return True  # unreadable: assume that it does


def stored_capabilities(known: KnownCluster) -> Capabilities:
    """The capabilities of a cluster, whether it runs or not. Without readable settings, they are
    those of a new local cluster."""
    return capabilities_in(str(_setting(known, "target") or ""), ephemeral=is_ephemeral(known))


def is_ephemeral(known: KnownCluster) -> bool:
    """Whether the data is deleted when the cluster stops."""
    return bool(_setting(known, "ephemeral"))


def has_schedule(known: KnownCluster) -> bool:
    """Whether the cluster takes scheduled backups."""
    return bool(_setting(known, "backup_every_ms"))


def guards_writes(known: KnownCluster) -> bool:
    """Whether a wipe is refused while the scheduled backups lack writes."""
    has_data = stored_capabilities(known).runs_members and not is_ephemeral(known)
    return has_data and has_schedule(known)


def is_temporary(known: KnownCluster) -> bool:
    """Whether a program has started the cluster for itself, as `conclave run`, a test or a drill
    does. `Cluster.up` may use any name, but only it turns syncs off."""
    if not re.fullmatch(TEMPORARY_NAME, known.name):
        return bool(_setting(known, "unsafe_no_fsync"))
    return is_ephemeral(known) or ephemeral_directory(known.name) is not None  # it may be starting


def start_hint(name: str) -> Hint:
    """The next command for a cluster that does not run.

    Without stored data, `up` would start a new, empty cluster, which then looks healthy under the
    name of the one that was meant.
    """
    known = describe(name)
    if _setting(known, "name") != name or is_ephemeral(known):
        return command("ls")
    return command("connect" if _setting(known, "target") else "up").on(name)


def named_hint(hint: Hint, name: str) -> Hint:
    """A hint for the cluster of this name. It saves the data of an ephemeral one before `down`."""
    return hint.on(name, is_ephemeral=ephemeral_directory(name) is not None)


def _setting(known: KnownCluster, name: str) -> object:
    try:
        return read_json(known.directory / "cluster.json")["config"][name]
    except (OSError, ValueError, KeyError, TypeError):
        return None


def holder(path: Path) -> int | None:
    """The pid that holds the lock of a file; None = no process does."""
    # The file may be missing, or in a directory that no supervisor can use.
    with suppress(OSError), open(os.open(path, os.O_RDONLY | SAFE), "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:  # its holder may delete the path at any time
            return int(file.read() or b"0") or None
    return None


def _read_location(pointer: Path) -> Path | None:
    """The data directory that a location file names. Commands delete that directory, so the file
    must belong to this user, also if the user is root."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        return Path(parse_json(read_own(pointer))["directory"])
    return None
