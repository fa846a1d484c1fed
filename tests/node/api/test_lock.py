"""Locks and elections: the same calls to this server and to a real etcd."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import grpc  # type: ignore[import-untyped]
import pytest

from conclave.node.machine.envelope import RequestKind
from conclave.node.proto import election, lock, rpc
from conclave.transport.grpc import CallEnded, Status
from tests.support.api_client import ApiClient, Failed, messages
from tests.support.api_member import ServedMember
from tests.support.etcd_process import EtcdProcess
from tests.support.gateway_client import GatewayClient
from tests.support.raw_client import RawClient

LOCK, UNLOCK = "/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock"
CAMPAIGN, PROCLAIM, LEADER, OBSERVE, RESIGN = (
    f"/v3electionpb.Election/{name}"
    for name in ("Campaign", "Proclaim", "Leader", "Observe", "Resign")
)
PATIENCE_S = 10.0
A, B = 0xA, 0xB


@pytest.fixture(params=["conclave", "etcd"])
def api(
    request: pytest.FixtureRequest, served: ServedMember, etcd: EtcdProcess
) -> Iterator[Conversation]:
    address = served.address if request.param == "conclave" else etcd.address
    with ApiClient(address) as client:
        conversation = Conversation(client)
        yield conversation
        conversation.end()


class Conversation:
    """A client with two leases, for calls to the lock and election services."""

    def __init__(self, client: ApiClient) -> None:
        self.client = client
        for lease in (A, B):
            client.raw(
                "/etcdserverpb.Lease/LeaseGrant",
                rpc.LeaseGrantRequest(ID=lease, TTL=60).SerializeToString(),
            )

    def end(self) -> None:
        """Leave nothing for the next one."""
        for lease in (A, B):
            self.revoke(lease)

    def call(self, path: str, request: Any, response: Any) -> Any:
        return self.client.call(path, request, response)

    def later(self, path: str, request: Any, response: Any) -> Any:
        """A call that will be answered later: its future."""
        method = self.client.channel.unary_unary(
            path,
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=response.FromString,
        )
        return method.future(request, timeout=PATIENCE_S)

    def revoke(self, lease: int) -> None:
        request = rpc.LeaseRevokeRequest(ID=lease).SerializeToString()
        self.client.raw("/etcdserverpb.Lease/LeaseRevoke", request)

    def keys(self, prefix: bytes) -> list[bytes]:
        request = rpc.RangeRequest(key=prefix, range_end=prefix + b"\xff")
        found = self.call("/etcdserverpb.KV/Range", request, rpc.RangeResponse).kvs
        return [each.key for each in found]

    def until(self, condition: Callable[[], bool]) -> None:
        """Ask again and again; a read each time, so that others get their turn."""
        for _ in range(10_000):
            if condition():
                return
        raise AssertionError("it does not come to hold")


def test_lock_is_a_key_of_the_lease(api: Conversation) -> None:
    held = api.call(LOCK, lock.LockRequest(name=b"one", lease=A), lock.LockResponse)

    assert held.key == b"one/a"
    again = api.call(LOCK, lock.LockRequest(name=b"one", lease=A), lock.LockResponse)
    assert again.key == held.key
    assert api.keys(b"one/") == [b"one/a"]
    api.call(UNLOCK, lock.UnlockRequest(key=held.key), lock.UnlockResponse)
    assert api.keys(b"one/") == []


def test_lock_is_waited_for(api: Conversation) -> None:
    held = api.call(LOCK, lock.LockRequest(name=b"two", lease=A), lock.LockResponse)
    waiting = api.later(LOCK, lock.LockRequest(name=b"two", lease=B), lock.LockResponse)
    api.until(lambda: len(api.keys(b"two/")) == 2)
    assert not waiting.done()

    api.call(UNLOCK, lock.UnlockRequest(key=held.key), lock.UnlockResponse)

    assert waiting.result().key == b"two/b"
    assert api.keys(b"two/") == [b"two/b"]


def test_lock_passes_on_when_its_lease_ends(api: Conversation) -> None:
    api.call(LOCK, lock.LockRequest(name=b"three", lease=A), lock.LockResponse)
    waiting = api.later(LOCK, lock.LockRequest(name=b"three", lease=B), lock.LockResponse)
    api.until(lambda: len(api.keys(b"three/")) == 2)

    api.revoke(A)

    assert waiting.result().key == b"three/b"


def test_cancelled_caller_leaves_the_queue(api: Conversation) -> None:
    api.call(LOCK, lock.LockRequest(name=b"four", lease=A), lock.LockResponse)
    waiting = api.later(LOCK, lock.LockRequest(name=b"four", lease=B), lock.LockResponse)
    api.until(lambda: len(api.keys(b"four/")) == 2)

    waiting.cancel()

    api.until(lambda: api.keys(b"four/") == [b"four/a"])


@pytest.mark.parametrize(
    ("path", "message"),
    [
        (LOCK, lock.LockRequest(name=b"again", lease=B)),
        (CAMPAIGN, election.CampaignRequest(name=b"again", lease=B)),
    ],
    ids=["lock", "election"],
)
@pytest.mark.parametrize("entered", [True, False], ids=["waiting", "on its way"])
@pytest.mark.parametrize("given_up", ["first", "second"])
def test_caller_with_a_second_call_keeps_its_place(
    served: ServedMember, path: str, message: Any, entered: bool, given_up: str
) -> None:
    """A client retries after a timeout with the same lease, so both calls have the same key.
    Cancelling the first must not delete it."""
    with ApiClient(served.address) as others, RawClient(served.port) as client:
        api = Conversation(others)
        held = api.call(LOCK, lock.LockRequest(name=b"again", lease=A), lock.LockResponse)
        request = message.SerializeToString()
        calls = {"first": client.unary(path, request)}
        if entered:
            api.until(lambda: len(api.keys(b"again/")) == 2)
        calls["second"] = client.unary(path, request)
        client.grpc.cancel(calls.pop(given_up))
        client.flush()

        (left,) = calls.values()
        waiters = served.client_port.services._waiters
        served.wait(lambda: [place.call.call_id for place in waiters._waiting] == [left])
        api.call(UNLOCK, lock.UnlockRequest(key=held.key), lock.UnlockResponse)

        events = client.wait(lambda events: any(isinstance(each, CallEnded) for each in events))
        assert CallEnded(left, Status.OK, "", {}) in events
        assert api.keys(b"again/") == [b"again/b"]
        api.end()


def test_lock_whose_own_lease_ends_is_not_held(api: Conversation) -> None:
    api.call(LOCK, lock.LockRequest(name=b"five", lease=A), lock.LockResponse)
    waiting = api.later(LOCK, lock.LockRequest(name=b"five", lease=B), lock.LockResponse)
    api.until(lambda: len(api.keys(b"five/")) == 2)

    api.revoke(B)
    api.revoke(A)

    with pytest.raises(grpc.RpcError) as raised:
        waiting.result()
    assert raised.value.code() is grpc.StatusCode.UNKNOWN
    assert raised.value.details() == "mutex: session is expired"


def test_lock_without_a_lease_gets_one(api: Conversation) -> None:
    held = api.call(LOCK, lock.LockRequest(name=b"six"), lock.LockResponse)

    lease = int(held.key.removeprefix(b"six/"), 16)
    request = rpc.LeaseTimeToLiveRequest(ID=lease)
    left = api.call("/etcdserverpb.Lease/LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse)
    assert left.grantedTTL == 60
    api.revoke(lease)


def test_lock_with_an_unknown_lease_is_refused(api: Conversation) -> None:
    request = lock.LockRequest(name=b"seven", lease=0xDEAD)

    assert api.client.refused(LOCK, request) == Failed(2, "etcdserver: requested lease not found")


def leader_of(api: Conversation, name: bytes) -> Any:
    return api.call(LEADER, election.LeaderRequest(name=name), election.LeaderResponse).kv


def campaign(name: bytes, lease: int, value: bytes) -> election.CampaignRequest:
    return election.CampaignRequest(name=name, lease=lease, value=value)


def test_election_from_candidate_to_resignation(api: Conversation) -> None:
    name = b"office"
    missing = api.client.refused(LEADER, election.LeaderRequest(name=name))
    assert missing == Failed(2, "election: no leader")
    first = api.call(CAMPAIGN, campaign(name, A, b"first"), election.CampaignResponse).leader
    assert (first.name, first.key, first.lease) == (name, b"office/a", A)
    second = api.later(CAMPAIGN, campaign(name, B, b"second"), election.CampaignResponse)
    api.until(lambda: len(api.keys(b"office/")) == 2)
    assert leader_of(api, name).value == b"first"
    assert leader_of(api, name).create_revision == first.rev

    request = election.ProclaimRequest(leader=first, value=b"changed")
    api.call(PROCLAIM, request, election.ProclaimResponse)
    assert leader_of(api, name).value == b"changed"

    api.call(RESIGN, election.ResignRequest(leader=first), election.ResignResponse)
    assert second.result().leader.key == b"office/b"
    assert leader_of(api, name).value == b"second"
    refused = api.client.refused(PROCLAIM, request)
    assert refused == Failed(2, "election: not leader")
    api.call(RESIGN, election.ResignRequest(leader=first), election.ResignResponse)
    assert leader_of(api, name).value == b"second"


def test_candidate_may_change_its_value(api: Conversation) -> None:
    name = b"mind"
    first = api.call(CAMPAIGN, campaign(name, A, b"1"), election.CampaignResponse).leader

    again = api.call(CAMPAIGN, campaign(name, A, b"2"), election.CampaignResponse).leader

    assert again == first
    assert leader_of(api, name).value == b"2"


@pytest.mark.parametrize("path", [PROCLAIM, RESIGN])
def test_leader_has_to_be_named(api: Conversation, path: str) -> None:
    request = election.ResignRequest()

    assert api.client.refused(path, request) == Failed(2, '"leader" field must be provided')


@pytest.fixture(params=[ApiClient, GatewayClient], ids=["grpc", "json"])
def observer(request: pytest.FixtureRequest, api: Conversation) -> Iterator[ApiClient]:
    with request.param(api.client.address) as client:
        yield client


def test_election_can_be_followed(api: Conversation, observer: ApiClient) -> None:
    name = b"seen"
    observing = observer.stream(OBSERVE, [election.LeaderRequest(name=name).SerializeToString()])
    told = (each.kv.value for each in messages(observing, election.LeaderResponse))
    first = api.call(CAMPAIGN, campaign(name, A, b"first"), election.CampaignResponse).leader
    assert next(told) == b"first"
    request = election.ProclaimRequest(leader=first, value=b"changed")
    api.call(PROCLAIM, request, election.ProclaimResponse)
    assert next(told) == b"changed"
    second = api.later(CAMPAIGN, campaign(name, B, b"second"), election.CampaignResponse)
    api.until(lambda: len(api.keys(b"seen/")) == 2)

    api.revoke(A)

    assert next(told) == b"second"
    assert second.result().leader.key == b"seen/b"
    observing.cancel()


def test_observer_sees_a_first_leader_that_resigns_at_once(
    served: ServedMember, client: ApiClient
) -> None:
    observing = client.stream(OBSERVE, [election.LeaderRequest(name=b"e").SerializeToString()])
    served.wait(lambda: served.member.open_watches == 1)

    def lead_and_resign() -> None:
        for kind, request in (
            (RequestKind.PUT, rpc.PutRequest(key=b"e/1", value=b"first")),
            (RequestKind.PUT, rpc.PutRequest(key=b"e/1", value=b"changed")),
            (RequestKind.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"e/1")),
            (RequestKind.PUT, rpc.PutRequest(key=b"e/2", value=b"second")),
        ):
            served.member.propose(kind, request.SerializeToString(), lambda _: None)

    served.call(lead_and_resign)

    told = (each.kv.value for each in messages(observing, election.LeaderResponse))
    assert next(told) == b"first"
    assert (next(told), next(told)) == (b"changed", b"second")
    observing.cancel()


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        (UNLOCK, lock.UnlockRequest()),
        (PROCLAIM, election.ProclaimRequest(leader=election.LeaderKey(name=b"n", lease=A))),
        (RESIGN, election.ResignRequest(leader=election.LeaderKey(name=b"n"))),
    ],
)
def test_key_without_a_name_is_refused(api: Conversation, path: str, request_: Any) -> None:
    expected = Failed(Status.UNKNOWN, "etcdserver: key is not provided")
    assert api.client.refused(path, request_) == expected


def test_campaign_with_another_value_tells_the_revision_at_which_it_joined(
    api: Conversation,
) -> None:
    campaign = election.CampaignRequest(name=b"again", lease=A, value=b"1")
    first = api.call(CAMPAIGN, campaign, election.CampaignResponse)
    campaign.value = b"2"

    second = api.call(CAMPAIGN, campaign, election.CampaignResponse)

    assert second.leader == first.leader
    assert second.header.revision == first.header.revision


def test_observer_asks_once(served: ServedMember) -> None:
    """Further requests on the stream are ignored and open no watch."""
    request = election.LeaderRequest(name=b"e").SerializeToString()
    with RawClient(served.port) as client:
        call_id = client.grpc.start(OBSERVE)
        for _ in range(5):
            client.grpc.send(call_id, request)
        client.unary(LEADER, request)  # its answer comes after all of them were read
        client.wait(lambda events: any(isinstance(event, CallEnded) for event in events))
        served.wait(lambda: served.member.open_watches > 0)

        assert served.member.open_watches == 1

    served.wait(lambda: served.member.open_watches == 0)
