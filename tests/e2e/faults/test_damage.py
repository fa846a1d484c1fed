"""A node with damaged files does not serve and says why. The other nodes continue."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from conclave.cluster.model.errors import ClusterError
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from tests.support.api_client import Failed
from tests.support.burst import put_all
from tests.support.live_cluster import LiveCluster

pytestmark = pytest.mark.e2e

NODE = "n2"
QUARANTINE = 71
FILLED = 60
IN_STATE = b"filled/0030\x10"
"""The key and the tag of the next field of a KeyValue. In the log, another tag follows the key."""

Damage = Callable[[Path], None]


@pytest.fixture(scope="module", autouse=True)
def filled(shared: LiveCluster) -> None:
    fill(shared)


def fill(cluster: LiveCluster) -> None:
    """Write values and restart the node, so that LevelDB moves its log into tables.

    The last write makes the effects of the others durable.
    """
    value = bytes(range(256)) * 256
    put_all(cluster.port("n1"), ((b"filled/%04d" % n, value) for n in range(FILLED)))
    cluster.client.wait("converged")
    cluster.assert_serves(NODE)
    cluster.client.restart([NODE])


@pytest.fixture
def stopped(shared: LiveCluster) -> Iterator[Path]:
    """The data directory of a stopped node. Its content is restored after the test."""
    shared.assert_serves(NODE)
    shared.client.stop([NODE])
    home = shared.data / NODE
    kept = shared.data / "kept"
    shutil.copytree(home, kept)
    yield home
    shared.client.stop([NODE])
    shutil.rmtree(home)
    kept.rename(home)
    shared.heal()
    shared.assert_equal_contents()


def replace_kept(cluster: LiveCluster, home: Path) -> None:
    """Restore the present content after the test, because the node has run since."""
    shutil.rmtree(cluster.data / "kept")
    shutil.copytree(home, cluster.data / "kept")


def files(home: Path, pattern: str) -> list[Path]:
    found = sorted(home.glob(f"db/{pattern}"), key=lambda path: path.stat().st_size, reverse=True)
    assert found, f"no {pattern} in {list(home.glob('db/*'))}"
    return found


def flip_after(head: bytes) -> Damage:
    """Flip one bit of the value after `head` in every table. A second call restores it."""

    def damage(home: Path) -> None:
        found = 0
        for path in files(home, "*.ldb"):
            content = path.read_bytes()
            at = content.find(head)
            if at >= 0:
                with open(path, "r+b") as file:  # in place: a node may have it mapped
                    file.seek(at + 1_000)
                    file.write(bytes((content[at + 1_000] ^ 0x01,)))
                found += 1
        assert found > 0, "it is in no table"

    return damage


def delete_mark(home: Path) -> None:
    (home / "db.mark").unlink()


def assert_told_quarantined(cluster: LiveCluster) -> str:
    """Check that the status shows the quarantine and the others serve. Returns the reason."""
    row = cluster.node(NODE)
    ended = row["exit"]
    assert ended is not None, row
    assert (ended["code"], ended["reason"]) == (QUARANTINE, "quarantine"), ended
    assert (row["state"], row["pid"], row["faults"]) == ("failed", None, ["quarantine"])
    assert ended["detail"]
    shown = cluster.home("status", "-c", cluster.name).stdout
    assert f"{NODE}: quarantine: {ended['detail']}" in shown
    assert cluster.status()["state"] == "READY"
    for name in cluster.names:
        if name != NODE:
            cluster.assert_serves(name)
    return ended["detail"]


def test_up_names_quarantined_nodes_and_continues(shared: LiveCluster, stopped: Path) -> None:
    shared.down()
    delete_mark(stopped)

    ran = shared.home(*shared.up_command)

    assert ran.returncode == Exit.DONE
    assert f"{NODE} failed: quarantine" in ran.stderr
    assert "db.mark is missing" in assert_told_quarantined(shared)


@pytest.fixture
def flipped(shared: LiveCluster, stopped: Path) -> Iterator[str]:
    """A running node with an unreadable value. It is repaired after the test."""
    shared.client.start([NODE])  # first: a start reads everything
    shared.settled_tables(NODE)
    flip_after(IN_STATE)(stopped)
    yield NODE
    shared.client.stop([NODE])
    flip_after(IN_STATE)(stopped)
    replace_kept(shared, stopped)


READS = {
    "serializable": rpc.RangeRequest(key=b"filled/0030", serializable=True),
    "linearizable": rpc.RangeRequest(key=b"filled/0030"),
}


def assert_ended_by_checksum(cluster: LiveCluster, node: str) -> None:
    """Check the reported end of the node. LevelDB's compaction may find the damage before the
    read."""
    cluster.client.wait(f"node {node}=failed")
    ended = cluster.node(node)["exit"]
    assert ended is not None
    assert (ended["code"], ended["reason"]) == (QUARANTINE, "quarantine")
    assert "checksum mismatch" in ended["detail"]
    for name in cluster.names:
        if name != node:
            cluster.assert_serves(name)


@pytest.mark.parametrize("name", READS)
def test_flipped_bit_of_a_value_is_never_served(
    shared: LiveCluster, flipped: str, name: str
) -> None:
    """Values are verified when they are read. The node ends instead of answering."""

    with shared.api(flipped) as api:
        failed = api.raw("/etcdserverpb.KV/Range", READS[name].SerializeToString())

    assert isinstance(failed, Failed)
    assert_ended_by_checksum(shared, flipped)


def test_watcher_of_a_flipped_bit_sees_everything_elsewhere(
    shared: LiveCluster, flipped: str
) -> None:
    """A watch also reads history. The client continues on another node."""
    with EtcdClient([shared.endpoint(flipped), shared.endpoint("n1")]) as client:
        request = rpc.WatchCreateRequest(key=b"filled/", range_end=b"filled0", start_revision=1)
        seen: list[bytes] = []
        for response in client.watch(request):
            seen += [event.kv.key for event in response.events]
            if seen[-1:] == [b"filled/%04d" % (FILLED - 1)]:
                break

    assert seen == [b"filled/%04d" % number for number in range(FILLED)]
    assert_ended_by_checksum(shared, flipped)


def test_flipped_bit_that_is_not_read_is_found_at_the_next_start(
    shared: LiveCluster, flipped: str
) -> None:
    """At start, a member compares its whole state with its peers, and reads it for that."""
    with pytest.raises(ClusterError, match="checksum mismatch"):
        shared.client.restart([flipped])

    assert shared.node(flipped)["faults"] == ["quarantine"]
    assert "checksum mismatch" in assert_told_quarantined(shared)
    shared.assert_serves("n1")
