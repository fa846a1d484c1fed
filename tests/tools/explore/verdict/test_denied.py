"""A search tells a stand-in that RBAC blocks from one that can do its work."""

import pytest

from conclave.tools.explore.verdict.baseline import blocking_rules
from tests.tools.explore.recorded import record, scenario_of

RULE = "ServiceAccount a/b lacks the rule {}"
STAND_IN = "{kubernetes: {}, services: {app: {run: a, deployment: b}}, steps: [{exec: c}]}"


def denied(verb, key):
    response = f"403 Forbidden: {RULE}"
    return record(1, verb, key, protocol="kubernetes", outcome="error", response=response)


@pytest.mark.parametrize(
    ("text", "records", "rules"),
    [
        (STAND_IN, [denied("create", "pods/a/b")], [RULE]),
        (STAND_IN, [denied("create", "pods/a/b"), record(2, "create", "pods/a/b")], []),
        (STAND_IN, [denied("create", "events/a/b"), denied("get", "nodes/a")], []),
        (STAND_IN.replace("exec", "expect"), [denied("create", "pods/a/b")], []),
        (STAND_IN.replace(", deployment: b", ""), [denied("create", "pods/a/b")], []),
    ],
)
def test_only_a_write_that_stays_denied_blocks_a_stand_in(text, records, rules):
    assert blocking_rules(scenario_of(text), records) == rules
