"""What read-only commands show of a member on its machine, at one moment."""

from __future__ import annotations

from dataclasses import dataclass

from conclave.cluster.model.errors import ClusterError


@dataclass(frozen=True, slots=True, kw_only=True)
class Store:
    """A data directory. The files are not verified beyond the IDs at the beginning of the log."""

    directory: str
    has_log: bool = False
    has_database: bool = False
    has_snapshot: bool = False
    """The log begins at a snapshot, so it does not have all the data."""
    ids: tuple[int, int] | None = None
    """The cluster ID and the member ID in the log; None = there is no log, or it is corrupt."""
    expected_ids: tuple[int, int] | None = None
    """Those of the member; None = they are not compared."""
    is_apart: bool = False
    """The member has run as a cluster of its own with it, which the IDs need not show."""
    is_left_behind: bool = False
    """The others have gone back without it. Its log has other entries at the same indexes, which
    Raft does not notice if their terms are the same."""
    new_member_id: int | None = None
    """The ID in a new store that waits beside this one."""
    damage: str | None = None
    """What the member's log says against the store, after a start has failed."""
    is_place_confirmed: bool = True
    """The store was seen on this file system, or the place does not look like a bare mount point:
    it is mounted, or has other files."""
    is_log_place_known: bool = True
    """False = the member may keep its log in another directory."""
    log_directory: str | None = None
    """Its `--wal-dir`."""
    missing_mount: str | None = None
    """The mount point of the store's disk, if that is not mounted."""
    is_mount_given_up: bool = False
    """The directory of that mount point no longer exists."""
    is_held_open: bool = False
    """The database is missing, and a process still has a deleted one open."""
    size_bytes: int = 0
    free_bytes: int = 0

    @property
    def member_id(self) -> int | None:
        return self.ids[1] if self.ids else None

    @property
    def is_whole(self) -> bool:
        return self.has_log and self.has_database


@dataclass(frozen=True, slots=True, kw_only=True)
class Inspection:
    """If the machine does not respond, only `error` is set."""

    error: ClusterError | None = None
    """Why the commands do not run there."""
    is_running: bool = False
    pid: int | None = None
    store: Store | None = None
    store_error: ClusterError | None = None
    """Why `store` is None."""
    checks_own_store: bool = False
    """Its process exits before it opens a port, unless it has the member's store."""
    forced_by: str | None = None
    """The place at which `--force-new-cluster` is set, such as "its unit"."""
    is_force_certain: bool = True
    """False = the last process had that flag, and the next command line cannot be read."""
    runs_forced: bool = False
    """The present process has that flag on its command line, or in a variable."""
    release: str | None = None
    """The release of etcd that a start would run."""
    defect: ClusterError | None = None
    """Why any start would fail: the program, a file, a certificate or the release."""
    present_store_defect: ClusterError | None = None
    """Why it could not run with the store that it has, such as its owner."""
    new_store_defect: ClusterError | None = None
    """Why it cannot be given a new store."""

    @property
    def has_no_process(self) -> bool:
        return self.error is None and not self.is_running
