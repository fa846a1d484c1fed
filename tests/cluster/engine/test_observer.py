"""The observer turns the statuses of a member into reports of its elections."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from conclave.cluster.engine.observer import Observed, Observer
from conclave.cluster.observe.observation import Observation
from conclave.node.metrics.status_page import create_page

OWN, OTHER, NONE = 1, 2, 0


@pytest.mark.parametrize(
    "statuses",
    [
        pytest.param([(OTHER, 4), (NONE, 4), (OWN, 4), (OWN, 5)], id="etcd reports its term late"),
        pytest.param([(NONE, 4), (OWN, 4), (OWN, 5)], id="so does a restarted etcd"),
        pytest.param([(OTHER, 4), (NONE, 5), (NONE, 5), (OWN, 5)], id="a candidate has its term"),
    ],
)
def test_election_is_reported_once_with_its_term(tmp_path: Path, statuses) -> None:
    told = observe(tmp_path, statuses)

    assert [facts["term"] for event, facts in told if event == "leader.elected"] == [5]


def test_campaign_is_reported_after_an_earlier_one_was_lost(tmp_path: Path) -> None:
    told = observe(tmp_path, [(OTHER, 4), (NONE, 4), (OTHER, 5), (OWN, 6)])

    assert [facts["term"] for event, facts in told if event == "raft.campaign"] == [4, 6]


def observe(tmp_path: Path, statuses: list[tuple[int, int]]) -> list[tuple[str, dict]]:
    """Return the events that follow from a member's leaders and terms."""
    path, told = str(tmp_path / "page"), []
    create_page(path)
    observed = Observed(
        pid=1,
        incarnation=1,
        endpoint="127.0.0.1:1",
        page_path=path,
        leaving=lambda: False,
        clients_served=asyncio.Event(),
    )
    observer = Observer(observed, lambda event, **facts: told.append((event, facts)), None)

    for leader, term in statuses:
        observer._take_observation(Observation(member_id=OWN, leader=leader, term=term))
    return told
