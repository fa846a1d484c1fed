"""Opens a member's data directory, and first replaces its data if one of etcd's procedures says so.

    a replacement was interrupted               it is completed
    `etcdutl snapshot restore` created it       it is converted
    etcd has run on it                          it is refused, and no file is created
    --force-new-cluster, and other members      the member continues alone, with its IDs

Source: etcd server/etcdserver/bootstrap.go (bootstrapWALFromSnapshot).
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path

from conclave.cluster.stores.formats.own import salvaged_copy
from conclave.node.errors import ConfigError
from conclave.node.flags.errors import Refused
from conclave.node.machine.versions import compact_revision
from conclave.node.raft.message import EntryKind
from conclave.node.storage.disk import decode_conf
from conclave.node.storage.restore import first_state
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.store import directory as store_directory
from conclave.store.boot import open_store
from conclave.store.config import OFFLINE
from conclave.store.errors import Damaged, Quarantined, StoreError
from conclave.store.mark import Mark
from conclave.store.record import Position
from conclave.store.space import size_of_tree
from conclave.tools.etcd.data_directory import DataDirectory, Record
from conclave.tools.etcd.identity import check_reachable
from conclave.tools.etcd.journal import Journal
from conclave.tools.etcd.procedures.convert import refusal_of
from conclave.tools.etcd.procedures.etcd_data import EtcdData
from conclave.tools.etcd.procedures.replacement import (
    Replacement,
    check_room,
    create_store,
    finish_directory,
)
from conclave.tools.etcd.settings import Settings

STATE_BUCKETS = (b"key", b"lease", b"auth", b"authUsers", b"authRoles")


def run_procedures(data_dir: DataDirectory, settings: Settings, journal: Journal) -> None:
    """Lock a directory, and bring its data into the form with which the member starts.

    Raises:
        Refused: the directory must not be used, or its data cannot be replaced.
        OSError: the directory cannot be used.
    """
    etcd = EtcdData(settings.directory, settings.wal_directory)
    with etcd.locked() as is_free:
        if data_dir.is_of_etcd and not (is_free and etcd.is_as_restored()):
            raise refusal_of(etcd, is_running=not is_free, forced=settings.force_new_cluster)
        data_dir.lock()
        if place := Replacement(data_dir).resume():
            facts = {"set-aside": str(place)}
            journal.write("info", "completed an interrupted replacement of the data", facts)
        if data_dir.is_of_etcd:
            journal.write("info", "converting the restored data directory")
            place = _convert_restored(etcd, data_dir, settings)
            journal.write("info", "converted the restored data", {"set-aside": str(place)})
    record = data_dir.load()
    if settings.force_new_cluster and record and _has_other_members(data_dir, record):
        facts = {"set-aside": str(_force_new_cluster(data_dir, record))}
        journal.write("warn", "forcing restart member; all other members were removed", facts)


def _convert_restored(etcd: EtcdData, data_dir: DataDirectory, settings: Settings) -> Path:
    try:
        identity, snapshot = etcd.restored_identity(), SnapshotFile.at(etcd.database)
        state_bytes = snapshot.summary().state_bytes
        identity = replace(identity, origin=_origin_of(snapshot))
    except (ConfigError, ValueError) as error:
        raise Refused(
            f"the restored data directory {etcd.directory} is damaged: {error}",
            "run etcdutl snapshot restore again, with another --data-dir",
        ) from error
    if len(identity.members) > 1 and not settings.force_new_cluster:
        check_reachable(identity.members, settings.peers_on_network)
    check_room("the conversion", data_dir.member, state_bytes)
    replacement = Replacement(data_dir)
    with replacement.building("the conversion") as new:
        create_store(new.database, identity, partial(first_state, snapshot))
        finish_directory(new, identity, guarded=True)
    return replacement.install()


def _origin_of(snapshot: SnapshotFile) -> int:
    """A digest of the state, which is equal for all restores of one snapshot. Their files are not.
    Members of different releases must compute the same value."""
    with snapshot.decoding():
        digest = sha256(b"%d;" % (compact_revision(snapshot.database.items) or 0))
        for bucket in STATE_BUCKETS:
            digest.update(bucket)
            for key, value in snapshot.database.items(bucket):
                digest.update(b"%d,%d;%b%b" % (len(key), len(value), key, value))
    return int.from_bytes(digest.digest()[:8], "big")


def _has_other_members(data_dir: DataDirectory, record: Record) -> bool:
    """Whether the member has data, and is not alone, or would not be after the rest of its log."""
    identity, files = record.identity, store_directory.DataDirectory(data_dir.database)
    try:
        with closing(Mark(files.mark_path)) as mark:
            if not mark.figures.write_seq:  # its first start was interrupted
                return False
        store = open_store(files, identity.cluster_id, identity.member_id, OFFLINE)
    except (FileNotFoundError, Damaged, Quarantined):  # the usual start reports lost data
        return False
    except StoreError as error:
        raise Refused(str(error)) from error
    with closing(store):
        image, conf = store.image, decode_conf(store.image.conf)
        rest = store.log.read(image.applied.index + 1, image.last.index + 1)
        may_change = any(entry.kind != EntryKind.NORMAL for entry in rest)
    if not conf.voters:
        raise Refused(
            f"member {identity.member_id:x} has not received the data of its cluster yet",
            "use --force-new-cluster with another member",
        )
    return may_change or (*conf.voters, *conf.learners) != (identity.member_id,)


def _force_new_cluster(data_dir: DataDirectory, record: Record) -> Path:
    """Keep the whole log, as `conclave recover` does. Indexes and terms continue."""
    what, old = "--force-new-cluster", record.identity
    identity = replace(old, members=tuple(each for each in old.members if each.id == old.member_id))
    check_room(what, data_dir.member, size_of_tree(data_dir.database), copies=2)
    replacement = Replacement(data_dir)
    with (
        replacement.building(what) as new,
        salvaged_copy(data_dir.database, new.directory) as (salvaged, _),
    ):
        image = salvaged.image
        position = Position(image.last.index + 1, image.hard_state.term + 1)
        create_store(new.database, identity, lambda _: salvaged.records_alone(), position)
        finish_directory(new, identity, guarded=False)
    return replacement.install()
