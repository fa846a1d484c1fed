"""What a drill finds wrong with writes, a watch and a rollout."""

import re

import pytest

from conclave.tools.kube.informer import Changed, Listed
from conclave.tools.kube.probe.objects import deployment, rollout_state
from conclave.tools.kube.probe.record import Record, findings


def thing(name):
    return {"metadata": {"namespace": "drill", "name": name}}


def watched(*changes):
    record = Record()
    for second, change in enumerate(changes):
        record.take(change, second)
    return record


@pytest.mark.parametrize(
    ("acknowledged", "existing", "changes", "found"),
    [
        ("ab", "abc", [Listed((thing("a"),)), Changed(thing("b")), Changed(thing("c"))], []),
        ("ab", "a", [Changed(thing("a"))], ["1 acknowledged writes were lost: b"]),
        ("a", "ab", [Changed(thing("b"))], ["the watch missed 1 events: a"]),
        ("a", "a", [Changed(thing("a"))] * 2, ["the watch duplicated 1 events: a"]),
    ],
)
def test_difference_is_found(acknowledged, existing, changes, found):
    assert list(findings(Record(names=set(acknowledged)), watched(*changes), existing)) == found


def test_longest_time_without_an_answer_is_kept():
    record = Record()
    for second in (10, 11, 14, 15):
        record.succeed(second)

    assert record.longest_ms == 3_000


@pytest.mark.parametrize(
    ("status", "waits_for"),
    [
        ({}, "has not observed"),
        ({"observedGeneration": 2, "replicas": 3, "updatedReplicas": 1}, "1 of 3 new pods exist"),
        ({"observedGeneration": 2, "replicas": 4, "updatedReplicas": 3}, "1 old pods"),
        ({"observedGeneration": 2, "replicas": 3, "updatedReplicas": 3}, "0 of 3 .* available"),
    ],
)
def test_rollout_is_not_complete(status, waits_for):
    found = deployment(3, "2") | {"metadata": {"generation": 2}, "status": status}

    assert re.search(waits_for, rollout_state(found))


def test_rollout_is_complete():
    counts = dict.fromkeys(("replicas", "updatedReplicas", "availableReplicas"), 3)
    found = deployment(3, "2") | {"metadata": {"generation": 2}}

    assert rollout_state(found | {"status": {"observedGeneration": 2, **counts}}) == ""
