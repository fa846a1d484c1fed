"""The command `conclave-etcd convert`: copies the data of stopped etcds into new directories.

The originals are only read, so etcd can still use them. An acknowledged write may be in the logs of
a majority only. So the command takes the directories of all members, applies the newest log of
those that agree (`donor`), and gives each member the result. The IDs, the member list and the
revisions stay. Each run has its own origin, so its members do not form a cluster with those of
another run.
"""

from __future__ import annotations

import argparse
import os
import secrets
import shlex
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager, ExitStack, closing, suppress
from dataclasses import replace
from functools import partial
from itertools import chain, count, islice
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.host.places import is_mount_point
from conclave.cluster.model.hints import again, then
from conclave.cluster.resources.aside import move, sync_tree
from conclave.cluster.stores.formats.etcd import open_data
from conclave.node.errors import ConfigError
from conclave.node.flags.errors import Refused
from conclave.node.storage.restore import first_state
from conclave.node.storage.salvage import Salvaged
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.store.config import OFFLINE
from conclave.store.copy import clone_founder
from conclave.store.leveldb import LevelDBEngine
from conclave.tools.etcd.data_directory import UNFINISHED, DataDirectory
from conclave.tools.etcd.identity import ClusterIdentity, InitialMember
from conclave.tools.etcd.procedures.donor import Source, choose
from conclave.tools.etcd.procedures.etcd_data import EtcdData, Membership
from conclave.tools.etcd.procedures.etcd_requests import requests_after
from conclave.tools.etcd.procedures.replacement import (
    check_room,
    create_store,
    finish_directory,
    temporary,
)
from conclave.wording import counted

COMMAND: Final = "conclave-etcd convert"
WHAT: Final = "the conversion"
NEIGHBOURS_MAX: Final = 200
"""A hint looks for the other members among this many entries of the parent directory."""


class Converted(NamedTuple):
    """The result of a conversion."""

    revision: int
    keys: int
    left_out: list[InitialMember]
    remarks: list[str]
    """As in `donor.Choice`."""


def refusal_of(etcd: EtcdData, *, is_running: bool, forced: bool) -> Refused:
    """Why a member does not start on a directory that etcd has used, and the command to run."""
    if not etcd.log_files():
        return _without_log(etcd)
    state = "is running on it" if is_running else "has run on it"
    reason = f"data directory {etcd.directory} was created by etcd, and etcd {state}"
    members: dict[int, EtcdData | None] = {etcd.ids()[1]: etcd}
    with suppress(ConfigError, ValueError, OSError):  # the command reports it
        membership = Membership(None if forced else SnapshotFile.at(etcd.database))
        others = (each for each in membership.members if each not in members)
        members |= {each: found for each in others if (found := _neighbour(etcd, each))}
        members |= dict.fromkeys(sorted(membership.needed_besides(members.keys())))
    words = [COMMAND, "--force-new-cluster"] if forced else [COMMAND]
    for number, each in enumerate(members.values(), 1):
        words.append(_flags(each) if each else _placeholders(number, etcd))
    hint = f"copy the data for conclave: {' '.join(words)}"
    if len(members) > 1:
        hint = f"stop all etcd members, then {hint}"
    elif is_running:
        hint = f"stop etcd, then {hint}"
    return Refused(reason, hint)


def _without_log(etcd: EtcdData) -> Refused:
    restore = ["etcdutl", "snapshot", "restore", str(etcd.database), "--skip-hash-check"]
    hint = "name the directory of its WAL with --wal-dir"
    if etcd.database.exists():
        command = shlex.join([*restore, "--data-dir", str(_unused_target(etcd.directory))])
        hint += f". If the WAL is lost, restore the database without its last writes: {command}"
    place = etcd.directory / etcd.wal
    return Refused(
        f"data directory {etcd.directory} was created by etcd, but there is no WAL in {place}", hint
    )


