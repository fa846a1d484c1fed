"""The last outage, from events in the orders that real clusters produce."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.cluster.model.document import Event, LastOutage
from conclave.cluster.supervisor.last_outage import Outages, Voters

NOTICE_MS = 3_000.0


def event(t_ms: float, kind: str, node: str = "", **facts: Any) -> Event:
    return {"t_ms": t_ms, "type": kind, "node": node, **facts}


def kill(t_ms: float, node: str, kind: str = "node") -> Event:
    return event(t_ms, f"{kind}.signalled", node, signal="SIGKILL")


def cut(t_ms: float, link: str) -> Event:
    return event(t_ms, "fault.set", target=link, text="blocked") | {"kind": "link"}


def election(t_ms: float, node: str, term: int) -> list[Event]:
    """It takes 55 ms."""
    return [
        event(t_ms, "health.unavailable", reasons="no leader is available"),
        event(t_ms + 40, "leader.elected", node, term=term),
        event(t_ms + 41, "health.unavailable", reasons="1 of 3 voters are serving"),
        event(t_ms + 55, "health.degraded"),
    ]


def campaign(t_ms: float, node: str) -> Event:
    return event(t_ms, "raft.campaign", node, detail="transfer")


def after(*events: Event) -> Outages:
    """n1 of three nodes leads at first."""
    runs, cuts = dict.fromkeys(["n1", "n2", "n3"], True), set[str]()
    outages = Outages(lambda: NOTICE_MS, lambda: Voters(runs, 2, cuts))
    for each in (event(0, "leader.elected", "n1", term=2), *events):
        if each["type"].startswith("node."):
            runs[each["node"]] = each["type"] == "node.resumed"
        elif each["type"] == "fault.cleared":
            cuts.clear()
        elif each.get("text") == "blocked":
            cuts.add(each["target"])
        outages.take(each)
    return outages


def story(outage: LastOutage | None) -> tuple[object, ...]:
    assert outage is not None
    return outage["cause"], outage["elected"], outage["resumed_ms"]


KILLED = [kill(1_000, "n1"), *election(1_000, "n2", 3)]


@pytest.mark.parametrize("at_ms", [1_200, 16_000])
@pytest.mark.parametrize("place", [0, 1])
def test_transfer_leaves_the_outage_of_a_kill(at_ms: float, place: int) -> None:
    transfer = election(at_ms, "n1", 4)
    transfer.insert(place, campaign(at_ms, "n1"))

    assert story(after(*KILLED, *transfer).last(20_000)) == ("n1 killed", "n2", 55)


def test_transfer_of_a_real_etcd_is_known_afterwards() -> None:
    outages = after(*KILLED, *election(16_000, "n1", 4))

    outages.take_transfer(16_060, 4)

    assert story(outages.last(20_000)) == ("n1 killed", "n2", 55)


def test_transfer_after_the_kill_of_a_follower_is_no_outage() -> None:
    outages = after(kill(1_000, "n3"), campaign(1_500, "n2"), *election(1_500, "n2", 3))

    assert outages.last(5_000) is None


def test_transfer_that_hangs_is_an_outage() -> None:
    outages = after(campaign(1_000, "n2"), event(1_000, "health.unavailable"))

    assert story(outages.last(3_000)) == ("transfer", None, None)


def test_stop_of_the_leader_is_the_cause_of_its_transfer() -> None:
    stop = event(1_000, "node.stopping", "n1")

    outages = after(stop, campaign(1_000, "n2"), *election(1_000, "n2", 3))

    assert story(outages.last(5_000)) == ("n1 stopped", "n2", 55)


def test_outage_begins_with_the_partition() -> None:
    outages = after(cut(1_000, "n1:n2"), cut(1_001, "n1:n3"), *election(1_600, "n2", 3))

    assert story(outages.last(5_000)) == ("n1 cut off", "n2", 655)


def test_election_may_be_the_first_sign_of_a_partition() -> None:
    _, *rest = election(1_600, "n2", 3)

    outages = after(cut(1_000, "n1:n2"), cut(1_001, "n1:n3"), *rest)

    assert story(outages.last(5_000)) == ("n1 cut off", "n2", 655)


def slow(t_ms: float, target: str, kind: str) -> Event:
    return event(t_ms, "fault.set", target=target, text="delay 1ms") | {"kind": kind}


@pytest.mark.parametrize(
    "faults",
    [
        [kill(1_000, "n3")],
        [kill(1_000, "web", "service")],
        [kill(1_000, "web", "service"), event(1_100, "service.unavailable", "web")],
        [cut(1_000, "n1:n2")],
        [cut(1_000, "client:n1")],
        [slow(1_000, "n1", "disk")],
        [slow(1_000, "n1:n2", "link"), slow(1_000, "n1:n3", "link")],
        [cut(1_000, "n1:n2"), cut(1_000, "n1:n3"), event(1_010, "fault.cleared")],
        [event(1_000, "node.paused", "n1"), event(1_010, "node.resumed", "n1")],
    ],
)
def test_fault_that_leaves_the_leader_its_quorum_is_not_the_cause(faults: list[Event]) -> None:
    outage = after(*faults, *election(2_000, "n2", 3)).last(5_000)

    assert outage is not None
    assert (outage["established"], outage["began_ms"]) == (False, 2_000)
    assert outage["cause"] == "no leader is available"


def test_later_fault_does_not_hide_the_cause() -> None:
    cuts = cut(1_000, "n1:n2"), cut(1_000, "n1:n3")

    outages = after(*cuts, cut(1_300, "n3:n2"), slow(1_400, "n2", "cpu"), *election(1_600, "n2", 3))

    assert story(outages.last(5_000)) == ("n1 cut off", "n2", 655)


def test_kill_that_takes_the_quorum_is_the_cause() -> None:
    outages = after(kill(1_000, "n2"), kill(2_000, "n3"), event(2_000, "health.unavailable"))

    assert story(outages.last(5_000)) == ("n3 killed", None, None)


@pytest.mark.parametrize("fault", [kill(1_000, "n3"), kill(1_000, "other", "service")])
def test_fault_of_another_process_is_not_the_cause_of_a_failed_probe(fault: Event) -> None:
    outage = after(fault, event(1_100, "service.unavailable", "web", error="500")).last(5_000)

    assert outage is not None
    assert (outage["established"], outage["cause"]) == (False, "web: 500")


def test_service_may_notice_a_partition_first() -> None:
    cuts = cut(1_000, "n1:n2"), cut(1_000, "n1:n3")

    outages = after(*cuts, event(1_200, "service.unavailable", "web"), *election(1_600, "n2", 3))

    assert (outage := outages.last(5_000)) is not None
    assert (outage["cause"], outage["services"]) == ("n1 cut off", {"web": None})


def test_old_fault_is_not_the_beginning_of_an_outage() -> None:
    outages = after(kill(1_000, "n3"), *election(30_000, "n2", 3))

    assert story(outages.last(40_000)) == ("no leader is available", "n2", 55)


def test_nodes_that_are_killed_together_are_one_cause() -> None:
    outages = after(kill(1_000, "n1"), event(1_000, "health.unavailable"), kill(1_001, "n2"))

    assert story(outages.last(9_000)) == ("n1 killed and 1 more", None, None)


def test_service_is_part_of_the_outage_of_the_cluster() -> None:
    probes = event(1_300, "service.unavailable", "web"), event(2_400, "service.available", "web")

    outage = after(*KILLED, *probes).last(5_000)

    assert outage is not None
    assert (outage["cause"], outage["services"]) == ("n1 killed", {"web": 1_400})


@pytest.mark.parametrize(("late_ms", "cause"), [(0, "web: 500"), (2_000, "n1 killed")])
def test_probe_that_is_sent_after_an_outage_is_no_part_of_it(late_ms: int, cause: str) -> None:
    probe = event(3_000, "service.unavailable", "web", error="500", late_ms=late_ms)

    assert story(after(*KILLED, probe).last(5_000))[0] == cause


def test_killed_service_has_an_outage_of_its_own() -> None:
    own = kill(2_000, "web", "service"), event(2_100, "service.unavailable", "web")

    outage = after(*KILLED, *own).last(5_000)

    assert outage is not None
    assert (outage["cause"], outage["of_cluster"]) == ("web killed", False)
