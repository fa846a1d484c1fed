"""The trace shows whether a controller has lost its Lease."""

import pytest

from conclave.tools.explore.run.rules.election import has_lost_lease
from tests.tools.explore.recorded import record

LEASE = {"key": "leases/a/b", "group": "coordination.k8s.io", "verb": "update"}
MAP = {"key": "configmaps/a/b", "verb": "update"}
REQUESTS = {
    "acquire": LEASE | {"holder": "a"},
    "release": LEASE | {"holder": ""},
    "renew": LEASE | {"holder": "a"},
    "read": LEASE | {"verb": "get"},
    "fail": LEASE | {"outcome": "error"},
    "wait": LEASE | {"took_ms": 2_000},
    "annotate-map": MAP | {"holder": "a"},
    "write-map": MAP,
    "fail-map": MAP | {"outcome": "error"},
}


@pytest.mark.parametrize(
    ("requests", "is_lost"),
    [
        ("", False),
        ("read fail read read", False),
        ("acquire renew read", False),
        ("acquire renew read release", False),
        ("acquire fail read renew", False),
        ("acquire write-map fail-map", False),
        ("acquire fail fail", True),
        ("acquire renew wait", True),
        ("acquire renew fail read release", True),
        ("acquire renew read read", True),
        ("annotate-map fail-map", True),
    ],
)
def test_lease_is_lost_if_its_holder_could_not_renew_it(requests, is_lost):
    names = enumerate(requests.split())
    records = [record(at, protocol="kubernetes", **REQUESTS[name]) for at, name in names]

    assert has_lost_lease(records, exit_ms=100) == is_lost