def _neighbour(etcd: EtcdData, member_id: int) -> EtcdData | None:
    """The directory of another member, if exactly one is beside this one."""
    wanted, found = (etcd.ids()[0], member_id), []
    with suppress(OSError):
        for path in islice(etcd.directory.absolute().parent.iterdir(), NEIGHBOURS_MAX):
            with suppress(OSError):
                if EtcdData(path).ids() == wanted:
                    found.append(EtcdData(path))
    return found[0] if len(found) == 1 and not etcd.wal_directory else None


def _flags(etcd: EtcdData) -> str:
    wal = ["--wal-dir", str(etcd.wal)] if etcd.wal_directory else []
    directory = etcd.directory.absolute()
    return shlex.join(["--data-dir", str(directory), *wal, "--to", str(_unused_target(directory))])


def _placeholders(number: int, etcd: EtcdData) -> str:
    wal = f" --wal-dir WAL_OF_MEMBER_{number}" if etcd.wal_directory else ""
    return f"--data-dir DATA_OF_MEMBER_{number}{wal} --to NEW_DIRECTORY_{number}"


def _has_no_room_beside(directory: Path) -> bool:
    directory = Path(os.path.abspath(directory))
    return is_mount_point(directory) or not os.access(directory.parent, os.W_OK)


def _unused_target(directory: Path) -> Path:
    """A path beside a directory, or inside it if only that is on the same volume or writable."""
    directory = Path(os.path.abspath(directory))
    inside = _has_no_room_beside(directory)
    first = directory / "conclave" if inside else Path(f"{directory}.conclave")
    paths = chain([first], (Path(f"{first}{number}") for number in count(2)))
    return next(path for path in paths if not os.path.lexists(path))


def main(arguments: Sequence[str]) -> int:
    """Run the command, and return its exit code."""
    parser = _parser()
    try:
        given = parser.parse_args(arguments)
        if len(given.to) != len(given.data_dir) or len(given.wal_dir) not in (0, len(given.to)):
            parser.error("each --data-dir needs one --to, and either all or none have a --wal-dir")
    except SystemExit as end:
        return int(end.code or 0)
    members = list(map(EtcdData, given.data_dir, given.wal_dir or [None] * len(given.to)))
    mask = os.umask(0o077)  # the data is for this user alone
    try:
        revision, keys, left_out, remarks = convert(
            members, given.to, forced=given.force_new_cluster
        )
    except (Refused, OSError) as error:
        hint = f"hint: {error.hint}\n" if isinstance(error, Refused) and error.hint else ""
        sys.stderr.write(f"error: {error}\n{hint}")
        return 1
    finally:
        os.umask(mask)
    result = f"Converted {counted(keys, 'key')} at revision {revision}."
    sys.stdout.write(" ".join([result, *remarks]) + "\n")
    for etcd, target in zip(members, given.to, strict=True):
        flag = shlex.join(["--data-dir", str(target)])
        sys.stdout.write(f"Start the member of {etcd.directory} with {flag}\n")
    for member in () if given.force_new_cluster else left_out:
        sys.stdout.write(
            f"Member {member.id:x} at {','.join(member.peer_urls)} was left out, because it is a "
            "learner or has not started. To use it, run etcdctl member add again.\n"
        )
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=COMMAND,
        description="Copy the data of a stopped etcd cluster into new directories for "
        "conclave-etcd. Repeat the flags for each member. etcd's directories are not changed.",
        allow_abbrev=False,
    )
    add = partial(parser.add_argument, action="append", type=Path, metavar="DIRECTORY")
    add("--data-dir", required=True, help="the data directory of an etcd member")
    add("--wal-dir", default=[], help="its WAL directory, if etcd had this flag")
    add("--to", required=True, help="its new data directory, which must be empty or missing")
    parser.add_argument(
        "--force-new-cluster",
        action="store_true",
        help="leave out the other members, and the writes that only they have",
    )
    return parser


