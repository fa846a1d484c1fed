"""The entry to the operations on data, for the command line, Python and drills.

    Operations ──► management socket ──► queue ──► worker ──► jobs      the cluster runs
         └──────────────────────────────────────────────────► jobs      there is no supervisor

Without a supervisor, `stopped` runs the job of a recovery or a restore. For `--endpoints`,
and for a file or a URL that needs the caller's rights, the caller runs a function of `jobs` itself.
`compact` and the alarms always need a supervisor, so they are plain calls of `ClusterClient`.
"""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Self

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.methods.data import (
    CheckSnapshot,
    FindRevision,
    FromSource,
    ListSnapshots,
    ReadKeys,
    RestoreKeys,
    RestoreSnapshot,
    SaveSnapshot,
    VerifySnapshots,
)
from conclave.cluster.model.backup import (
    RestoredSnapshot,
    SavedSnapshot,
    SnapshotList,
    SnapshotStatus,
    Verification,
    check_quorum,
    check_verified,
)
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import (
    ClusterError,
    Held,
    NoCluster,
    NotExact,
    NotRunning,
    OutcomeUnknown,
    Unreachable,
)
from conclave.cluster.model.hints import Hint, again, command, then
from conclave.cluster.model.location import is_object_url
from conclave.cluster.model.recovery import Recovery
from conclave.cluster.model.restored_keys import RestoredKeys
from conclave.cluster.operations.access import Access

if TYPE_CHECKING:
    from conclave.cluster.backups.state import State
    from conclave.cluster.entry.stopped import Stopped
    from conclave.cluster.keys.reading import Past
    from conclave.node.proto.rpc_pb2 import RangeRequest

# The methods import most modules themselves, because a call of the supervisor needs none of them.


