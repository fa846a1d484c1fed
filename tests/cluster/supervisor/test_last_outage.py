"""The last outage, from events in the orders that real clusters produce."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.cluster.model.document import Event, LastOutage
from conclave.cluster.supervisor.last_outage import Outages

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
    """n1 leads at first."""
    outages = Outages(lambda: NOTICE_MS)
    for each in (event(0, "leader.elected", "n1", term=2), *events):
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

    assert story(outages.last(5_000)) == ("n1:n2 blocked and 1 more", "n2", 655)


def test_election_may_be_the_first_sign_of_a_partition() -> None:
    _, *rest = election(1_600, "n2", 3)

    assert story(after(cut(1_000, "n1:n2"), *rest).last(5_000)) == ("n1:n2 blocked", "n2", 655)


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


def test_killed_service_has_an_outage_of_its_own() -> None:
    own = kill(2_000, "web", "service"), event(2_100, "service.unavailable", "web")

    outage = after(*KILLED, *own).last(5_000)

    assert outage is not None
    assert (outage["cause"], outage["of_cluster"]) == ("web killed", False)
