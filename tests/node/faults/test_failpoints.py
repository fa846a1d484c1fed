"""Armed failpoints have their effect, and running members reach all of them."""

from __future__ import annotations

import errno
import re
import subprocess
import sys
from itertools import islice
from pathlib import Path

import pytest

from conclave.failpoint import armed, failpoint
from conclave.node.config import Limits
from conclave.node.faults.active import ActiveFaults
from conclave.node.faults.failpoint_list import COPY_POINTS, POINTS
from conclave.node.faults.failpoints import Failpoints
from conclave.node.faults.schema import PointFault
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.member_cluster import MemberCluster
from tests.support.real_members import RealMembers, until

ME = 7
ROOT = Path(__file__).parents[3]
SMALL = Limits(snapshot_count=60, log_entries_kept=30, log_entries_held_max=30)
"""A short log, so that a follower that was down needs a snapshot."""


@pytest.fixture
def faults():
    """Counts the hits of faults; disarms all failpoints at the end."""
    yield ActiveFaults(None, {}, lambda hits: None, lambda event, **facts: None)
    armed.clear()


def error_at(point, number=1, **changes):
    return PointFault(id=number, member=ME, point=point, action="error", **changes)


def test_armed_failpoint_raises_until_it_is_disarmed(faults):
    failpoints = Failpoints(ME, faults)

    failpoints.update((error_at("read.before-index"),))
    with pytest.raises(OSError, match=r"read\.before-index") as raised:
        failpoint("read.before-index")
    failpoint("read.before-confirm")
    failpoints.update(())

    assert raised.value.errno == errno.EIO
    assert faults.hits == {1: 1}
    assert not armed


def test_failpoint_stops_after_its_count_also_across_restarts(faults):
    faults.hits[1] = 2  # before the restart

    Failpoints(ME, faults).update((error_at("read.before-index", count=3),))
    with pytest.raises(OSError, match="failpoint"):
        failpoint("read.before-index")
    failpoint("read.before-index")

    assert faults.hits == {1: 3}


def test_faults_of_other_members_arm_nothing(faults):
    Failpoints(ME + 1, faults).update((error_at("lease.before-grant"),))

    assert not armed


def test_list_names_every_failpoint_in_the_code():
    calls = [
        name
        for folder in ("node", "store")
        for path in (ROOT / folder).rglob("*.py")
        for name in re.findall(r'failpoint\("(.+?)"\)', path.read_text())
    ]

    assert sorted(calls) == sorted(POINTS)


def test_list_loads_without_the_parts_of_a_member():
    program = (
        "import sys, conclave.node.faults.failpoint_list;"
        "print(*(name for name in sys.modules if name.startswith('conclave.')))"
    )
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )

    folders = {"conclave.node", "conclave.node.faults"}
    assert set(ran.stdout.split()) == {*folders, "conclave.node.faults.failpoint_list"}


def test_plain_puts_reach_the_failpoints_of_applying(faults):
    """Plain puts are applied in runs, by functions of their own."""
    points = ["apply.before-entry", "apply.after-entry", "watch.before-publish"]
    cluster = MemberCluster(1)
    cluster.elect().watch()
    cluster.settle()

    Failpoints(ME, faults).update(
        tuple(
            PointFault(id=number, member=ME, point=point, action="sleep")
            for number, point in enumerate(points)
        )
    )
    cluster.put(3)

    assert faults.hits.keys() == {0, 1, 2}


@pytest.mark.slow
def test_running_members_reach_every_failpoint(tmp_path):
    """Those of a copy need a supervisor: see `tests/e2e/members/test_copied_member.py`."""
    names = dict(enumerate(sorted(POINTS.keys() - COPY_POINTS), start=1))
    with RealMembers(tmp_path, limits=SMALL) as members:
        members.post(
            *(
                PointFault(id=3 * number + member, member=member, point=name, action="sleep")
                for number, name in names.items()
                for member in members.configs
            )
        )
        members.start()
        use_everything(members)

        def missed() -> list[str]:
            met = {(fault - 1) // 3 for page in members.pages.values() for fault in page.hits()}
            return [name for number, name in names.items() if number not in met]

        until(lambda: not missed(), f"all points but {missed()}")


def use_everything(members):
    """Use every feature once; a follower that was down needs a snapshot."""
    members.leader()
    with members.client(1) as client, ApiClient(f"127.0.0.1:{members.ports[1]}") as api:
        client.lease_grant(1)
        kept = client.lease_grant(100)
        client.lease_keep_alive(kept)
        client.put(rpc.PutRequest(key=b"k", value=b"1", lease=kept))
        client.lease_revoke(kept)
        watch = client.watch(rpc.WatchCreateRequest(key=b"k", start_revision=2))
        assert len(list(islice(watch, 2))) == 2
        client.range(rpc.RangeRequest(key=b"k"))
        client.member_remove(client.member_add(["unix://nobody"], learner=True))
        members.children[3].process.kill()
        for number in range(200):
            client.put(rpc.PutRequest(key=b"k", value=b"%d" % number))
        members.start(3)
        client.compact(100, physical=True)
        defragment = rpc.DefragmentRequest()
        api.call("/etcdserverpb.Maintenance/Defragment", defragment, rpc.DefragmentResponse)
        save = api.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")
        assert sum(len(part) for part in save(b"")) > 0
