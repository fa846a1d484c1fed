"""Reads the data directory of a real etcd: who its member is, and whether etcd has run on it.

Nothing here writes to the directory. As in etcd, the IDs come from the log (WAL). The members are
those of the database, with the changes in the log after it.

Source: etcd etcdutl/snapshot/v3_snapshot.go (saveWALAndSnap), server/etcdserver/bootstrap.go,
server/etcdserver/api/membership/cluster.go (ValidateConfigurationChange), raftpb/raft.proto.
"""

from __future__ import annotations

import errno
import fcntl
import json
from collections.abc import Iterable, Iterator, Set
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from conclave.cluster.engine.stores import etcd_log
from conclave.cluster.engine.stores.etcd import DATABASE, applied_index, members_of
from conclave.cluster.traffic.kubernetes.protobuf import Fields
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.tools.etcd.identity import ClusterIdentity, InitialMember

ADD, REMOVE, UPDATE, ADD_LEARNER = range(4)
"""The types of a `ConfChange`, whose fields are 2 type, 3 member ID, 4 the member as JSON."""


@dataclass(frozen=True, slots=True)
class EtcdData:
    """The files of one etcd member."""

    directory: Path
    wal_directory: Path | None = None
    """Its `--wal-dir`."""

    @property
    def database(self) -> Path:
        return self.directory / DATABASE

    @property
    def wal(self) -> Path:
        """The place of the log, as `etcd_log` takes it."""
        return self.wal_directory.absolute() if self.wal_directory else etcd_log.WAL

    def log_files(self) -> list[Path]:
        return etcd_log.log_files(self.directory, self.wal)

    def ids(self) -> tuple[int, int]:
        """The cluster ID and the member ID; zeros = unknown."""
        return etcd_log.read_ids(self.directory, self.wal)

    def is_as_restored(self) -> bool:
        """Whether `etcdutl snapshot restore` has created it, and etcd has not run on it."""
        if not etcd_log.is_as_restored(self.directory, self.wal):
            return False
        # With another --wal-dir, etcd uses the database and leaves this log as it is.
        with suppress(FileNotFoundError, NotADirectoryError, ValueError):  # missing or empty
            return applied_index(self.directory) <= self._whole_log().index
        return True

    def _whole_log(self) -> etcd_log.Log:
        return etcd_log.read_log(self.directory, 0, 0, self.wal)

    def restored_identity(self) -> ClusterIdentity:
        """The cluster that etcdutl has defined. Raises like `Membership`."""
        membership = Membership()
        membership.apply(self._whole_log().changes.values())
        cluster_id, member_id = self.ids()
        if member_id not in membership.members:
            raise ValueError("the local member is missing from the member list")
        return ClusterIdentity(cluster_id, member_id, tuple(sorted(membership.members.values())))

    @contextmanager
    def locked(self) -> Iterator[bool]:
        """Keep etcd from opening the files during a block. Yields False if it has them open."""
        with ExitStack() as held:
            is_free = True
            try:
                # etcd uses two kinds of locks. The database's is absent during a defragmentation.
                with suppress(FileNotFoundError, NotADirectoryError):
                    database = held.enter_context(open(self.database, "rb"))
                    fcntl.flock(database, fcntl.LOCK_SH | fcntl.LOCK_NB)
                for path in self.log_files()[-1:]:
                    with open(path, "rb") as log:
                        fcntl.lockf(log, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except OSError as error:
                if error.errno != errno.EAGAIN:
                    raise
                is_free = False
            yield is_free


class Membership:
    """The members of an etcd cluster. All methods raise ValueError for invalid records."""

    def __init__(self, database: SnapshotFile | None = None) -> None:
        self.members: dict[int, InitialMember] = {}
        self.learners: set[int] = set()
        if database is not None:
            with database.decoding():
                stored = [_member(each) for _, each in database.items(b"members")]
                self.members = {each.id: each for each in stored}
                self.learners = set(members_of(database)[1])

    def needed_besides(self, given: Set[int]) -> set[int]:
        """The other members that a conversion needs. Learners acknowledge no write. Voters without
        a name have not started, unless these records are old: so only a minority is left out."""
        voters = self.members.keys() - self.learners
        missing = voters - given
        is_majority = 2 * len(missing) > len(voters)
        return {each for each in missing if is_majority or self.members[each].name}

    def apply(self, changes: Iterable[bytes]) -> None:
        """Apply `ConfChange`s, except those that etcd rejects."""
        for change in map(Fields, changes):
            kind, member_id = change.number(2), change.number(3)
            if kind == REMOVE:
                self.members.pop(member_id, None)
                self.learners.discard(member_id)
                continue
            member, known = _member(bytes(change.raw(4))), self.members.get(member_id)
            others = (each for each in self.members.values() if each.id != member_id)
            if any({*each.peer_urls} & {*member.peer_urls} for each in others):
                continue
            if known and kind == UPDATE:
                self.members[member_id] = replace(known, peer_urls=member.peer_urls)
            elif known and kind == ADD:  # a promotion
                self.learners.discard(member_id)
            elif not known and kind != UPDATE and member.peer_urls:
                self.members[member_id] = member
                self.learners |= {member_id} if kind == ADD_LEARNER else set()


def _member(encoded: bytes) -> InitialMember:
    try:
        document = json.loads(encoded)
        urls = tuple(map(str, document.get("peerURLs") or ()))
        return InitialMember(int(document["id"]), str(document.get("name", "")), urls)
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"invalid member {encoded[:80]!r}") from error
