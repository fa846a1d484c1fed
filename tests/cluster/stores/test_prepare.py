"""A recovery needs no more disk space than the restore of the survivor's snapshot."""

from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.settings.config import ClusterConfig, save
from conclave.cluster.stores import intent
from conclave.cluster.stores.contents.site import Site
from conclave.cluster.stores.prepare import prepare_recovery
from conclave.node.machine.envelope import RequestKind
from conclave.node.proto import rpc
from tests.cluster.stores.formats.test_store_copy import OLD, survivor
from tests.support.small_disk import leave_free, run_on_small_disk

MIB = 1 << 20


def recover_without_room_for_a_copy(disk):
    """The store has 20 MiB, and its data 10. A conversion needs 50, and a copy 60."""
    puts = [rpc.PutRequest(key=b"%d" % n, value=bytes(MIB), lease=n % 2) for n in range(20)]
    (data := disk / "data").mkdir()
    (data / "n1").mkdir()
    survivor(data / "n1", log=[(RequestKind.PUT, each) for each in puts])  # no lease 1 exists
    save(data / "cluster.json", ClusterConfig(nodes=3), OLD)
    leave_free(disk, 55 * MIB)
    site = Site(data)

    with Scratch(site.paths) as scratch:
        prepare_recovery(site, scratch.path)

        assert intent.read(scratch.path).result["keys"] == 10


def test_snapshot_is_converted_if_a_copy_does_not_fit(tmp_path):
    run_on_small_disk(recover_without_room_for_a_copy, tmp_path)
