"""A client without an endpoint of its own gets a node that serves."""

from __future__ import annotations

import pytest

from conclave.cluster.model.node_choice import serving_first
from tests.support.status_document import node_document, status_document

CUTS = ("blocked", "loss 100%")


@pytest.mark.parametrize(
    ("first_node", "faults", "leader", "chosen"),
    [
        ({}, {}, "n2", "n1"),
        ({}, {"client:n1": "delay 20ms"}, "n2", "n1"),
        ({}, {"n1:n3": "blocked"}, "n2", "n1"),
        ({"state": "paused"}, {}, "n2", "n2"),
        ({"health": "unavailable"}, {}, "n2", "n2"),
        ({"health": "degraded"}, {}, "n2", "n2"),
        ({}, {"n1:client": "blocked"}, "n1", "n2"),
        ({}, {"n2:n1": "loss 100%"}, "n2", "n2"),
        ({}, {"n1:n2": "blocked", "n1:n3": "blocked"}, "n1", "n2"),
        ({}, {"n1:n2": "blocked", "n1:n3": "blocked"}, None, "n2"),
    ],
)
def test_first_endpoint_serves(first_node, faults, leader, chosen):
    status = status_document(
        node_document("n1", client="n1", **first_node),
        *(node_document(name, client=name) for name in ("n2", "n3")),
        leader=leader,
        faults=[
            {"target": link, "text": text, "cuts": text in CUTS} for link, text in faults.items()
        ],
    )

    ordered = serving_first(status, status["endpoints"])

    assert ordered[0] == chosen
    assert sorted(ordered) == status["endpoints"]
