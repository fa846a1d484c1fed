"""The proxy holds one call at a point, and gives it the effect of a fault, in both protocols."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest
from google.protobuf import json_format

from conclave.cluster.client.permission import Permission
from conclave.cluster.model.point import Point
from conclave.cluster.settings.tls import ClusterTls, prepare
from conclave.cluster.traffic import delivery
from conclave.cluster.traffic.chain import trap
from conclave.cluster.traffic.chain.record import EVENTS_MAX
from conclave.cluster.traffic.etcd_json import DECODED_BYTES_MAX
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import election, lock, rpc
from tests.cluster.traffic.test_connection import wait_until
from tests.node.api.test_watch import Watching
from tests.support.api_client import ApiClient, Failed, messages
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_process import running_etcd
from tests.support.gateway_client import PATHS, GatewayClient
from tests.support.proxy import DEADLINE_S, HOST, ServedProxy

PUT, LOCK = "/etcdserverpb.KV/Put", "/v3lockpb.Lock/Lock"
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
TIMED_OUT = Failed(14, "etcdserver: request timed out")
NO_LEADER = Failed(14, "etcdserver: no leader")
DISCONNECTED = Failed(14, "error reading from server: EOF")
PREFIX = rpc.WatchCreateRequest(key=b"k", range_end=b"l")
LONG_MS = 600_000.0
GRPC = pytest.mark.parametrize("service", [ApiClient], indirect=True, ids=["grpc"])


@pytest.fixture(params=[ApiClient, GatewayClient], ids=["grpc", "json"])
def service(request, proxy):
    with request.param(proxy.endpoint) as made:
        yield made


@pytest.fixture
def direct(member):
    """A client that does not use the proxy."""
    with EtcdClient([member.address], timeout_s=DEADLINE_S) as made:
        yield made


@pytest.fixture
def later(proxy):
    """Calls a function on a thread."""
    with ThreadPoolExecutor() as pool:
        yield pool.submit
        proxy.change(trap=None)


def call(service, path, request):
    """Make a unary call in the protocol of the service; None = it has succeeded."""
    if not isinstance(service, GatewayClient):
        found = service.raw(path, request.SerializeToString(), timeout=DEADLINE_S)
        return found if isinstance(found, Failed) else None
    with closing(HTTPConnection(service.address, timeout=DEADLINE_S)) as http:
        http.request("POST", PATHS[path], json_format.MessageToJson(request))
        document = json.load(http.getresponse())
    return Failed(document["code"], document["message"]) if "code" in document else None


def put(service, key=b"k", **more):
    return call(service, PUT, rpc.PutRequest(key=key, **more))


def version(direct, key=b"k"):
    """How often the key was written."""
    return sum(pair.version for pair in direct.range(rpc.RangeRequest(key=key)).kvs)


def held(proxy, count=1):
    """Wait until a call is held, and return its key."""
    wait_until(lambda: len(proxy.reports) >= count)
    report = proxy.reports[count - 1]
    assert (report["event"], report["service"]) == ("held", "app")
    return report["key"]


def of_verb(proxy, verb):
    return [each for each in proxy.records() if each.verb == verb]


def keys_of(watching, count):
    found = []
    while len(found) < count:
        found += [event.kv.key for event in next(watching.responses).events]
    return found


def write(direct, *keys):
    for key in keys:
        direct.put(rpc.PutRequest(key=key))


@GRPC
@pytest.mark.parametrize(("fault", "error"), [("pause", None), ("reject", TIMED_OUT)])
def test_point_of_a_range_is_also_that_of_a_streamed_one(proxy, service, later, fault, error):
    request = rpc.RangeRequest(key=b"k")
    proxy.set_trap(fault, "range", "k")

    result = later(call, service, "/etcdserverpb.KV/RangeStream", request)

    assert held(proxy) == "k"
    assert not result.done()
    proxy.release_trap()
    assert result.result() == error


# Unary calls.


@pytest.mark.parametrize(
    ("fault", "while_held", "result", "in_the_end"),
    [
        ("crash", 1, None, 1),
        ("pause", 1, None, 1),
        ("lost", 1, TIMED_OUT, 1),
        ("delay", 0, None, 1),
        ("reject", 0, TIMED_OUT, 0),
        ("late", 0, TIMED_OUT, 0),
    ],
)
def test_write_has_the_effect_of_its_fault(
    proxy, service, direct, later, fault, while_held, result, in_the_end
):
    proxy.set_trap(fault, "put", "k")

    writing = later(put, service)

    assert held(proxy) == "k"
    assert (version(direct), writing.done()) == (while_held, False)
    proxy.release_trap()
    assert writing.result(DEADLINE_S) == result
    assert version(direct) == in_the_end
    assert put(service) is None


@pytest.mark.parametrize(
    ("fault", "words"),
    [
        ("lost", "etcdserver: request timed out (injected; the lost response was: rev 2)"),
        (
            "reject",
            "etcdserver: request timed out (injected; the member did not receive the request)",
        ),
    ],
)
def test_trace_says_that_an_error_was_injected(proxy, service, later, fault, words):
    proxy.set_trap(fault, "put", "k")
    later(put, service)
    held(proxy)

    proxy.release_trap()

    record = proxy.until("put", "error")
    assert (record.injected, record.response) == (fault, words)


@GRPC
@pytest.mark.parametrize(
    ("serializable", "hasleader", "error"),
    [(False, "false", TIMED_OUT), (True, "false", DISCONNECTED), (True, "true", NO_LEADER)],
)
def test_rejected_read_gets_an_error_that_etcd_can_cause(
    proxy, service, later, serializable, hasleader, error
):
    proxy.set_trap("reject", "range", "k")
    request = rpc.RangeRequest(key=b"k", serializable=serializable).SerializeToString()
    reading = later(
        service.raw, "/etcdserverpb.KV/Range", request, metadata=[("hasleader", hasleader)]
    )
    held(proxy)

    proxy.release_trap()

    assert reading.result(DEADLINE_S) == error


def test_other_calls_pass_a_held_one(proxy, service, later):
    proxy.set_trap("delay", "put", "k")
    writing = later(put, service)
    held(proxy)

    assert (put(service), put(service, b"other"), writing.done()) == (None, None, False)


def test_rejection_lasts_for_equal_requests_only(proxy, service, direct, later):
    proxy.set_trap("reject", "put", "k/*", reject_ms=LONG_MS)
    later(put, service, b"k/1")
    held(proxy)

    proxy.release_trap()

    assert [put(service, key) for key in (b"k/1", b"k/2", b"x")] == [TIMED_OUT, TIMED_OUT, None]
    proxy.set_trap("reject", "range")
    assert put(service, b"k/1") is None


def test_crash_strikes_a_request_that_the_member_refuses(proxy, service, later):
    proxy.set_trap("crash", "put", "k")

    writing = later(put, service, lease=0xAB)

    assert (held(proxy), writing.done()) == ("k", False)
    proxy.release_trap()
    assert "lease not found" in writing.result(DEADLINE_S).text


def test_error_of_the_member_is_not_lost(proxy, service):
    proxy.set_trap("lost", "put", "k")

    assert "lease not found" in put(service, lease=0xAB).text
    assert proxy.reports == []


@pytest.mark.parametrize("fault", ["crash", "pause"])
def test_lock_is_held_while_it_waits_in_the_member(proxy, service, direct, later, fault):
    first, second = (lock.LockRequest(name=b"l", lease=direct.lease_grant(600)) for _ in "12")
    assert call(service, LOCK, first) is None
    proxy.set_trap(fault, "lock", "l")

    locking = later(call, service, LOCK, second)

    assert held(proxy) == "l"
    proxy.release_trap()
    assert not locking.done()
    direct.lease_revoke(first.lease)
    assert locking.result(DEADLINE_S) is None


def test_lost_lock_is_acquired_first(proxy, service, direct, later):
    request = lock.LockRequest(name=b"l", lease=direct.lease_grant(600, 0xAB))
    proxy.set_trap("lost", "lock", "l")
    locking = later(call, service, LOCK, request)
    held(proxy)

    proxy.release_trap()

    assert (locking.result(DEADLINE_S), version(direct, b"l/ab")) == (Failed(2, TIMED_OUT.text), 1)


# Late writes.


def keep(proxy, send, *arguments, verb="put", **more):
    """Let the proxy keep the request of this function, and return the function's result."""
    proxy.set_trap("late", verb, "k")
    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send, *arguments, **more)
        held(proxy)
        proxy.release_trap()
        return sending.result(DEADLINE_S)


