"""Checks that a member sends each of etcd's errors with etcd's status code and text.

Errors of invalid requests are compared with a real etcd. Errors of a member's state, such as a lost
leader, are compared with etcd's table of errors. The last test checks that no error of the table is
forgotten.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded
from tests.node.api.test_errors import rows
from tests.support.api_client import ApiClient, Failed, failure
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_process import EtcdProcess
from tests.support.provocation import (
    OF_AUTH,
    OF_REQUESTS,
    Provocation,
    put,
    read,
    txn,
)
from tests.support.raw_client import RawClient

ETCD_ERRORS = {name: Failed(code, text) for name, code, text in rows()}
WATCH = "/etcdserverpb.Watch/Watch"
REQUIRE_LEADER = (("hasleader", "true"),)
CREATE = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()

TESTED_ELSEWHERE = {
    # With authentication on: test_auth_errors.py, tests/node/machine.
    "AuthFailed",
    "AuthOldRevision",
    "InvalidAuthMgmt",
    "InvalidAuthToken",
    "PermissionDenied",
    # Between members: tests/node/requests.
    "MemberNotEnoughStarted",
    "TimeoutDueToLeaderFail",
    "Unhealthy",
    # During a downgrade: tests/node/api/test_downgrade.py.
    "DowngradeInProcess",
    # Membership changes: tests/node/api/test_cluster.py, tests/node/requests.
    "LearnerNotReady",
    "MemberNotLearner",
    "PeerURLExist",
    "TooManyLearners",
    # MoveLeader sent to a follower: tests/e2e/faults/test_failover.py.
    "NotLeader",
}
NEVER_SENT = {
    "Canceled",  # the client has already disconnected
    "ClusterIDMismatch",  # etcd sends it on the peer port only
    "ClusterVersionUnavailable",  # etcd sends it before the first leader sets a version
    "InvalidClientAPIVersion",  # etcd's server never sends it either
    "LeaderChanged",  # conclave proposes the request again
    "MemberExist",  # conclave chooses random member IDs
    "NoInflightDowngrade",  # since etcd 3.6, cancelling no downgrade succeeds
    "NotCapable",  # etcd sends it in a cluster with older members
    "TimeoutDueToConnectionLost",  # conclave sends Timeout for this and the next
    "TimeoutWaitAppliedIndex",
    "WatchCanceled",  # only etcd's proxy sends it
}


@pytest.mark.parametrize("provocation", [*OF_REQUESTS, *OF_AUTH], ids=lambda each: each.name)
def test_request_is_refused_as_by_etcd(
    served: ServedMember, client: ApiClient, etcd: EtcdProcess, provocation: Provocation
) -> None:
    with ApiClient(etcd.address) as etcd_client:
        refused = provocation.provoke(etcd_client)
    if not provocation.newer:
        assert refused == ETCD_ERRORS[provocation.error]

    ours = provocation.provoke(client)

    if provocation.path in served.client_port.services.unary:
        assert ours == ETCD_ERRORS[provocation.error]
    else:
        service, method = provocation.path.removeprefix("/").split("/")
        assert ours == Failed(12, f"unknown method {method} for service {service}")


# Errors that depend on the member's state. Each scenario sets one up and returns the error.

Scenario = Callable[[ApiClient, ServedMember], Failed]


def put_requiring_a_leader(client: ApiClient, served: ServedMember) -> Failed:
    served.call(served.member.lose_leader)
    path, request = put()
    answer = client.raw(path, request.SerializeToString(), metadata=REQUIRE_LEADER)
    assert isinstance(answer, Failed)
    return answer


def watch_requiring_a_leader(client: ApiClient, served: ServedMember) -> Failed:
    call = client.stream(WATCH, [CREATE], metadata=REQUIRE_LEADER)
    next(call)
    served.call(served.member.lose_leader)
    return error_of_stream(call)


def error_of_stream(call: object) -> Failed:
    """Read a stream to its end, and return the error that ends it."""
    with pytest.raises(Exception) as caught:  # noqa: PT011 - grpcio's errors are its calls
        for _ in call:  # type: ignore[attr-defined]
            pass
    return failure(caught.value)


def put_without_a_leader(client: ApiClient, served: ServedMember) -> Failed:
    served.call(served.member.lose_leader)
    path, request = put()
    return client.refused(path, request)


def read_without_a_leader(client: ApiClient, served: ServedMember) -> Failed:
    served.call(served.member.lose_leader)
    path, request = read()
    return client.refused(path, request)


def watch_on_a_learner(client: ApiClient, served: ServedMember) -> Failed:
    served.member.is_learner = True
    return error_of_stream(client.stream(WATCH, [CREATE]))


def watch_during_shutdown(client: ApiClient, served: ServedMember) -> Failed:
    call = client.stream(WATCH, [CREATE])
    next(call)
    closing = served.begin_close(5.0)
    found = error_of_stream(call)
    client.channel.close()
    closing.result(10)
    return found


def put_with_full_queue(client: ApiClient, served: ServedMember) -> Failed:
    served.member.hold = True
    path, request = put()
    message = request.SerializeToString()
    waiting = client.channel.unary_unary(path).future(message, timeout=10)
    served.wait(lambda: served.member.status().proposals_pending == 1)
    answer = client.refused(path, request)
    waiting.cancel()
    return answer


def txn_past_its_deadline(client: ApiClient, served: ServedMember) -> Failed:
    served.member.hold = True
    with RawClient(served.port) as raw:
        path, request = txn(rpc.RequestOp(request_put=rpc.PutRequest(key=b"k")))
        raw.unary(path, request.SerializeToString(), timeout=0.05)
        events = raw.wait(lambda events: bool(events))
    (end,) = (event for event in events if isinstance(event, CallEnded))
    return Failed(end.status, end.text)


SCENARIOS: list[tuple[str, Scenario]] = [
    ("NoLeader", put_requiring_a_leader),
    ("NoLeader", watch_requiring_a_leader),
    ("Timeout", put_without_a_leader),
    ("Timeout", read_without_a_leader),
    ("NotSupportedForLearner", watch_on_a_learner),
    ("Stopped", watch_during_shutdown),
    ("RequestTooManyRequests", put_with_full_queue),
    ("DeadlineExceeded", txn_past_its_deadline),
]


@pytest.mark.parametrize(("name", "scenario"), SCENARIOS)
def test_member_state_gives_etcds_error(name: str, scenario: Scenario) -> None:
    seconds = 0.2 if name == "Timeout" else 30.0
    member = ApiMember(Limits(pending_proposals_max=1), timeout_seconds=seconds)
    with ServedMember(member) as served, ApiClient(served.address) as client:
        assert scenario(client, served) == ETCD_ERRORS[name]


def test_every_error_is_tested_or_listed_as_never_sent() -> None:
    provoked = {provocation.error for provocation in (*OF_REQUESTS, *OF_AUTH)}
    in_scenarios = {name for name, _ in SCENARIOS}

    assert provoked | in_scenarios | TESTED_ELSEWHERE | NEVER_SENT == set(ETCD_ERRORS)
    assert not NEVER_SENT & (provoked | in_scenarios | TESTED_ELSEWHERE)
