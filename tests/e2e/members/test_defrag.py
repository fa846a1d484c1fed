"""`defrag` frees the space of compacted keys, as a command and as a step, on each engine."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from random import Random

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.tools.api.cluster import Cluster
from tests.support.free_pages import write_until_etcd_counts_free_pages
from tests.support.home import at_home
from tests.support.target_drill import STEADY, WORKLOAD

pytestmark = pytest.mark.e2e


@pytest.mark.first_in_ci
@pytest.mark.parametrize("engine", ["conclave", "etcd"])
def test_defrag_frees_space_and_is_a_fault_of_drills(tmp_path: Path, engine: str) -> None:
    steps = [{"defrag": "leader"}, {"defrag": {"nodes": "all", "if_free": "100%"}}]
    drill = {"steady": STEADY, "workload": WORKLOAD, "steps": steps}
    (tmp_path / "d.json").write_text(json.dumps(drill))
    with at_home(tmp_path) as home, Cluster.up(1, ephemeral=True, engine=engine) as cluster:
        name = cluster.client.name
        for _ in range(4):
            cluster.kv.put("large", Random().randbytes(500_000))
        cluster.kv.put("large", "small")
        cluster.compact()

        done = home.document("defrag", "all", "-c", name)
        report = home.document("drill", "run", "d.json", "-c", name)

        with EtcdClient(cluster.endpoints) as client:
            assert client.status().dbSize < 1_000_000
    assert done["done"] == ["n1"]
    assert report["outcome"] == "passed", report["reasons"]
    whole, skipped = report["injections"]
    assert (whole["text"], whole["harmful"]) == ("defrag leader → n1", True)
    assert "n1" not in skipped["text"]
    assert not skipped["harmful"]


@pytest.mark.long
@pytest.mark.parametrize("engine", ["conclave", "etcd"])
def test_if_free_sees_the_last_compaction_and_the_leader_is_last(
    tmp_path: Path, engine: str
) -> None:
    with at_home(tmp_path) as home, Cluster.up(2, ephemeral=True, engine=engine) as cluster:
        command = "defrag", "leader", "followers", "-c", cluster.client.name, "--if-free"
        cluster.compact()  # the next check of a node's state is now 10 s away
        for number in range(20):
            cluster.kv.put(f"{'kept' if number < 8 else 'gone'}/{number}", os.urandom(400_000))
        cluster.kv.delete(prefix="gone/")
        cluster.compact()
        if engine == "etcd":
            write_until_etcd_counts_free_pages(cluster, 4_000_000)

        leader = cluster.leader.name
        done = home.document(*command, "30%")
        has_moved = cluster.leader.name != leader
        skipped, printed = home.document(*command, "50%"), home.done(*command, "50%")

    assert (sorted(done["done"]), done["skipped"]) == (["n1", "n2"], {})
    assert done["done"][-1] == leader
    assert has_moved == (engine == "etcd")
    assert (skipped["done"], skipped["unchanged"]) == ([], [*skipped["skipped"]])
    assert len(re.findall(r"  skipped n\d: \d+% of .* is unused, less than 50%\n", printed)) == 2


@pytest.mark.parametrize("kind", ["etcd", pytest.param("connected", marks=pytest.mark.long)])
def test_leader_of_etcd_hands_over_first_and_a_learner_is_skipped(
    tmp_path: Path, kind: str
) -> None:
    with at_home(tmp_path) as home, Cluster.up(3, ephemeral=True, engine="etcd") as cluster:
        cluster.add(learner=True)
        name, leader = cluster.wait("healthy").client.name, cluster.leader.name
        if kind == "connected":
            name = "prod"
            home.done("connect", name, "--endpoints", cluster.endpoints[0], "--allow-maintenance")
            home.done("wait", "healthy", "-c", name)

        done = home.document("defrag", "all", "-c", name)

        lines = home.done("events", "-c", name, "--json").splitlines()
        events = [(each["type"], each.get("node")) for each in map(json.loads, lines)]
    assert (done["done"][-1], done["failed"], [*done["skipped"]]) == (leader, {}, ["n4"])
    assert events.index(("leader.lost", leader)) < events.index(("node.defragmented", leader))
