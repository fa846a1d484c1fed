"""The failure of a step's own retry is told apart from that of the program."""

import pytest

from conclave.tools.explore.backend.kube.writes import written_by_step
from conclave.tools.explore.model.result import Retry
from conclave.tools.explore.objects.store import Write
from conclave.tools.explore.run.rules.step import failed_retry
from tests.tools.explore.objects.test_expected import generated, thing
from tests.tools.explore.recorded import record

LOCKED = record(1, "txn", "lock", response="failed, rev 2")
EXISTS = record(1, "txn", "user", response="failed, rev 3")


@pytest.mark.parametrize(
    ("output", "records", "is_usual"),
    [
        ("exit code 22", [EXISTS, record(2, "range", "poll")], True),
        ("exit code 22", [LOCKED], False),
        ("exit code 22: and another error", [EXISTS], False),
    ],
)
def test_usual_failure_has_the_same_output_and_requests(output, records, is_usual):
    usual = failed_retry(Retry(1, "exit code 22"), [EXISTS])

    assert failed_retry(Retry(1, output), records).is_among([usual]) == is_usual


def test_writes_of_services_and_of_kubernetes_are_not_those_of_the_step():
    writes = [
        Write(1, None, thing("Database", "mine")),
        Write(2, None, thing("ConfigMap", "mine")),
        Write(3, None, generated("Secret", "mine-")),
        Write(4, thing("NetworkPolicy", "mine"), None),
        Write(5, None, thing("Endpoints", "mine", by="kube-controller-manager")),
    ]
    records = [
        record(1, "create", "configmaps/default/mine", revision=2),
        record(2, "create", "secrets/default/mine-", outcome="cancelled"),
        record(3, "delete", "networkpolicies/default/mine"),
    ]

    assert written_by_step(writes, records) == {"Database": 1}