def convert(
    members: Sequence[EtcdData], targets: Sequence[Path], *, forced: bool = False
) -> Converted:
    """Fill a new directory for each member.

    Raises:
        Refused, OSError: the members cannot be converted.
    """
    _check_targets(targets, members)
    with ExitStack() as stack:
        for etcd in members:
            _check_member(etcd, is_free=stack.enter_context(etcd.locked()))
        ids = _check_one_cluster(members)
        created = [_missing_parents(each) for each in targets]
        new = [DataDirectory(stack.enter_context(_building(each))) for each in targets]
        scratch = new[0].directory
        sources = [_read(etcd, each.directory) for etcd, each in zip(members, new, strict=True)]
        try:
            newest = max(sources, key=lambda each: each.position)
            donor, remarks = choose(sources, _membership(newest, ids, forced=forced).voters)
            identity, learners, left_out = _identity(_membership(donor, ids, forced=forced), ids)
            snapshot = _with_log(donor, identity, scratch)
        except (ConfigError, ValueError) as error:
            raise Refused(f"etcd's data is damaged: {error}") from error
        summary = snapshot.summary()
        state = partial(first_state, snapshot)
        for each, (_, member_id) in zip(new, ids, strict=True):
            check_room(WHAT, each.directory.parent, summary.state_bytes)
            if each is new[0]:
                create_store(each.database, identity, state, learners=learners)
            else:  # a copy has the same records, which members compare
                clone_founder(new[0].database, each.database, identity.cluster_id, member_id)
            finish_directory(each, replace(identity, member_id=member_id), guarded=True)
        for etcd, each, target, parents in zip(members, new, targets, created, strict=True):
            _keep_owner(etcd, each, [target, *parents])
        for each, target in zip(new, targets, strict=True):
            move(each.member, target / "member")
    return Converted(summary.revision, summary.keys, left_out, remarks)


def _building(target: Path) -> AbstractContextManager[Path]:
    target.mkdir(mode=0o700, parents=True, exist_ok=True)
    return temporary(target / UNFINISHED, WHAT)


def _missing_parents(target: Path) -> list[Path]:
    return [each for each in target.resolve().parents if not each.exists()]


def _keep_owner(etcd: EtcdData, new: DataDirectory, above: Sequence[Path]) -> None:
    """Give root's copy, and the directories `above` it, to the account that has run etcd."""
    original = DataDirectory(etcd.directory).member.stat()
    if os.geteuid() != 0 or original.st_uid == 0:
        return
    for path in (*new.member.rglob("*"), new.member, *above):
        os.chown(path, original.st_uid, original.st_gid)
    sync_tree(new.directory)


def _check_targets(targets: Sequence[Path], members: Sequence[EtcdData]) -> None:
    if len({each.resolve() for each in targets}) < len(targets):
        raise Refused("two members have the same --to", "give each member its own directory")
    for target in targets:
        for etcd in members:
            _check_outside(target, etcd)
        if target.exists() and any(each.name != "lost+found" for each in target.iterdir()):
            raise Refused(f"{target} is not empty", "name a new directory with --to")


def _check_outside(target: Path, etcd: EtcdData) -> None:
    """Refuse a target among etcd's files. A data directory that is a whole volume, or the only
    place that its user can write to, may have the copy beside `member`."""
    files = DataDirectory(etcd.directory).member
    originals = [files, etcd.database.parent, etcd.directory / etcd.wal]
    originals += [] if _has_no_room_beside(etcd.directory) else [etcd.directory]
    for original in originals:
        if target.resolve().is_relative_to(original.resolve()):
            other = shlex.quote(str(_unused_target(etcd.directory)))
            raise Refused(
                f"{target} is inside {original}, which must stay unchanged",
                f"use another directory, such as --to {other}",
            )


