"""Membership commands without real members: their refusals, and the files that they keep.

Whole changes, with members that agree on them, are in tests/e2e.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.errors import BadRequest, ClusterError, Degraded
from conclave.cluster.resources.ports import reserve
from conclave.cluster.resources.served_nodes import ServedNodes
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity, load, save
from tests.cluster.resources.test_ports import HOST
from tests.support.cluster_daemon import Daemon
from tests.support.etcd_cluster import free_ports


@pytest.mark.e2e
def test_last_node_stays(tmp_path: Path) -> None:
    with Daemon(tmp_path, nodes=1) as daemon:
        with pytest.raises(ClusterError, match="the last node cannot be removed"):
            daemon.client.remove(["n1"])

        assert daemon.client.status()["state"] == "READY"


@pytest.mark.e2e
def test_change_without_a_quorum_is_refused_at_once(tmp_path: Path) -> None:
    with Daemon(tmp_path) as daemon:
        daemon.client.kill(["n1", "n2"])

        with pytest.raises(
            Degraded, match="1 of 3 voters are serving, but a membership change requires 2"
        ):
            daemon.client.add()


@pytest.mark.e2e
def test_unknown_parameter_is_refused(tmp_path: Path) -> None:
    with Daemon(tmp_path, nodes=1) as daemon, pytest.raises(BadRequest):
        daemon.client.call("add", lerner=True)


def test_registry_stores_what_must_outlive_the_supervisor(tmp_path: Path) -> None:
    """A name keeps its port, and the files of a removed node do not come back."""
    paths = ClusterPaths(tmp_path, tmp_path / "run")
    config, identity = ClusterConfig(nodes=2), Identity(7, (("n1", 11), ("n2", 22)))
    save(paths.config, config, identity)
    events = EventLog(paths.events, lambda: 0.0, lambda: 0.0)
    record = ServedNodes(paths.started, events)
    for name in ("n1", "n2"):
        events.append("node.serving", name)
    reservation = reserve(HOST, free_ports(2))
    roll = NodeRegistry(config, identity, paths, reservation, record)
    rows = {row.name: row for row in roll.rows()}
    roll.payload("n2", any_node_serves=True)
    paths.log("n2").write_text("last words")

    roll.remove("n2")
    struck = load(paths.config)
    roll.prepare("n2")
    row = roll.add("n2", 33)
    roll.prepare(roll.free_name())

    assert struck is not None
    assert struck[0].nodes == 1
    assert struck[1] == Identity(7, (("n1", 11),), changed=True)
    assert (row.member_id, row.learner) == (33, True)
    assert row.endpoint == rows["n2"].endpoint
    assert not record.has_served("n2")
    assert (paths.removed("n2", 22) / "log").read_text() == "last words"
    assert len(reservation.ports) == 3
    assert load(paths.config) == (roll.config, Identity(7, (("n1", 11), ("n2", 33)), changed=True))
    roll.close()
    reservation.close()
    events.close()