class Operations:
    """The operations of one caller on one cluster. All methods may raise `ClusterError`.

    A plan and its application may be two calls. Close the object to delete what they share.
    """

    def __init__(self, client: ClusterClient, conclave: Sequence[str] = ()) -> None:
        """`conclave` is as for `launch`."""
        self._client = client
        self._conclave = conclave
        self._files = ExitStack()
        self._copies: dict[object, str] = {}
        """The copies for the worker, by their original. A pipe can be read only once."""
        self._built: tuple[Path, State] | None = None
        self._readings: dict[str, Any] = {}
        """Of the last dry run of a recovery without a supervisor."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Delete the temporary files."""
        self._files.close()

    def recover(self, *, dry_run: bool = False) -> Recovery:
        """Recover a lost quorum, or complete an unfinished operation."""
        if isinstance(cluster := self._find(), dict):
            return self._client.recover(dry_run=dry_run)
        return cluster.recover(self._readings, dry_run=dry_run)

    def restore_snapshot(
        self, params: RestoreSnapshot, stream: IO[bytes] | None = None
    ) -> RestoredSnapshot:
        """Replace the data of all nodes. `stream` has the snapshot instead of `params.path`."""
        from conclave.cluster.backups.state import Wanted, build
        from conclave.cluster.engine.snapshot_input import restore_from_stdin

        began_s, cluster = time.monotonic(), self._find()
        from_stdin = restore_from_stdin(params)  # also refuses contradictory options
        wanted = Wanted.of(params.path, params)
        if stream is None and wanted.needs_building:
            built, state = self._state(cluster, partial(build, wanted))
            done = self._restore(cluster, _of_copy(params, built, state.facts["path"]), began_s)
            # The job has seen only a file. This process knows which state of the backups it is.
            once = list(dict.fromkeys([*state.warnings, *done["warnings"]]))
            return {**done, "backup": state.facts, "warnings": once}
        if copy := self._copy_for(cluster, stream or params.path, from_stdin):
            name = "stdin" if stream else params.path
            return self._restore(cluster, _of_copy(params, copy, name), began_s)
        return self._restore(cluster, params, began_s)

    def _restore(
        self, cluster: StatusDocument | Stopped, params: RestoreSnapshot, began_s: float
    ) -> RestoredSnapshot:
        if isinstance(cluster, dict):
            return self._client.send(params)
        if (done := cluster.restore(params)) is None:  # an earlier operation has started it
            return self._client.send(params)
        return {**done, "ms": round((time.monotonic() - began_s) * 1e3, 3)}

    def restore_keys(self, params: RestoreKeys) -> RestoredKeys:
        """Write keys again as they were."""
        status, state = self._client.status(), None
        # The supervisor may have read the backups for the plan, with credentials that only it has.
        is_read_there = params.planned_at and params.history and self._built is None
        if (source := params.snapshot) and not is_read_there:
            from conclave.cluster.keys import backup_choice

            from_stdin = command("kv.restore", "KEY", from_="-", dry_run=True)
            if wanted := backup_choice.wanted_by(params):
                built, state = self._state(
                    status, partial(backup_choice.named_build, params, wanted)
                )
                params = replace(
                    params,
                    copy=built,
                    at=None,
                    revision=state.facts["revision"],
                    history=state.facts["history"],
                )
            elif copy := self._copy_for(status, source, from_stdin):
                params = replace(params, copy=copy, snapshot=_printable(source))
        if (tmpdir := os.environ.get("TMPDIR")) and self._can_read(os.path.abspath(tmpdir)):
            params = replace(params, tmpdir=os.path.abspath(tmpdir))
        try:
            done = self._client.send(params)
        except NotRunning as error:
            if params.dry_run:
                raise
            raise OutcomeUnknown(
                "the supervisor has exited during the restore, and may have written some keys",
                hint=then(command("up"), again()),
            ) from error
        if state is not None:
            done["snapshot"] = backup_choice.source_name(state)
            done["at"] = state.at
            done["warnings"][:0] = state.warnings
            done["notes"][:0] = state.notes
        return done

    def read_keys(self, access: Access, source: FromSource, request: RangeRequest) -> Past:
        """Read keys as they were, in this process. With a snapshot, `access` may be empty."""
        from conclave.cluster.backups.catalogue import directory_of
        from conclave.cluster.keys.reading import read

        source.check_source()
        at, name = None, self._client.name
        if source.at is not None and source.snapshot is None and access.status:
            try:
                at = self._client.send(FindRevision(at=source.at))
            except NotExact:
                if not directory_of(name, access.data):
                    raise  # else the backups may have the time
        if not os.path.isfile(source.snapshot or ""):
            self.flush_changes(times=source.at is not None and at is None)
        return read(access, source, at, request, name)

    def past_values(self, params: ReadKeys) -> dict[bytes, bytes]:
        """As `read_keys`, with the supervisor's rights. It issues the warnings."""
        from conclave.cluster.client.etcd_access import cluster_errors
        from conclave.cluster.keys.reading import range_of

        request = range_of(params)
        access = self._access() if params.snapshot is None else Access()
        with cluster_errors("get"):
            past = self.read_keys(access, params, request)
        for text in past.warnings:
            warnings.warn(text, RuntimeWarning, stacklevel=3)
        return {each.key: each.value for each in past.response.kvs}

    def save_snapshot(self, params: SaveSnapshot) -> SavedSnapshot:
        """Save a snapshot, or a state from the scheduled backups."""
        if not (is_object_url(params.path) or self._needs_caller(params.source)):
            return self._client.send(params)
        from conclave.cluster.backups import jobs
        from conclave.cluster.client.etcd_access import cluster_errors

        if params.from_backups:
            self.flush_changes(times=params.at is not None)
        with cluster_errors("save a snapshot"):
            check_quorum(saved := jobs.save_snapshot(self._access(), params))
        return saved

    def check_snapshot(self, params: CheckSnapshot) -> SnapshotStatus:
        """Check a snapshot, or a state from the scheduled backups."""
        if not self._needs_caller(params.path):
            return self._client.send(params)
        from conclave.cluster.backups import jobs

        return jobs.check_snapshot(Access(), params, None, self._client.name)

    def list_snapshots(self, params: ListSnapshots) -> SnapshotList:
        """List scheduled backups."""
        if not self._needs_caller(params.directory):
            return self._client.send(params)
        from conclave.cluster.backups.catalogue import listing

        return listing(self._client.name, params.directory)

    def verify_snapshots(self, params: VerifySnapshots) -> Verification:
        """Verify scheduled backups."""
        if not self._needs_caller(params.directory):
            return self._client.send(params)
        from tempfile import TemporaryDirectory

        from conclave.cluster.backups import jobs

        with TemporaryDirectory() as scratch:
            result = jobs.verify_backups(Access(), params, Path(scratch), self._client.name)
        check_verified(result)
        return result

    def _needs_caller(self, source: str | None) -> bool:
        """Whether a source is a pipe, or a URL outside of the cluster's own destination, for which
        the supervisor has no credentials."""
        if not is_object_url(source):
            return source is not None and _is_private(source)
        own = self._client.status().get("backups")
        return not (own and f"{source}/".startswith(f"{own['directory']}/"))

    def _access(self) -> Access:
        """With the supervisor's rights."""
        token, login = self._client.credentials()
        return Access(self._client.status(), token=token, cluster_login=login)

    def flush_changes(self, *, times: bool = False) -> None:
        """Have the recorded changes saved, before this process reads the backups. `times` is as in
        `FlushChanges`. `BackupSchedule.handle_flush` does that in the supervisor."""
        with suppress(ClusterError):  # a note in its data directory tells what they lack
            self._client.snapshot_flush(times=times)

    def directory(self) -> Path:
        """A temporary directory in which the worker can write for this process."""
        data = Path(self._client.status()["directory"])
        return self._files.enter_context(_shared_directory(data))

    def _find(self) -> StatusDocument | Stopped:
        """The status of the cluster, or its data if it is stopped. May raise `NoCluster`."""
        try:
            return self._find_once()
        except Held:  # the supervisor of an interrupted command may have been starting
            return self._find_once()

    def _find_once(self) -> StatusDocument | Stopped:
        try:
            return self._client.status()
        except Unreachable:
            raise
        except NotRunning as error:
            from conclave.cluster.entry.stopped import Stopped, stopped_site

            if (site := stopped_site(self._client.name)) is None:
                raise NoCluster(error.message, hint=error.advice, data=error.data) from None
            return Stopped(site, self._client, self._conclave)

    def _state(
        self, cluster: StatusDocument | Stopped, build: Callable[[str, Path, Path], State]
    ) -> tuple[str, State]:
        """A state from scheduled backups, and the path of its copy. One object builds one state, so
        that a plan and its application agree although time passes."""
        if self._built is None:
            self.flush_changes(times=True)
            data = _data_of(cluster)
            built = _copy_of_state(data, partial(build, self._client.name, data))
            self._built = self._files.enter_context(built)
        return str(self._built[0]), self._built[1]

    def _copy_for(
        self, cluster: StatusDocument | Stopped, source: str | IO[bytes], from_stdin: Hint
    ) -> str | None:
        """The path of a copy for the job; None = it can read the source itself."""
        if isinstance(source, str):
            if os.path.isdir(source) or not os.path.exists(source):
                return None
            if self._can_read(source) if isinstance(cluster, dict) else os.path.isfile(source):
                return None
        if source not in self._copies:
            data, file = _data_of(cluster), Path(source) if isinstance(source, str) else source
            copy = self._files.enter_context(_copy_of_file(data, file, from_stdin))
            self._copies[source] = str(copy)
        return self._copies[source]

    def _can_read(self, path: str) -> bool:
        """Whether the supervisor reads the same under an absolute path as this process."""
        if _is_private(path) or path != _printable(path):
            return False
        with self._client.supervisor_process() as supervisor, suppress(OSError):
            process = f"/proc/{supervisor.pid}"  # 0 = it is in another container
            is_mine = os.stat(process).st_uid == os.geteuid()
            return is_mine and os.path.samefile(f"{process}/root{path}", path)
        return False


