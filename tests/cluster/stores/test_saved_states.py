"""Saving the state of a running cluster, and going back to it."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave import BadRequest, Cluster, Conflict, Degraded
from conclave.cluster.settings.config import ANY_PORTS
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.store.copy import link_member
from tests.support.conclave_process import ConclaveHome
from tests.support.etcdctl import Etcdctl
from tests.support.home import at_home

pytestmark = pytest.mark.e2e
PATIENCE = "5m"


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConclaveHome]:
    with at_home(tmp_path_factory.mktemp("saved")) as home:
        yield home


@pytest.fixture(scope="module")
def c(home: ConclaveHome) -> Iterator[Cluster]:
    with Cluster.up(3, name="saved", ephemeral=True, ready_timeout=PATIENCE) as cluster:
        yield cluster


def contents(folder: Path) -> dict[Path, bytes]:
    """All files. Running nodes share some of them."""
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_restore_brings_back_keys_history_and_leases(c: Cluster) -> None:
    first = c.kv.put("k", "old", lease=c.kv.grant(3_600))
    saved = c.kv.put("k", "saved")
    c.save("seeded")
    files = contents(Path(c.status()["directory"], "saved", "seeded"))
    c.leader.kill()
    c.wait_leader(PATIENCE)
    c.start()

    for _ in range(2):
        c.kv.put("k", "later")
        c.kv.delete(prefix="")
        changes = c.kv.watch("k")
        c.restore("seeded", keep_revisions=True)

        assert (c.kv.get("k"), c.kv.revision()) == (b"saved", saved)
        with EtcdClient(c.endpoints) as client:
            past = client.range(rpc.RangeRequest(key=b"k", revision=first))
            assert (past.kvs[0].value, len(client.leases())) == (b"old", 1)
        with pytest.raises(Conflict, match="the cluster may have been restored"):
            next(changes)
    assert c.wait_converged(PATIENCE).check_consistent() == saved
    assert c.kv.put("k", "again") == saved + 1
    assert contents(Path(c.status()["directory"], "saved", "seeded")) == files


def test_restore_uses_no_revision_twice(c: Cluster) -> None:
    c.kv.put("k", "saved")
    c.save("state")

    for _ in range(2):
        seen = c.kv.put("k", "later")
        c.restore("state")

        assert c.kv.get("k") == b"saved"
        assert c.wait_converged(PATIENCE).check_consistent() > seen
        with pytest.raises(Conflict, match="compacted"):
            next(c.kv.watch("k", since=seen + 1))


def test_lasting_cluster_keeps_authentication_unless_asked(home: ConclaveHome) -> None:
    settings = {"port_base": ANY_PORTS, "ready_timeout": PATIENCE, "bcrypt_cost": 4}
    with Cluster.up(1, name="lasting", **settings) as cluster:
        cluster.save("open")
        etcdctl = Etcdctl(cluster.endpoints)
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl.done(*words.split())

        with pytest.raises(Conflict, match="would turn that off"):
            cluster.restore("open")
        cluster.restore("open", disable_auth=True)

        assert cluster.kv.get("k") is None


def test_state_of_other_members_is_refused(c: Cluster) -> None:
    c.save("three")
    added = c.add(timeout=PATIENCE)

    with pytest.raises(Conflict, match="members have changed"):
        c.restore("three")
    c.save("four").restore("four")

    assert len(c.status()["nodes"]) == 4
    added.remove(timeout=PATIENCE)
    c.restore("three")


def test_running_cluster_takes_the_data_of_a_file(
    home: ConclaveHome, c: Cluster, tmp_path: Path
) -> None:
    file, damaged = tmp_path / "saved.db", tmp_path / "damaged.db"
    saved = c.kv.put("k", "saved", lease=c.kv.grant(3_600))
    home.document("snapshot", "save", str(file), "-c", "saved")
    damaged.write_bytes(file.read_bytes()[:-1] + b"?")
    c.kv.put("k", "later")

    refused = home("snapshot", "restore", str(damaged), "--yes", "-c", "saved")
    assert (refused.returncode, c.kv.get("k")) == (2, b"later")
    home.document("snapshot", "restore", str(file), "--yes", "--keep-revisions", "-c", "saved")

    assert (c.kv.get("k"), c.kv.revision()) == (b"saved", saved)
    assert c.wait_converged(PATIENCE).check_consistent() == saved
    assert not list(Path(c.status()["directory"], "saved").glob("import-*"))


def test_refusals(c: Cluster) -> None:
    c.save("good")

    with pytest.raises(BadRequest, match=r"'bad' not found; saved states: .*good"):
        c.restore("bad")
    with pytest.raises(BadRequest, match="use a-z"):
        c.save("../n1")
    with c["n2"].paused(), pytest.raises(Degraded, match="n2 is paused"):
        c.restore("good")
    with (
        Cluster.up(1, engine="etcd", ephemeral=True, ready_timeout=PATIENCE) as real,
        pytest.raises(BadRequest, match="only the conclave engine"),
    ):
        real.save("x")


def test_interrupted_restore_is_completed_or_dropped_as_a_whole(tmp_path: Path) -> None:
    """A supervisor has died before, and then after, it committed a restore without an intent."""
    settings = {"name": "broken", "port_base": ANY_PORTS, "ready_timeout": PATIENCE}
    with at_home(tmp_path):
        with Cluster.up(3, **settings) as cluster:
            cluster.kv.put("k", "saved")
            cluster.save("seeded")
            cluster.kv.put("k", "later")
            data = Path(cluster.status()["directory"])
        os.rename(data / "saved/seeded", data / "saved/import-seeded")
        prepared = data / "saved" / ".next"
        for node in ("n1", "n2", "n3"):
            link_member(data / "saved/import-seeded" / node / "db", prepared / node / "db")

        committed = shutil.copytree(prepared, tmp_path / "committed")
        with Cluster.up(3, **settings) as cluster:
            assert cluster.kv.get("k") == b"later"
        assert [path.name for path in (data / "saved").iterdir()] == ["import-seeded"]

        os.rename(committed, data / "saved" / ".restore")
        shutil.rmtree(data / "n1/db")
        os.rename(data / "saved/.restore/n1/db", data / "n1/db")  # its mark has not followed
        with Cluster.up(3, **settings) as cluster:
            assert cluster.kv.get("k") == b"saved"
            cluster.wait_converged(PATIENCE).check_consistent()
