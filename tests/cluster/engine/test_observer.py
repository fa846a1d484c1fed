"""The observer turns the statuses of a member into reports of its elections."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from conclave.cluster.engine.observer import Observed, Observer
from conclave.node.metrics.status_page import create_page
from conclave.node.proto import rpc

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
        header = rpc.ResponseHeader(member_id=OWN)
        observer._handle_status(rpc.StatusResponse(header=header, leader=leader, raftTerm=term))

    assert [facts["term"] for event, facts in told if event == "leader.elected"] == [5]
