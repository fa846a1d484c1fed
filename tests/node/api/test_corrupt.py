"""A member with a corrupt state, as its clients see it."""

from __future__ import annotations

import pytest

from conclave.node.proto import health, rpc
from tests.node.api.test_http import get
from tests.node.api.test_maintenance import ALARM, CHECK, MEMBER_LIST, status
from tests.node.api.test_watch import Watching
from tests.support.api_client import ApiClient, Failed, messages
from tests.support.api_member import ServedMember

DATA_LOSS = Failed(15, "etcdserver: corrupt cluster")
OWN, NOBODY, OTHER = 0xA1, 0, 0xB2
REFUSED = [
    ("/etcdserverpb.KV/Range", rpc.RangeRequest(key=b"k")),
    ("/etcdserverpb.KV/Range", rpc.RangeRequest(key=b"k", serializable=True)),
    ("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"k")),
    ("/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeRequest(key=b"k")),
    ("/etcdserverpb.KV/Txn", rpc.TxnRequest()),
    ("/etcdserverpb.KV/Compact", rpc.CompactionRequest(revision=1)),
    ("/etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=5)),
    ("/etcdserverpb.Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=1)),
    ("/etcdserverpb.Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=1)),
    ("/etcdserverpb.Lease/LeaseLeases", rpc.LeaseLeasesRequest()),
]


def alarm(client: ApiClient, action: str, member: int) -> list[tuple[int, int]]:
    request = rpc.AlarmRequest(action=action, memberID=member, alarm=rpc.CORRUPT)
    return [
        (each.memberID, each.alarm)
        for each in client.call(ALARM, request, rpc.AlarmResponse).alarms
    ]


@pytest.mark.parametrize("member", [OWN, NOBODY])
def test_corrupt_member_refuses_everything_that_depends_on_its_state(
    client: ApiClient, member: int
) -> None:
    client.put(b"k")
    alarm(client, "ACTIVATE", member)

    for path, request in REFUSED:
        assert client.refused(path, request) == DATA_LOSS, path


def test_corrupt_member_answers_status_and_can_be_disarmed(client: ApiClient) -> None:
    client.put(b"k")
    alarm(client, "ACTIVATE", OWN)

    assert alarm(client, "GET", 0) == [(OWN, rpc.CORRUPT)]
    assert any("CORRUPT" in error for error in status(client).errors)
    assert client.call(MEMBER_LIST, rpc.MemberListRequest(), rpc.MemberListResponse).members
    check = client.call(CHECK, health.HealthCheckRequest(), health.HealthCheckResponse)
    assert check.status == health.HealthCheckResponse.NOT_SERVING

    alarm(client, "DEACTIVATE", OWN)

    assert client.get(b"k").count == 1
    check = client.call(CHECK, health.HealthCheckRequest(), health.HealthCheckResponse)
    assert check.status == health.HealthCheckResponse.SERVING


def test_corrupt_member_is_live_but_not_ready(served: ServedMember, client: ApiClient) -> None:
    alarm(client, "ACTIVATE", OWN)

    pages = ("/livez", "/readyz", "/readyz?exclude=data_corruption", "/health?serializable=true")

    assert [get(served, page).status for page in pages] == [200, 503, 503, 503]


def test_alarm_of_another_member_stops_nothing_here(client: ApiClient) -> None:
    client.put(b"k")
    alarm(client, "ACTIVATE", OTHER)

    assert client.get(b"k").count == 1
    client.put(b"k", b"2")


def test_open_streams_end_when_the_alarm_is_raised(streamer: ApiClient) -> None:
    with Watching(streamer) as watching:
        watching.create(rpc.WatchCreateRequest(key=b"k"))
        alarm(streamer, "ACTIVATE", OWN)

        assert watching.failed() == DATA_LOSS


def test_health_watcher_hears_of_the_alarm_and_of_its_end(client: ApiClient) -> None:
    call = client.channel.unary_stream("/grpc.health.v1.Health/Watch")(b"")
    responses = messages(call, health.HealthCheckResponse)
    states = [next(responses).status]
    alarm(client, "ACTIVATE", OWN)
    states.append(next(responses).status)
    alarm(client, "DEACTIVATE", OWN)
    states.append(next(responses).status)
    call.cancel()

    serving = health.HealthCheckResponse.SERVING
    assert states == [serving, health.HealthCheckResponse.NOT_SERVING, serving]
