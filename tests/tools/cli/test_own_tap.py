"""conclave's own commands use a tap only inside a traced program of the same cluster."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.tools.cli.own_tap import through_own_tap
from tests.support.status_document import status_document

TAP = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]


@pytest.mark.parametrize(
    ("variables", "traced"),
    [
        ({"CONCLAVE_TRACED": "default"}, True),
        ({"CONCLAVE_CLUSTER": "default", "CONCLAVE_SERVICE": "app"}, True),
        ({"CONCLAVE_TRACED": "other"}, False),
        ({"CONCLAVE_CLUSTER": "other", "CONCLAVE_SERVICE": "app"}, False),
        ({"CONCLAVE_CLUSTER": "default", "CONCLAVE_SERVICE": "plain"}, False),
        ({"CONCLAVE_CLUSTER": "default"}, False),
    ],
    ids=str,
)
def test_tap_is_used_only_by_a_traced_program(variables: dict[str, str], traced: bool) -> None:
    services: Any = [{"name": "app", "trace": True}, {"name": "plain"}]
    status = status_document() | {"cluster": "default", "services": services}

    found = through_own_tap(status, {"CONCLAVE_ENDPOINTS": ",".join(TAP), **variables})

    assert found["endpoints"] == (TAP if traced else status["endpoints"])
    assert [node["client"] for node in found["nodes"]] == found["endpoints"]
