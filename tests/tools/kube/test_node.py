"""When a fake node reports its status, and that its pods have different addresses."""

from datetime import UTC, datetime, timedelta

from conclave.tools.kube.fake_nodes.addresses import Addresses
from conclave.tools.kube.fake_nodes.node import REPORT_S, must_report, node_object, node_status

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def test_status_is_sent_when_it_is_old_or_kubernetes_has_it_wrong():
    node = node_object("fake-1", "v1.36.2", NOW)
    assert not must_report(node, NOW)
    assert must_report(node, NOW + timedelta(seconds=REPORT_S))

    ready = node["status"]["conditions"][-1]
    ready["status"] = "Unknown"
    assert must_report(node, NOW)

    node["status"] |= node_status("fake-1", node, NOW + timedelta(seconds=5))
    assert not must_report(node, NOW)
    changed = {each["type"]: each["lastTransitionTime"] for each in node["status"]["conditions"]}
    assert changed["Ready"] == "2026-01-01T00:00:05Z"
    assert changed["DiskPressure"] == "2026-01-01T00:00:00Z"


def test_status_without_a_heartbeat_is_sent_again():
    node = node_object("fake-1", "v1.36.2", NOW)
    node["status"]["conditions"][-1]["lastHeartbeatTime"] = None

    assert must_report(node, NOW)


def test_node_of_an_older_release_declares_its_features_with_its_next_status():
    node = node_object("fake-1", "v1.34.3", NOW)

    assert (
        "RestartAllContainersOnContainerExits"
        in node_status("fake-1", node, NOW)["declaredFeatures"]
    )


def test_addresses_of_pods_differ():
    addresses = Addresses()
    addresses.keep("default/old", "198.18.0.1")

    new = addresses.take("default/new")

    assert new != "198.18.0.1"
    assert addresses.take("default/new") == new
    addresses.release("default/old")
    assert addresses.take("default/other") not in {new, ""}


def test_condition_that_was_set_by_hand_stays():
    node = node_object("fake-1", "v1.36.2", NOW)
    node["status"]["conditions"][0] |= {"status": "True", "reason": "Test"}

    assert not must_report(node, NOW)
    kept = node_status("fake-1", node, NOW)["conditions"][0]
    assert (kept["status"], kept["reason"]) == ("True", "Test")
