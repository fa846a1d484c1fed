"""Converts an etcd snapshot file into a saved state, for `conclave snapshot restore`.

The supervisor can then restore it like any other (`cluster.management.saved_states`). The command
converts the file in its own process, because a large file takes seconds. The members get the files
that they would have after `up --from-snapshot`.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from conclave.cluster.host.refusal import refusal
from conclave.cluster.management.saved_states import IMPORTED, check_engine, describe
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import ClusterPaths
from conclave.node.errors import ConfigError
from conclave.node.raft.message import ConfState
from conclave.node.raft.storage import FOUNDING_INDEX, FOUNDING_TERM
from conclave.node.storage.disk import encode_conf
from conclave.node.storage.restore import digest_of, seed
from conclave.store.boot import FirstState, open_store
from conclave.store.config import StoreConfig
from conclave.store.copy import settle
from conclave.store.directory import DataDirectory
from conclave.store.errors import DiskFailed
from conclave.store.record import Position


@contextmanager
def imported(status: StatusDocument, file: Path) -> Iterator[str]:
    """Create a saved state from a snapshot file, yield its name, and delete it after the block.

    Args:
        status: of the running cluster.

    Raises:
        BadRequest: the file is no snapshot or damaged, or the cluster runs a real etcd.
        Conflict: the data directory cannot be used.
    """
    check_engine(status["engine"])
    paths = ClusterPaths(Path(status["directory"]), Path())
    folder = None
    try:
        with _as_cluster_errors(paths.saved):
            digest = digest_of(file)
            paths.saved.mkdir(mode=0o700, exist_ok=True)
            folder = Path(tempfile.mkdtemp(prefix="import-", dir=paths.saved))
            (folder / IMPORTED).touch()
            _create_stores(folder, paths, status, partial(seed, file, digest))
            _give_to_owner(paths.data, paths.saved)
        yield folder.name
    finally:
        if folder is not None:
            shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def _as_cluster_errors(folder: Path) -> Iterator[None]:
    try:
        yield
    except ConfigError as error:
        raise BadRequest(str(error), hint="conclave snapshot save FILE") from error
    except DiskFailed as error:
        raise Conflict(f"cannot write to {folder}: {error}", hint="conclave doctor") from error
    except OSError as error:
        raise refusal(error, folder) from error


def _create_stores(
    folder: Path, paths: ClusterPaths, status: StatusDocument, state: FirstState
) -> None:
    """Create the store of each member, as at a first start with this state."""
    found = configuration.load(paths.config)
    if found is None:
        raise Conflict(f"{paths.config} is missing", hint="conclave down, then conclave up")
    identity = found[1]
    members = dict(identity.members)
    learners = {members[node["name"]] for node in status["nodes"] if node["role"] == "learner"}
    voters = tuple(sorted(set(members.values()) - learners))
    for name, member_id in members.items():
        database = folder / name / "db"
        open_store(
            DataDirectory(database),
            identity.cluster_id,
            member_id,
            StoreConfig(),
            first_conf=encode_conf(ConfState(voters, tuple(sorted(learners)))),
            first_position=Position(FOUNDING_INDEX, FOUNDING_TERM),
            first_state=state,
        ).close()
        settle(database)
    describe(folder, members, changed_at=0)


def _give_to_owner(data: Path, saved: Path) -> None:
    """Let the supervisor read the files if root has made them for the cluster of another user."""
    owner = data.stat()
    if owner.st_uid != os.geteuid():
        for path in (saved, *saved.rglob("*")):
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