def test_late_write_is_applied_once_after_its_retry(proxy, service, direct):
    old = b"old" * 100_000
    keep(proxy, put, service, value=old)
    assert put(service, value=b"new") is None

    assert [proxy.deliver_trap(), proxy.deliver_trap()] == [True, False]

    (pair,) = direct.range(rpc.RangeRequest(key=b"k")).kvs
    assert (pair.value, pair.version) == (old, 2)
    assert [(each.key, each.injected, each.response) for each in of_verb(proxy, "put")] == [
        ("k", "late", f"{TIMED_OUT.text} (injected; still on its way)"),
        ("k", "", "rev 2"),
        ("k", "", "rev 3 (arrived late)"),
    ]


def test_late_write_that_the_member_refuses_is_delivered(proxy, service):
    keep(proxy, put, service, lease=0xAB)

    assert proxy.deliver_trap()

    assert of_verb(proxy, "put")[1].response.endswith("lease not found (arrived late)")


@pytest.mark.parametrize("connect", [ApiClient, GatewayClient], ids=["grpc", "json"])
def test_late_write_outlives_its_connection(proxy, direct, connect):
    proxy.set_trap("late", "put", "k")
    with connect(proxy.endpoint) as service:
        writing = service.stream(PUT, [rpc.PutRequest(key=b"k").SerializeToString()])
        held(proxy)
        assert not proxy.deliver_trap()
        writing.cancel()
    proxy.release_trap()
    proxy.until("disconnect")

    assert (version(direct), proxy.deliver_trap(), version(direct)) == (0, True, 1)
    assert of_verb(proxy, "put")[0].injected == "late"


