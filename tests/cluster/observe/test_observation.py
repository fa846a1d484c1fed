"""The observation in etcd's status, and in the pages that replace it."""

from conclave.cluster.observe.observation import (
    Alarm,
    Observation,
    alarms_in_health,
    from_status,
    from_variables,
)
from conclave.node.proto import rpc


def test_alarms_are_read_from_the_errors_of_a_status():
    errors = ["memberID:7 alarm:CORRUPT ", "memberID:8  alarm:NOSPACE", "etcdserver: no leader"]

    seen = from_status(rpc.StatusResponse(errors=errors), 0.0, 0.0)

    assert seen.alarms == (Alarm("CORRUPT", 7), Alarm("NOSPACE", 8))


def test_status_is_read_from_the_variables():
    page = b"""{"memstats": {}, "raft.status": {"id":"1f","term":2,"vote":"d5","commit":12,
        "lead":"d5","raftState":"StateFollower","applied":11,"progress":{}}}"""

    assert from_variables(page, 1.0, 0.5) == Observation(
        member_id=0x1F, asked_s=1.0, duration_s=0.5, leader=0xD5, term=2, commit=12, applied=11
    )


def test_variables_without_a_status_give_none():
    for page in (b"404 page not found", b"{}", b"[]", b'{"raft.status": null}'):
        assert from_variables(page, 0.0, 0.0) is None


def test_alarms_are_read_from_the_health_page():
    assert alarms_in_health(b'{"health":"false","reason":"ALARM NOSPACE"}\n') == (Alarm("NOSPACE"),)
    assert alarms_in_health(b'{"health":"true","reason":""}') == ()
    assert alarms_in_health(b"404 page not found") is None
