"""Reads and creates the data directories of real etcds. Implements `Stores`.

`etcdutl snapshot restore` creates each new directory. etcd itself applies the rest of a log: the
database is restored as a cluster of one member, which gets the entries and commits them. That
member has unix sockets only, and knows none of the old peers.
"""

from __future__ import annotations

import json
import mmap
import os
import secrets
import signal
import subprocess
import time
import zlib
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Final

import psutil

from conclave import progress, syscalls
from conclave.cluster.engine.binary import find_etcd, find_etcdutl
from conclave.cluster.engine.etcd_log import (
    WAL,
    Log,
    append_entries,
    log_files,
    read_ids,
    read_log,
)
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.kubernetes.protobuf import Fields
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command
from conclave.cluster.settings.config import Identity
from conclave.cluster.stores.formats.interface import Contents, copy_unchanged
from conclave.node.errors import ConfigError
from conclave.node.options.founding_id import cluster_id, member_id
from conclave.node.proto import rpc
from conclave.node.storage.snapshot_file import SnapshotFile, Summary, position_of, write_snapshot
from conclave.store.bolt import BoltReader
from conclave.store.errors import Damaged

DATABASE: Final = Path("member", "snap", "db")
PROGRAM_S: Final = 1_800.0
"""Time limit for etcdutl or etcd while it makes no progress."""
POLL_S: Final = 0.02
CHECKSUMS_MAX: Final = 100_000
REVISION_KEY_BYTES: Final = 17
"""The key of a tombstone has one more."""
REQUEST_HEADER: Final = 100
ABOUT_MEMBERS: Final = range(1300, 1303)
"""Fields of InternalRaftRequest. Source: etcd api/etcdserverpb/raft_internal.proto."""
ALONE: Final = {"alone": "unix://peer:1"}


class EtcdStores:
    """The data directories of one cluster."""

    empty_bytes = 2 * 64_000_000
    """etcd allocates its log file and the next one in advance. Source: server/storage/wal."""

    def __init__(self, etcd_path: str, peer_urls: Mapping[str, str]) -> None:
        """`etcd_path` is as in `ClusterConfig`. `peer_urls` has the URLs of each node, separated
        by commas."""
        self._etcd_path = etcd_path
        self._peer_urls = peer_urls

    @cached_property
    def _etcd(self) -> str:
        return find_etcd(self._etcd_path).path

    def check(self) -> None:
        find_etcdutl(self._etcd)

    def exists(self, database: Path) -> bool:
        return (database / DATABASE).exists() and bool(log_files(database))

    def stamp(self, database: Path) -> str:
        """etcd writes in place, and file times are too coarse to show each write."""
        return ""

    def read(self, database: Path, scratch: Path) -> Contents:
        try:
            state, revision, log = _open_copy(database, scratch)
            voters, learners = members_of(state)
        except (ConfigError, ValueError) as error:
            return Contents("lost", str(error))
        cluster, member = read_ids(scratch / "db")
        alarms = (rpc.AlarmMember.FromString(key) for key, _ in state.items(b"alarm"))
        is_named = any(e.alarm == rpc.AlarmType.CORRUPT and e.memberID == member for e in alarms)
        compacted, checksums = _checksums(state)
        return Contents(
            "corrupt" if is_named else "unverified" if log.damage else "intact",
            "it has a CORRUPT alarm" if is_named else log.damage,
            compacted=compacted,
            checksums=checksums,
            term=log.term,
            index=log.index,
            revision=None if requests_of(log) else revision,
            revision_min=revision,
            revision_max=revision + len(requests_of(log)),
            cluster_id=cluster,
            member_id=member,
            voters=voters,
            learners=learners,
            has_auth=state.has_auth(),
        )

    def export(self, database: Path, scratch: Path, snapshot: Path) -> None:
        state, _, log = _open_copy(database, scratch)
        if requests := requests_of(log):
            state = self._apply(state, requests, scratch)
        _rewrite(state, snapshot)

    def size_for(self, summary: Summary) -> int:
        return summary.data_bytes

    def create(
        self,
        snapshot: SnapshotFile,
        folder: Path,
        old: Identity,
        *,
        learners: Collection[str],
        bump_to: int,
        may_keep_ids: bool,
    ) -> Identity:
        """etcdutl computes the IDs from a token, and makes every member a voter. Its own
        `--bump-revision` is not used, because early releases of 3.5 lack it."""
        token, file = f"conclave-{secrets.token_hex(8)}", folder / "etcd.db"
        _rewrite(snapshot, file, bump_to)
        for name in old.names:
            self._restore(file, folder / name / "db", name, self._peer_urls, token)
        file.unlink()
        members = tuple(
            (name, member_id(self._peer_urls[name].split(","), token)) for name in old.names
        )
        return Identity(cluster_id([member for _, member in members]), members, old.changed)

    def _restore(
        self, file: Path, directory: Path, name: str, peers: Mapping[str, str], token: str
    ) -> None:
        words = [
            find_etcdutl(self._etcd),
            *("snapshot", "restore", str(file), "--skip-hash-check"),
            *_member_flags(directory, name, peers),
            f"--initial-cluster-token={token}",
        ]
        directory.parent.mkdir(mode=0o700, exist_ok=True)
        _run(words, directory.parent)

    def _apply(self, state: SnapshotFile, requests: Sequence[bytes], scratch: Path) -> SnapshotFile:
        """Return the database after these requests."""
        directory = scratch / "alone"
        self._restore(Path(state.name), directory, "alone", ALONE, "alone")
        last = append_entries(directory, requests)
        words = [
            self._etcd,
            *_member_flags(directory, "alone", ALONE),
            f"--listen-peer-urls={ALONE['alone']}",
            "--listen-client-urls=unix://client:1",
            "--advertise-client-urls=unix://client:1",
            "--quota-backend-bytes=-1",  # no quota
        ]
        # etcd may record an index before its entry's effects, so wait for the next entry.
        _run(words, scratch, until=lambda: applied_index(directory) > last)
        return SnapshotFile.at(directory / DATABASE)


