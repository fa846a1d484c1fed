"""Detects data directories of etcd and `conclave-etcd`, in which no cluster may start."""

from __future__ import annotations

from pathlib import Path

from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint, command, then

BACKEND = Path("snap", "db")
"""Source: etcd, server/storage/datadir: the backend is `DATA-DIR/member/snap/db`."""


def refuse_etcd(directory: Path) -> None:
    """Check that a new, empty cluster does not start in the data directory of an etcd.

    Raises:
        Conflict: it would; the hint says how to import the data.
    """
    beside = "which a new cluster would not use"
    importing = then("etcdctl snapshot save FILE", command("up", from_snapshot="FILE"))
    if (directory / "member" / "conclave.json").exists():
        raise Conflict(
            f"{directory} contains conclave-etcd data, {beside}",
            hint=importing,
        )
    for found in (directory / "member" / BACKEND, directory / BACKEND):
        if found.exists():
            raise Conflict(
                f"{directory} contains etcd data, {beside}",
                hint=Hint(importing, f"; if that etcd is stopped, FILE is {found}"),
            )