def _check_member(etcd: EtcdData, *, is_free: bool) -> None:
    if not DataDirectory(etcd.directory).is_of_etcd:
        raise Refused(
            f"{etcd.directory} is not a data directory of etcd",
            "use the path that etcd has as --data-dir; it contains member/snap",
        )
    if not is_free:
        raise Refused(f"etcd is running on {etcd.directory}", str(then("stop it", again())))
    if not etcd.log_files():
        raise _without_log(etcd)


def _check_one_cluster(members: Sequence[EtcdData]) -> list[tuple[int, int]]:
    ids = [etcd.ids() for etcd in members]
    for at, (etcd, (cluster_id, member_id)) in enumerate(zip(members, ids, strict=True)):
        if not member_id:
            raise _damaged(etcd, "its WAL is corrupt")
        if cluster_id != ids[0][0]:
            raise Refused(f"{members[0].directory} and {etcd.directory} are of different clusters")
        if (cluster_id, member_id) in ids[:at]:
            raise Refused(f"two directories are those of member {member_id:x}")
    return ids


def _read(etcd: EtcdData, scratch: Path) -> Source:
    try:
        database, _, log = open_data(etcd.directory, scratch, etcd.wal)
    except ConfigError as error:
        raise _damaged(etcd, str(error)) from error
    if log.damage:
        raise _damaged(etcd, log.damage)
    return Source(etcd, etcd.ids()[1], database, log)


def _damaged(etcd: EtcdData, damage: str) -> Refused:
    return Refused(
        f"the data in {etcd.directory} is damaged: {damage}",
        "convert only the other members, with --force-new-cluster, or restore a backup",
    )


def _membership(source: Source, ids: Sequence[tuple[int, int]], *, forced: bool) -> Membership:
    """The members at the end of a member's log.

    Raises:
        Refused: they are not the given ones.
    """
    membership = source.etcd.membership(source.database)
    membership.apply(source.log.changes.values())
    listed, given = membership.members, {member_id for _, member_id in ids}
    if removed := given - listed.keys():
        raise Refused(
            f"member {min(removed):x} is not in the cluster's member list",
            "leave out its directory, and use those of the other members. If "
            f"{source.etcd.directory} was forced into a new cluster by mistake, leave that one "
            "out instead, and add --force-new-cluster",
        )
    if (missing := sorted(membership.needed_besides(given))) and not forced:
        names = ", ".join(listed[each].name or f"{each:x}" for each in missing)
        raise Refused(
            f"the cluster has more members, which may have writes that these lack: {names}",
            "add --data-dir and --to for each of them. If their data is lost, add "
            "--force-new-cluster",
        )
    return membership


def _identity(
    membership: Membership, ids: Sequence[tuple[int, int]]
) -> tuple[ClusterIdentity, frozenset[int], list[InitialMember]]:
    """The new cluster as its first member sees it, its learners, and the members it lacks."""
    listed, given = membership.members, {member_id for _, member_id in ids}
    learners = frozenset() if given <= membership.learners else given & membership.learners
    members = tuple(listed[each] for each in sorted(given))
    # Not a digest: a copy of equal data lacks the votes and entries of an earlier run's members.
    identity = ClusterIdentity(*ids[0], members, origin=secrets.randbits(64))
    return identity, frozenset(learners), [listed[each] for each in sorted(listed.keys() - given)]


def _with_log(source: Source, identity: ClusterIdentity, scratch: Path) -> SnapshotFile:
    """The state after the last entry of a member's log."""
    requests = requests_after(source.database, source.log)
    if not requests:
        return source.database
    size = source.database.summary().state_bytes + 2 * sum(len(each[1]) for each in requests)
    check_room(WHAT, scratch.parent, size, copies=3)
    database, file = scratch / "applied", scratch / "applied.db"
    create_store(database, identity, partial(first_state, source.database))
    with closing(LevelDBEngine(database, OFFLINE)) as engine:
        salvaged = Salvaged(engine)
        salvaged.append(requests)
        salvaged.export(file)
    return SnapshotFile.at(file)