def _checksums(state: SnapshotFile) -> tuple[int, tuple[tuple[int, int], ...]]:
    """`Contents.compacted` and `Contents.checksums`. There are none during a compaction. Releases
    differ in whether a compaction keeps a tombstone at its own revision."""
    meta = dict(state.database.items(b"meta"))
    finished, scheduled = (meta.get(b"%sCompactRev" % e, b"") for e in (b"finished", b"scheduled"))
    compacted, checksum = int.from_bytes(finished[:8], "big"), 0
    if finished != scheduled:
        return compacted, ()
    last: deque[tuple[int, int]] = deque(maxlen=CHECKSUMS_MAX)
    for key, value in state.database.items(b"key"):
        revision = int.from_bytes(key[:8], "big")
        if revision > compacted or len(key) == REVISION_KEY_BYTES:
            checksum = zlib.crc32(value, zlib.crc32(key, checksum))
            last.append((revision, checksum))
    return compacted, tuple(dict(last).items())


def applied_index(directory: Path) -> int:
    """The index in the database of a running etcd; 0 = it has just changed."""
    with open(directory / DATABASE, "rb") as file, suppress(Damaged):
        content = memoryview(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))
        return position_of(BoltReader(content))[1]
    return 0


def _open_copy(directory: Path, scratch: Path) -> tuple[SnapshotFile, int, Log]:
    """Return the newest readable database of a data directory, its revision, and the log after it.

    Raises:
        ConfigError: there is no readable data.
    """
    if not (directory / "member").is_dir():
        raise ConfigError("its database is missing")
    copy = scratch / "db"
    copy_unchanged(directory, copy, _version)
    return open_data(copy, scratch)