def flush_changes_into(location: str, *, times: bool) -> None:
    """As `flush_changes`, for each running cluster that has its backups in a location."""
    from conclave.cluster.backups.catalogue import directory_of
    from conclave.cluster.directories.known_clusters import known_clusters

    for each in known_clusters():
        if each.state == "running" and directory_of(each.name, each.directory) == location:
            Operations(ClusterClient(each.name)).flush_changes(times=times)


def _of_copy(params: RestoreSnapshot, copy: str, name: str) -> RestoreSnapshot:
    """The same restore of a file that this process has written. The job reads `copy`, which is the
    chosen state, and uses `path` only as its name in messages and results."""
    return replace(params, copy=copy, path=_printable(name), at=None, revision=None, history=None)


# The worker cannot read the caller's pipes, nor the files of another account or container. It may
# also lack the credentials and the key for scheduled backups. So the caller writes a copy into the
# cluster's directory. A plan and its application share that copy.


@contextmanager
def _shared_directory(data: Path) -> Iterator[Path]:
    """A temporary directory that this process and the supervisor of a data directory can use."""
    from conclave.cluster.resources.scratch import Scratch, give_to_owner
    from conclave.cluster.settings.config import ClusterPaths

    paths = ClusterPaths(data, Path())
    with Scratch(paths) as scratch:
        give_to_owner(paths, scratch.path)
        yield scratch.path