def test_new_trap_drops_a_kept_request(proxy, service, direct):
    keep(proxy, put, service)

    proxy.set_trap("late", "put", "k")

    assert (proxy.deliver_trap(), version(direct)) == (False, 0)


def test_delivery_has_a_time_limit(proxy, service, direct, monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_S", 0.1)
    first, second = (lock.LockRequest(name=b"k", lease=direct.lease_grant(600)) for _ in "12")
    assert call(service, LOCK, first) is None
    keep(proxy, call, service, LOCK, second, verb="lock")

    assert not proxy.deliver_trap()

    assert proxy.until("lock", "broken").response == "a did not respond (sent late)"


def test_late_write_has_the_certificate_of_its_service(tmp_path):
    files = prepare(ClusterTls(own=True, client_cert_auth=True), tmp_path, "own", HOST)
    with (
        ServedMember(ApiMember(), tls=files.server) as member,
        ServedProxy(
            f"https://{member.address}", tmp_path, tls=files.server, files=files.client
        ) as proxy,
        ApiClient(proxy.endpoint.removeprefix("https://"), files.client) as service,
    ):
        keep(proxy, put, service)

        assert proxy.deliver_trap()
        assert proxy.until("put", "ok").revision == 2


@pytest.mark.e2e
@pytest.mark.parametrize("protocol", ["grpc", "json"])
def test_late_write_reaches_a_real_etcd_with_its_token(tmp_path, protocol):
    root = {"name": "root", "password": "secret"}
    with (
        running_etcd(tmp_path, "--bcrypt-cost=4") as etcd,
        ServedProxy(etcd.address, tmp_path) as proxy,
        ApiClient(proxy.endpoint) as service,
        closing(HTTPConnection(proxy.endpoint, timeout=DEADLINE_S)) as http,
    ):
        proxy.post("/v3/auth/user/add", root)
        proxy.post("/v3/auth/user/grant", {"user": "root", "role": "root"})
        proxy.post("/v3/auth/enable", {})
        token = proxy.post("/v3/auth/authenticate", root)[1]["token"]
        request = rpc.PutRequest(key=b"k")
        if protocol == "grpc":
            keep(proxy, service.raw, PUT, request.SerializeToString(), metadata=[("token", token)])
        else:
            body = json_format.MessageToJson(request)
            keep(proxy, http.request, "POST", PATHS[PUT], body, {"Authorization": token})

        assert proxy.deliver_trap()
        assert of_verb(proxy, "put")[1].response == "rev 2 (arrived late)"


# Counting.


def test_requests_count_as_in_the_trace(proxy, service, later):
    point = Point("app", "put", "a/*", 3)
    proxy.set_trap("delay", point.verb, point.key, point.occurrence)
    for key in (b"a/1", b"b/1", b"a/1/2", b"a", b"a/\xff \0"):
        assert put(service, key) is None
    service.get(b"a/2")

    later(put, service, b"a/3")

    assert held(proxy) == "a/3"
    proxy.release_trap()
    wait_until(lambda: len(of_verb(proxy, "put")) == 6)
    assert [each.key for each in proxy.records() if point.fits(each.verb, each.key)][2] == "a/3"


def delete(service, key):
    return call(service, "/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeRequest(key=key))


def test_trap_with_a_content_counts_only_that_write(proxy, service, later):
    put(service, b"k0", value=b"1")
    proxy.set_trap("delay", "put", "*", 2, content=proxy.until("put").content)
    for value in (b"2", b"1", b"3"):
        put(service, value=value)

    later(put, service, b"k9", value=b"1")

    assert held(proxy) == "k9"
    first, *_, last = of_verb(proxy, "put")
    assert (last.outcome, last.content) == ("pending", first.content)


@pytest.mark.parametrize("fault", ["delay", "crash"])
def test_trap_counts_each_new_content_once(proxy, service, later, fault):
    put(service, value=b"known")
    proxy.set_trap(fault, "put", "*", 2, unlike=(proxy.until("put").content,), changes=True)
    assert put(service, value=b"second", lease=0xAB) is not None
    for value in (b"known", b"first", b"first"):
        put(service, value=value)

    later(put, service, b"k9", value=b"second")

    assert held(proxy) == "k9"


@pytest.mark.parametrize(("fault", "key"), [("lost", "b"), ("crash", "b"), ("reject", "none2")])
def test_write_without_effect_does_not_count(proxy, service, direct, later, fault, key):
    write(direct, b"a", b"b")
    proxy.set_trap(fault, "delete", "*", 2, changes=True)

    later(lambda: [delete(service, each) for each in (b"none1", b"a", b"none2", b"b")])

    assert held(proxy) == key
    assert [each.unchanged for each in of_verb(proxy, "delete")[:2]] == [True, False]


def test_transaction_is_unchanged_if_its_branch_writes_nothing(proxy, service):
    nested = {"request_txn": {"success": [{"request_put": {"key": b"k"}}]}}
    create = rpc.TxnRequest(compare=[{"key": b"k", "version": 0}], success=[nested])

    for _ in range(2):
        call(service, "/etcdserverpb.KV/Txn", create)

    assert [each.unchanged for each in of_verb(proxy, "txn")] == [False, True]


@GRPC
def test_unknown_method_is_undecoded_and_a_page_is_not(proxy, service):
    service.raw("/etcdserverpb.KV/Guess", b"x", timeout=DEADLINE_S)
    proxy.post("/version", None)

    assert {it.verb: it.undecoded for it in proxy.records()} == {"guess": True, "http": False}


def test_events_count_as_in_the_trace(proxy, service, direct):
    """The trace has only the first events of a large response."""
    write(direct, *(b"k%d" % number for number in range(EVENTS_MAX + 5)))
    proxy.set_trap("delay", "event", "k*", EVENTS_MAX + 1)
    with Watching(service) as watching:
        watching.create(PREFIX)
        direct.delete_range(rpc.DeleteRangeRequest(key=b"k", range_end=b"l"))
        keys_of(watching, EVENTS_MAX + 5)

        write(direct, b"k-next")

        assert held(proxy) == "k-next"
        proxy.release_trap()
        keys_of(watching, 1)
        assert of_verb(proxy, "event")[EVENTS_MAX].key == "k-next"


def test_event_that_is_too_large_to_decode_has_no_key_as_in_the_trace(proxy, direct):
    proxy.set_trap("delay", "event")
    with GatewayClient(proxy.endpoint) as service, Watching(service) as watching:
        watching.create(PREFIX)

        direct.put(rpc.PutRequest(key=b"k", value=bytes(DECODED_BYTES_MAX)))

        assert held(proxy) == ""
        proxy.release_trap()
        assert (keys_of(watching, 1), proxy.until("event").key) == ([b"k"], "")
        assert proxy.until("event").undecoded


def test_trap_of_another_service_has_no_effect(proxy, service):
    proxy.set_trap("reject", "put", "k", replicas=("web-1", "web-2"))

    assert (put(service), proxy.reports) == (None, [])


def test_proxy_of_a_target_holds_nothing(member, tmp_path):
    allowed = Permission(prefixes=("k",))
    with ServedProxy(member.address, tmp_path, permission=allowed) as proxy:
        proxy.set_trap("reject", "put", "k")
        with ApiClient(proxy.endpoint) as service:
            assert (put(service), proxy.reports) == (None, [])


# Streams.


@pytest.mark.parametrize("fault", ["crash", "pause", "delay", "gap"])
def test_watch_is_created_after_the_release(proxy, service, direct, later, fault):
    proxy.set_trap(fault, "watch", "k")
    with Watching(service) as watching:
        creating = later(
            watching.create, rpc.WatchCreateRequest(key=b"k", range_end=b"l", start_revision=2)
        )
        assert held(proxy) == "k"
        write(direct, b"k1")
        assert not creating.done()

        proxy.release_trap()

        assert creating.result(DEADLINE_S).created
        assert keys_of(watching, 1) == [b"k1"]


def test_gap_lets_the_history_be_compacted_before_a_watch(proxy, service, direct, later):
    proxy.set_trap("gap", "watch", "k")
    with Watching(service) as watching:
        later(watching.create, rpc.WatchCreateRequest(key=b"k", start_revision=2))
        held(proxy)
        write(direct, b"k", b"k")
        direct.compact(3)

        proxy.release_trap()

        assert "compacted up to rev 3" in proxy.until("end", "error").response


@pytest.mark.parametrize(("require_leader", "error"), [(False, DISCONNECTED), (True, NO_LEADER)])
def test_rejected_watch_fails(proxy, service, later, require_leader, error):
    proxy.set_trap("reject", "watch", "k")
    with Watching(service, require_leader=require_leader) as watching:
        watching.send(rpc.WatchRequest(create_request=PREFIX))
        failing = later(watching.failed)
        held(proxy)

        proxy.release_trap()

        assert failing.result(DEADLINE_S) == error
    assert proxy.until("watch", "error").injected == "reject"


@pytest.mark.parametrize("fault", ["crash", "pause", "delay"])
def test_events_wait_in_their_order_behind_a_held_one(proxy, service, direct, fault):
    proxy.set_trap(fault, "event", "k2")
    with Watching(service) as watching:
        watching.create(PREFIX)
        write(direct, b"k1")
        assert keys_of(watching, 1) == [b"k1"]
        write(direct, b"k2")
        held(proxy)
        write(direct, b"k3", b"k4")
        assert [each.key for each in of_verb(proxy, "event")] == ["k1"]

        proxy.release_trap()

        write(direct, b"k5")
        assert keys_of(watching, 4) == [b"k2", b"k3", b"k4", b"k5"]


def test_gap_ends_the_stream_before_its_event(proxy, service, direct):
    proxy.set_trap("gap", "event", "k1")
    with Watching(service) as watching:
        watching.create(PREFIX)
        write(direct, b"k1", b"k2")
        held(proxy)

        proxy.release_trap()

        assert watching.failed() == DISCONNECTED
    end = proxy.until("end", "error")
    assert (end.injected, end.response, of_verb(proxy, "event")) == ("gap", DISCONNECTED.text, [])


def test_cut_ends_a_stream_after_the_held_watch_is_created(proxy, service, direct, later):
    write(direct, b"k")
    proxy.set_trap("cut", "watch", "k")
    with Watching(service) as watching:
        for key in (b"other", b"k"):
            create = rpc.WatchCreateRequest(key=key, start_revision=2)
            watching.send(rpc.WatchRequest(create_request=create))
        creating = later(lambda: [next(watching.responses).created for _ in range(2)])
        held(proxy)

        proxy.release_trap()

        assert (creating.result(DEADLINE_S), watching.failed()) == ([True, True], DISCONNECTED)
    end = proxy.until("end", "error")
    assert (end.injected, of_verb(proxy, "event")) == ("cut", [])
    assert "the stream was cut" in end.response


def test_cut_at_an_event_also_ends_the_first_stream_that_repeats_it(proxy, service, direct):
    resume = rpc.WatchCreateRequest(key=b"k", start_revision=2)
    proxy.set_trap("cut", "event", "k")
    with Watching(service) as first:
        first.create(PREFIX)
        write(direct, b"k")
        held(proxy)
        proxy.release_trap()
        assert first.failed() == DISCONNECTED

    with Watching(service) as newer, Watching(service) as second, Watching(service) as third:
        newer.create(PREFIX)
        write(direct, b"k")
        assert keys_of(newer, 1) == [b"k"]
        assert (second.create(resume).created, second.failed()) == (True, DISCONNECTED)
        third.create(resume)
        assert keys_of(third, 2) == [b"k", b"k"]
        assert [each.revision for each in of_verb(proxy, "event")] == [3, 2, 3]
        assert [each.injected for each in of_verb(proxy, "end")] == ["cut", "cut"]


def test_end_of_a_stream_does_not_overtake_a_held_event(member, proxy, service, direct):
    proxy.set_trap("delay", "event", "k1")
    with Watching(service, require_leader=True) as watching:
        watching.create(PREFIX)
        write(direct, b"k1")
        held(proxy)
        member.call(member.member.lose_leader)
        watching.send(rpc.WatchRequest(create_request=PREFIX))

        proxy.release_trap()

        assert (keys_of(watching, 1), watching.failed()) == ([b"k1"], NO_LEADER)


@GRPC
def test_requests_wait_in_their_order_behind_a_held_one(proxy, service):
    proxy.set_trap("delay", "watch", "k")
    with Watching(service) as watching:
        for number, key in enumerate((b"k", b"other"), 1):
            create = rpc.WatchCreateRequest(key=key, watch_id=number)
            watching.send(rpc.WatchRequest(create_request=create))
        watching.half_close()
        wait_until(lambda: len(of_verb(proxy, "watch")) == 2)

        proxy.release_trap()

        assert [next(watching.responses).watch_id for _ in range(2)] == [1, 2]


@GRPC
def test_rejected_retry_ends_its_stream_with_the_other_watches(proxy, service):
    proxy.set_trap("reject", "watch", "k", reject_ms=LONG_MS)
    with Watching(service) as first, Watching(service) as second:
        second.create(rpc.WatchCreateRequest(key=b"other"))
        for _ in range(2):
            first.send(rpc.WatchRequest(create_request=PREFIX))
        wait_until(lambda: len(of_verb(proxy, "watch")) == 3)
        proxy.release_trap()

        second.send(rpc.WatchRequest(create_request=PREFIX))

        assert (first.failed(), second.failed()) == (DISCONNECTED, DISCONNECTED)
    wait_until(lambda: [each.outcome for each in of_verb(proxy, "watch")] == ["ok", *["error"] * 3])


@pytest.mark.parametrize("fault", ["crash", "pause", "delay", "reject"])
def test_keep_alive_is_a_point(proxy, service, direct, later, fault):
    request = rpc.LeaseKeepAliveRequest(ID=direct.lease_grant(600)).SerializeToString()
    proxy.set_trap(fault, "keep-alive", occurrence=2)
    assert len(list(service.stream(KEEP_ALIVE, [request]))) == 1
    stream = service.stream(KEEP_ALIVE, [request])
    renewing = later(list, messages(stream, rpc.LeaseKeepAliveResponse))
    assert (held(proxy), renewing.done()) == ("", False)

    proxy.release_trap()

    if fault == "reject":
        assert renewing.exception(DEADLINE_S).details() == TIMED_OUT.text
    else:
        assert [each.TTL for each in renewing.result(DEADLINE_S)] == [600]


def test_new_leader_of_an_election_is_an_event(proxy, service, direct):
    def campaign():
        request = election.CampaignRequest(name=b"e", lease=direct.lease_grant(600))
        assert call(service, "/v3electionpb.Election/Campaign", request) is None
        return request.lease

    proxy.set_trap("delay", "event", "e")
    first = campaign()
    observe = election.LeaderRequest(name=b"e").SerializeToString()
    stream = service.stream("/v3electionpb.Election/Observe", [observe])
    leaders = messages(stream, election.LeaderResponse)
    assert (next(leaders).kv.lease, proxy.reports) == (first, [])
    direct.lease_revoke(first)

    second = campaign()

    assert held(proxy) == "e"
    proxy.release_trap()
    assert next(leaders).kv.lease == second


# What may happen while a call is held.


@pytest.mark.parametrize("fault", ["crash", "delay", "reject", "gap", "cut", "late"])
def test_service_may_cancel_a_held_call(proxy, service, fault):
    proxy.set_trap(fault, "watch", "k")
    request = rpc.WatchRequest(create_request=PREFIX).SerializeToString()
    stream = service.stream("/etcdserverpb.Watch/Watch", [request])
    held(proxy)

    stream.cancel()

    wait_until(lambda: of_verb(proxy, "watch")[0].outcome != "pending")
    proxy.release_trap()
    assert [each.outcome for each in of_verb(proxy, "watch")] == ["cancelled"]
    assert put(service) is None


@pytest.mark.parametrize("connect", [ApiClient, GatewayClient], ids=["grpc", "json"])
def test_loss_of_the_member_ends_a_stream_with_a_held_event(tmp_path, connect):
    with ExitStack() as stack, ExitStack() as of_member:
        member = of_member.enter_context(ServedMember(ApiMember()))
        proxy = stack.enter_context(ServedProxy(member.address, tmp_path))
        proxy.set_trap("gap", "event", "k1")
        service = stack.enter_context(connect(proxy.endpoint))
        stack.enter_context(Watching(service)).create(PREFIX)
        put(service, b"k1")
        held(proxy)

        of_member.close()

        assert proxy.until("end").injected == ""
        proxy.release_trap()
        assert (len(of_verb(proxy, "end")), of_verb(proxy, "event")) == (1, [])


@pytest.mark.parametrize("fault", ["lost", "reject", "late"])
def test_new_trap_lets_a_held_call_go_on_unharmed(proxy, service, later, fault):
    proxy.set_trap(fault, "put", "k")
    writing = later(put, service)
    held(proxy)

    proxy.set_trap("delay", "put", "k")

    assert writing.result(DEADLINE_S) is None
    later(put, service)
    assert held(proxy, 2) == "k"


def test_replaced_trap_does_not_hold_the_response_that_it_has_waited_for(
    proxy, service, direct, later
):
    first, second = (lock.LockRequest(name=b"l", lease=direct.lease_grant(600)) for _ in "12")
    call(service, LOCK, first)
    proxy.set_trap("lost", "lock", "l")
    locking = later(call, service, LOCK, second)
    wait_until(lambda: version(direct, b"l/%x" % second.lease))

    proxy.set_trap("lost", "put", "k")

    direct.lease_revoke(first.lease)
    assert (locking.result(DEADLINE_S), proxy.reports) == (None, [])


def test_trap_that_is_released_early_holds_nothing(proxy, service):
    proxy.set_trap("reject", "put", "k")

    proxy.release_trap()

    assert (put(service), proxy.reports) == (None, [])


def test_call_is_released_if_no_release_comes(proxy, service, monkeypatch):
    monkeypatch.setattr(trap, "HOLD_S", 0.05)
    proxy.set_trap("lost", "put", "k")

    assert (put(service).text, held(proxy)) == ("etcdserver: request timed out", "k")
    proxy.release_trap()


def test_stream_goes_on_if_too_many_messages_wait(proxy, service, direct, monkeypatch):
    monkeypatch.setattr(trap, "HELD_MAX", 1)
    proxy.set_trap("gap", "event", "k1")
    with Watching(service) as watching:
        watching.create(PREFIX)
        write(direct, b"k1")
        held(proxy)

        write(direct, b"k2")

        assert keys_of(watching, 2) == [b"k1", b"k2"]
