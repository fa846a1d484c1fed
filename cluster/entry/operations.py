"""The entry to the operations on data, for the command line, Python and drills.

    Operations ──► management socket ──► queue ──► worker ──► jobs      the cluster runs
         └──────────────────────────────────────────────────► jobs      there is no supervisor

Without a supervisor, `stopped` runs the job of a recovery or a restore. For `--endpoints`,
and for a snapshot file that needs the caller's rights, the caller runs a function of `jobs` itself.
`compact` and the alarms always need a supervisor, so they are plain calls of `ClusterClient`.
"""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Self, cast

import msgspec
from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.methods.data import FromSource, ReadKeys, RestoreKeys, RestoreSnapshot
from conclave.cluster.methods.method import Params
from conclave.cluster.model.backup import RestoredSnapshot
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import (
    ClusterError,
    Held,
    NoCluster,
    NotExact,
    NotRunning,
    OutcomeUnknown,
    Outdated,
    Unreachable,
)
from conclave.cluster.model.recovery import Recovery
from conclave.cluster.model.restored_keys import RestoredKeys, RevisionAt
from conclave.cluster.operations.access import Access
from conclave.wording import command_for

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

        began_s, cluster = time.monotonic(), self._find()
        status = cluster if isinstance(cluster, dict) else None
        command = f"conclave snapshot restore - {params.options()} -c {self._client.name}"
        wanted = Wanted.of(params.path, params)
        state = None
        if not stream and wanted.needs_building:
            built, state = self._state(cluster, partial(build, wanted))
            path = _printable(state.facts["path"])
            params = replace(params, copy=built, path=path, at=None, revision=None, history=None)
        elif copy := self._copy_for(cluster, stream or params.path, command):
            params = replace(params, copy=copy, path="stdin" if stream else _printable(params.path))
        if not isinstance(cluster, dict) and (done := cluster.restore(params)):
            done["ms"] = round((time.monotonic() - began_s) * 1e3, 3)
        else:
            done = cast("RestoredSnapshot", self._call("snapshot.restore", params, status))
        if state is None:
            return done
        return {**done, "backup": state.facts, "warnings": [*state.warnings, *done["warnings"]]}

    def restore_keys(self, params: RestoreKeys) -> RestoredKeys:
        """Write keys again as they were."""
        status, state = self._client.status(), None
        # The supervisor may have read the backups for the plan, with credentials that only it has.
        is_read_there = params.planned_at and params.history and self._built is None
        if (source := params.snapshot) and not is_read_there:
            from conclave.cluster.keys import backup_choice

            command = "conclave kv restore KEY --from - --dry-run"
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
            elif copy := self._copy_for(status, source, command):
                params = replace(params, copy=copy, snapshot=_printable(source))
        if (tmpdir := os.environ.get("TMPDIR")) and self._can_read(os.path.abspath(tmpdir)):
            params = replace(params, tmpdir=os.path.abspath(tmpdir))
        try:
            done = cast("RestoredKeys", self._call("kv.restore", params, status))
        except NotRunning as error:
            if params.dry_run:
                raise
            raise OutcomeUnknown(
                "the supervisor has exited during the restore, and may have written some keys",
                hint=f"{command_for(self._client.name, 'up')}, then run the command again",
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
                at = cast("RevisionAt", self._client.call("kv.revision", at=source.at))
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

        request, access = range_of(params), Access()
        if params.snapshot is None:
            token, login = self._client.credentials()
            access = Access(self._client.status(), token=token, cluster_login=login)
        with cluster_errors("get"):
            past = self.read_keys(access, params, request)
        for text in past.warnings:
            warnings.warn(text, RuntimeWarning, stacklevel=3)
        return {each.key: each.value for each in past.response.kvs}

    def flush_changes(self, *, times: bool = False) -> None:
        """Have the recorded changes saved, before this process reads the backups. `times` is as in
        `FlushChanges`."""
        with suppress(ClusterError):  # a note in its data directory tells what they lack
            self._client.call("snapshot.flush", times=times)

    def directory(self) -> Path:
        """A temporary directory in which the worker can write for this process."""
        from conclave.cluster.entry.handover import shared_directory

        return self._files.enter_context(shared_directory(Path(self._client.status()["directory"])))

    def _find(self) -> StatusDocument | Stopped:
        """The status of the cluster, or its data if it is stopped. May raise `NoCluster`."""
        try:
            return self._look()
        except Held:  # the supervisor of an interrupted command may have been starting
            return self._look()

    def _look(self) -> StatusDocument | Stopped:
        try:
            return self._client.status()
        except Unreachable:
            raise
        except NotRunning as error:
            from conclave.cluster.entry.stopped import Stopped, stopped_site

            if (site := stopped_site(self._client.name)) is None:
                raise NoCluster(error.message, hint=error.hint, data=error.data) from None
            return Stopped(site, self._client, self._conclave)

    def _call(self, method: str, params: Params, status: StatusDocument | None) -> object:
        try:
            return self._client.call(method, **msgspec.structs.asdict(params))
        except Outdated as error:
            from conclave.cluster.stores.contents.rescue import hint_before_restart

            error.hint = (status and hint_before_restart(status)) or error.hint
            raise

    def _state(
        self, cluster: StatusDocument | Stopped, build: Callable[[str, Path, Path], State]
    ) -> tuple[str, State]:
        """A state from scheduled backups, and the path of its copy. One object builds one state, so
        that a plan and its application agree although time passes."""
        from conclave.cluster.entry.handover import state_in

        if self._built is None:
            self.flush_changes(times=True)
            data = _data_of(cluster)
            built = state_in(data, partial(build, self._client.name, data))
            self._built = self._files.enter_context(built)
        return str(self._built[0]), self._built[1]

    def _copy_for(
        self, cluster: StatusDocument | Stopped, source: str | IO[bytes], command: str
    ) -> str | None:
        """The path of a copy for the job; None = it can read the source itself."""
        if isinstance(source, str):
            if os.path.isdir(source) or not os.path.exists(source):
                return None
            if self._can_read(source) if isinstance(cluster, dict) else os.path.isfile(source):
                return None
        if source not in self._copies:
            from conclave.cluster.entry.handover import copy_in

            data, file = _data_of(cluster), Path(source) if isinstance(source, str) else source
            self._copies[source] = str(self._files.enter_context(copy_in(data, file, command)))
        return self._copies[source]

    def _can_read(self, path: str) -> bool:
        """Whether the supervisor reads the same under an absolute path as this process."""
        if path.startswith(("/dev/", "/proc/")) or path != _printable(path) or Path(path).is_fifo():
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


def _data_of(cluster: StatusDocument | Stopped) -> Path:
    return Path(cluster["directory"]) if isinstance(cluster, dict) else cluster.data


def _printable(path: str) -> str:
    """The socket carries only UTF-8."""
    return os.fsencode(path).decode(errors="backslashreplace")