@contextmanager
def _copy_of_state(data: Path, build: Callable[[Path], State]) -> Iterator[tuple[Path, State]]:
    """A state from scheduled backups as a file. `build` gets a directory for its own files."""
    from conclave.cluster.backups.snapshots.files import writing
    from conclave.cluster.directories.space import check_room
    from conclave.cluster.resources.scratch import give_to_owner
    from conclave.cluster.settings.config import ClusterPaths

    with _shared_directory(data) as directory:
        state, copy = build(directory), directory / "snapshot.db"
        with writing(copy, None), open(copy, "xb") as target:
            check_room("a copy of the snapshot", data, state.snapshot.database.used_bytes)
            target.writelines(state.snapshot.pieces())
        give_to_owner(ClusterPaths(data, Path()), copy)
        yield copy, state


@contextmanager
def _copy_of_file(data: Path, file: Path | IO[bytes], from_stdin: Hint) -> Iterator[Path]:
    """An unpacked copy of a snapshot. `from_stdin` is as for `reading`.

    Raises:
        ClusterError: it is not a snapshot, or there is no room for it.
    """
    from conclave.cluster.directories.space import stopping_at_reserve
    from conclave.cluster.engine.snapshot_input import name_of, opened, reading
    from conclave.cluster.resources.scratch import disk_refusal, give_to_owner
    from conclave.cluster.settings.config import ClusterPaths
    from conclave.node.storage.snapshot_copy import COPYING, NoCopy, unpack

    paths = ClusterPaths(data, Path())
    with _shared_directory(data) as directory:
        copy = directory / "snapshot.db"
        with reading(file, from_stdin), open(copy, "xb", buffering=0) as target:
            try:
                with (
                    opened(file) as stream,
                    stopping_at_reserve("a copy of the snapshot", data, COPYING),
                ):
                    unpack(stream, name_of(file), target, data)
            except NoCopy as error:
                raise disk_refusal(error.error, paths) from error
        give_to_owner(paths, copy)
        yield copy


def _is_private(path: str) -> bool:
    """Whether another process would not read the same there."""
    with suppress(OSError):
        return path.startswith(("/dev/", "/proc/")) or Path(path).is_fifo()
    return False


def _data_of(cluster: StatusDocument | Stopped) -> Path:
    return Path(cluster["directory"]) if isinstance(cluster, dict) else cluster.data


def _printable(path: str) -> str:
    """The socket carries only UTF-8."""
    return os.fsencode(path).decode(errors="backslashreplace")
