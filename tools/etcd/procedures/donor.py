"""Chooses the stopped etcd whose data a conversion takes: one that agrees with the majority.

Members stop at different entries, and compact at different moments. So two databases are compared
at the older revision, from the newer compaction on. That reads each of them once or twice.

An acknowledged write is in the logs of a majority. So the newest log of any majority has it, and
the log of a member that differs is not needed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import combinations
from typing import NamedTuple

from conclave.cluster.engine.etcd_log import Log
from conclave.cluster.model.quorum import quorum_of
from conclave.node.flags.errors import Refused
from conclave.node.machine.versions import compact_revision, decoding, main_at
from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.tools.etcd.procedures.etcd_data import EtcdData
from conclave.tools.etcd.procedures.etcd_requests import corrupt_members
from conclave.wording import listed


@dataclass(eq=False, slots=True)
class Source:
    """The data of one member."""

    etcd: EtcdData
    member_id: int
    database: SnapshotFile
    log: Log
    _digests: dict[tuple[int, int], bytes] = field(default_factory=dict)

    @property
    def position(self) -> tuple[int, int]:
        """The term and the index of its last entry."""
        return self.log.term, self.log.index

    def digest(self, compacted: int, revision: int) -> bytes:
        """A digest of the keys at `compacted`, and of their changes up to `revision`."""
        if (compacted, revision) not in self._digests:
            with self.database.decoding(), decoding():
                self._digests[compacted, revision] = _digest(self.database, compacted, revision)
        return self._digests[compacted, revision]


class Choice(NamedTuple):
    """The member whose data is taken."""

    donor: Source
    remarks: list[str]
    """Sentences about members that were passed over, and about what could not be checked."""


def choose(sources: Sequence[Source], voters: Set[int]) -> Choice:
    """Choose among the given members. `voters` are all, also those without a directory.

    Raises:
        Refused: no member can be trusted.
        ConfigError, ValueError: the data is damaged.
    """
    quorum = quorum_of(len(voters))
    agreeing: dict[Source, set[Source]] = {each: {each} for each in sources}
    opposed: dict[Source, set[Source]] = {each: set() for each in sources}
    for one, other in combinations(sources, 2):
        if (is_equal := _agree(one, other)) is not None:
            relation = agreeing if is_equal else opposed
            relation[one].add(other)
            relation[other].add(one)

    def confirmed(group: Iterable[Source]) -> int:
        """The revision that the databases of a quorum in a group have reached; 0 = no quorum."""
        revisions = sorted(each.database.revision() for each in group if each.member_id in voters)
        return revisions[-quorum] if len(revisions) >= quorum else 0

    def is_verified(source: Source) -> bool:
        return confirmed(agreeing[source]) >= source.database.revision()

    alarmed = _alarmed(sources)
    outvoted = {each for each in sources if confirmed(opposed[each]) and not is_verified(each)}
    if outvoted.issuperset(sources):
        outvoted = set()
    if not (rest := [each for each in sources if each not in alarmed | outvoted]):
        raise Refused(
            f"the data in {_names(alarmed)} has a CORRUPT alarm, and no other data is usable",
            "restore a backup. If the data is right, start etcd, run etcdctl alarm disarm, stop "
            "it, and convert again",
        )
    rivals = {each: opposed[each].intersection(rest) for each in rest}
    donor = max(rest, key=lambda each: (each.position, not rivals[each], is_verified(each)))
    if rivals[donor]:
        raise Refused(
            f"the data in {_names({donor, *rivals[donor]})} differs, and no majority shows which "
            "is right",
            "convert only the member that you trust, with --force-new-cluster, or restore a backup",
        )
    remarks = list(_passed_over(outvoted, alarmed))
    if not confirmed(rest) and any(each.position > donor.position for each in sources):
        remarks.append("Writes that only the unused data has are lost.")
    if not is_verified(donor):
        reached = confirmed(agreeing[donor])
        after = f" after revision {reached}" if reached else ""
        remarks.append(
            f"The data in {donor.etcd.directory} could not be compared with a majority of the "
            f"members{after}."
        )
    return Choice(donor, remarks)


def _passed_over(outvoted: Set[Source], alarmed: Set[Source]) -> Iterator[str]:
    if outvoted:
        yield f"The data in {_names(outvoted)} differs from the majority, and was not used."
    if only_alarmed := alarmed - outvoted:
        yield f"The data in {_names(only_alarmed)} has a CORRUPT alarm, and was not used."


def _names(sources: Set[Source]) -> str:
    return listed(sorted(str(each.etcd.directory) for each in sources))


def _alarmed(sources: Sequence[Source]) -> set[Source]:
    """A member that lags may have an alarm that was disarmed later."""
    end = max(each.position for each in sources)
    newest = (each for each in sources if each.position == end)
    named = {member for each in newest for member in corrupt_members(each.database, each.log)}
    return {each for each in sources if each.member_id in named}


def _agree(one: Source, other: Source) -> bool | None:
    """Whether two members have the same history; None = they have no revision in common."""
    databases = one.database, other.database
    (early, early_revision), (late, late_revision) = sorted(
        (each.position()[1], each.revision()) for each in databases
    )
    if early and not 0 <= late_revision - early_revision <= late - early:  # one per entry at most
        return False
    revision = min(early_revision, late_revision)
    compacted = max(compact_revision(each.database.items) or 0 for each in databases)
    # A member without an entry in its database confirms only another one of that kind.
    if revision < compacted or (not early and late_revision > early_revision):
        return None
    return one.digest(compacted, revision) == other.digest(compacted, revision)


def _digest(database: SnapshotFile, compacted: int, revision: int) -> bytes:
    digest, alive = sha256(), dict[bytes, bytes]()
    for place, encoded in database.versions():
        if (main := main_at(place)) > revision:
            break
        if main > compacted:
            digest.update(place + encoded)
            continue
        version = kv.KeyValue.FromString(encoded)
        alive.pop(version.key, None)
        if version.create_revision:  # a deletion has none
            alive[version.key] = sha256(encoded).digest()
    digest.update(b"".join(alive.values()))
    return digest.digest()
