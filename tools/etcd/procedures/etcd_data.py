"""Reads the data directory of a real etcd: who its member is, and whether etcd has run on it.

Nothing here writes to the directory. As in etcd, the IDs come from the log (WAL). The members are
those of the database, with the changes in the log after it.

Source: etcd etcdutl/snapshot/v3_snapshot.go (saveWALAndSnap), server/etcdserver/bootstrap.go,
server/etcdserver/api/membership/cluster.go (ValidateConfigurationChange), raftpb/raft.proto,
server/etcdserver/api/snap (snappb/snap.proto), server/etcdserver/api/membership/storev2.go.
"""

from __future__ import annotations

import errno
import fcntl
import json
from collections.abc import Iterable, Iterator, Set
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from fastcrc.crc32 import iscsi as crc32c

from conclave.cluster.engine import etcd_log
from conclave.cluster.kubernetes.protobuf import Fields
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.stores.formats.etcd import DATABASE, applied_index, members_of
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

    def membership(self, database: SnapshotFile) -> Membership:
        """The members at the position of its database. Raises like `Membership`.

        Before 3.5.20, etcd does not write an updated peer URL to the database. A member of 3.5
        takes the URLs from its v2 store, which it restores from a Raft snapshot and the log.
        """
        membership = Membership(database)
        if b"storageVersion" in dict(database.items(b"meta")):  # from 3.6 on
            return membership
        applied = database.position()[1]
        term, index, of_v2 = self._v2_store(applied)
        log = etcd_log.read_log(self.directory, term, index, self.wal)
        of_v2.apply(change for at, change in log.changes.items() if index + at < applied)
        for member_id in membership.members.keys() & of_v2.members.keys():
            urls = of_v2.members[member_id].peer_urls
            membership.members[member_id] = replace(membership.members[member_id], peer_urls=urls)
        return membership

    def _v2_store(self, applied: int) -> tuple[int, int, Membership]:
        """The term, index and members of the last Raft snapshot up to an index. As in etcd, an
        unreadable one is skipped."""
        for path in sorted(self.database.parent.glob("*.snap"), reverse=True):
            with suppress(ValueError, KeyError, TypeError):
                file = Fields(path.read_bytes())
                snapshot = file.message(2)
                term, index = snapshot.message(2).number(3), snapshot.message(2).number(2)
                if index <= applied and crc32c(bytes(file.raw(2))) == file.number(1):
                    return term, index, _members_in_v2(bytes(snapshot.raw(1)))
        return 0, 0, Membership()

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

    @property
    def voters(self) -> set[int]:
        return self.members.keys() - self.learners

    def needed_besides(self, given: Set[int]) -> set[int]:
        """The other members that a conversion needs. Learners acknowledge no write. Voters without
        a name have not started, unless these records are old: so only a minority is left out."""
        missing = self.voters - given
        is_majority = len(missing) >= quorum_of(len(self.voters))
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


def _members_in_v2(store: bytes) -> Membership:
    """The store is a tree in JSON, with each member at /0/members/ID/raftAttributes."""
    membership, node = Membership(), json.loads(store)["Root"]
    for name, member in node["Children"]["0"]["Children"]["members"]["Children"].items():
        attributes = json.loads(member["Children"]["raftAttributes"]["Value"])
        member_id = int(name, 16)
        membership.members[member_id] = InitialMember(member_id, "", tuple(attributes["peerURLs"]))
    return membership