def open_data(directory: Path, scratch: Path, wal: Path = WAL) -> tuple[SnapshotFile, int, Log]:
    """As `_open_copy`, for a directory that does not change. It is only read."""
    # The leader's snapshot is in INDEX.snap.db until the member has installed it.
    readable, damage = [], "" if (directory / DATABASE).exists() else "its database is missing"
    for file in (*directory.glob(str(DATABASE)), *directory.glob("member/snap/*.snap.db")):
        try:
            state = SnapshotFile.at(file)
            readable.append((state, state.summary().revision))
        except ConfigError as error:
            damage = str(error).replace(f"{directory}/", "")
    if not readable:  # the log may still begin with the first entry
        write_snapshot(scratch / "empty.db", [(b"key", ()), (b"meta", ())])
        readable.append((SnapshotFile.at(scratch / "empty.db"), 1))
    state, revision = max(readable, key=lambda each: each[0].position()[1])
    log = read_log(directory, *state.position(), wal)
    if not log.index or (not state.position()[1] and log.began_with_data):
        raise ConfigError(damage or "its database is empty")
    log.damage = damage or log.damage
    return state, revision, log


def members_of(state: SnapshotFile) -> tuple[frozenset[int], frozenset[int]]:
    """The voters and the learners. Early releases of 3.5 record a promotion only in `confState`,
    and etcdutl leaves the old members there."""
    conf = json.loads(dict(state.items(b"meta")).get(b"confState", b"{}"))
    members = [json.loads(each) for _, each in state.items(b"members")]
    learners = frozenset(each["id"] for each in members if each.get("isLearner"))
    learners -= set(conf.get("voters") or ())
    return frozenset(each["id"] for each in members) - learners, learners


def _version(directory: Path) -> object:
    files = (*directory.glob("member/snap/*"), *log_files(directory))
    return {path: path.stat().st_mtime_ns for path in files}


def requests_of(log: Log) -> list[bytes]:
    """The entries that change keys, leases, users or alarms. The others concern the old members."""
    decoded = ((data, Fields(data)) for data in log.entries)
    return [
        data
        for data, fields in decoded
        if fields.count(REQUEST_HEADER) and not any(map(fields.count, ABOUT_MEMBERS))
    ]


def _rewrite(snapshot: SnapshotFile, path: Path, bump_to: int = 0) -> None:
    items = partial(snapshot.items, bump_to=bump_to)
    with snapshot.decoding():
        write_snapshot(path, ((name, items(name)) for name in snapshot.database.buckets()))


def _member_flags(directory: Path, name: str, peers: Mapping[str, str]) -> list[str]:
    return [
        f"--name={name}",
        f"--data-dir={directory}",
        f"--initial-advertise-peer-urls={peers[name]}",
        "--initial-cluster=" + ",".join(f"{e}={url}" for e in peers for url in peers[e].split(",")),
    ]


def _run(words: Sequence[str], directory: Path, until: Callable[[], bool] = lambda: False) -> None:
    """Run a program to its end, or until a condition holds.

    Raises:
        ClusterError: it has failed.
    """
    log = directory / "program.log"
    with open(log, "wb") as output, ExitStack() as ending:
        # Python would lose a Ctrl-C in the hooks that it runs around this fork.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
        try:
            process = subprocess.Popen(
                words,
                cwd=directory,
                env={
                    name: text for name, text in os.environ.items() if not name.startswith("ETCD")
                },
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                preexec_fn=syscalls.die_with_parent,
            )
            ending.callback(process.wait)
            ending.callback(process.kill)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        _wait(process, Path(words[0]).name, until)
    if process.returncode and not until():
        raise ClusterError(
            f"{words[0]} failed with status {process.returncode}",
            hint=command("doctor"),
            data={"log": last_lines(log, 20)},
        )


def _wait(process: subprocess.Popen[bytes], name: str, until: Callable[[], bool]) -> None:
    """Wait for a program. Each MiB that it reads or writes is progress; an idle etcd makes none."""
    deadline, done_mib = time.monotonic() + PROGRAM_S, 0
    while process.poll() is None and time.monotonic() < deadline and not until():
        time.sleep(POLL_S)
        with suppress(psutil.Error, AttributeError):  # it has exited, or the kernel does not count
            counters = psutil.Process(process.pid).io_counters()
            if (moved_mib := (counters.read_chars + counters.write_chars) >> 20) > done_mib:
                deadline, done_mib = time.monotonic() + PROGRAM_S, moved_mib
                progress.report(f"running {name}", done_mib)
