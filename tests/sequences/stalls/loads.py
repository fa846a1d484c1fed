"""Loads whose cost is a product of sizes. The numbers are the largest that users bring."""

from __future__ import annotations

import asyncio
import json
import signal
from base64 import b64encode
from collections.abc import Callable, Coroutine, Sequence

from conclave.node.proto import auth, election, rpc
from tests.sequences.stalls.client import AUTH, KV, LEASE, Client, Counter, Watchers
from tests.sequences.stalls.cluster import TimedCluster
from tests.sequences.stalls.sizes import Sizes

Load = Callable[[TimedCluster, Sizes], Coroutine[None, None, None]]

ALL = {"key": b"k/", "range_end": b"k0"}
TXN_OPERATIONS = 128
TXN_BYTES = 1 << 20
STORED_BYTES = 100 << 20
SENT_BYTES = 300 << 20
"""Limits of the values that a load stores, and that its watchers get."""


def key(number: int) -> bytes:
    return b"k/%07d" % number


async def fill(client: Client, puts: Sequence[rpc.PutRequest]) -> None:
    """Put keys, in txns that are as large as possible."""
    count = max(1, min(TXN_OPERATIONS, TXN_BYTES // puts[0].ByteSize()))
    txns = (
        rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts[at : at + count]])
        for at in range(0, len(puts), count)
    )
    await client.prepare(f"{KV}/Txn", txns, at_once=8)


def puts_of(keys: int, value_bytes: int = 0) -> list[rpc.PutRequest]:
    return [rpc.PutRequest(key=key(number), value=bytes(value_bytes)) for number in range(keys)]


async def watchers_and_events(cluster: TimedCluster, sizes: Sizes) -> None:
    """Each watcher gets each event: live or from history, in many revisions or in one."""
    watchers, events = sizes.product(1_000_000, watchers=10_000, events=10_000)
    value_bytes = sizes.choice("value_bytes_max", [1, 1_000, 1_000_000])
    value_bytes = min(value_bytes, STORED_BYTES // events, SENT_BYTES // (watchers * events))
    streams = min(watchers, sizes.choice("streams", [1, 50, 5_000]))
    intervals = sizes.choice("intervals", ["one key", "one prefix", "overlapping"])
    change = sizes.choice("change", ["puts", "txns", "deletion", "history"])
    options = sizes.choice("options", [(), ("prev_kv",), ("fragment", "progress_notify")])
    if intervals == "one key":
        change = "puts"
    client = await cluster.start()
    puts = puts_of(events, value_bytes)
    if intervals == "one key":
        puts = puts[:1] * events
    if change in ("deletion", "history"):
        await fill(client, puts)

    def create(number: int) -> rpc.WatchCreateRequest:
        request = rpc.WatchCreateRequest(key=key(0), **dict.fromkeys(options, True))
        if intervals != "one key":
            request.range_end = b"k0%d" % number if intervals == "overlapping" else b"k0"
        request.start_revision = 1 if change == "history" else 0
        return request

    watching, reader = Watchers(), await cluster.connect()
    for stream in range(streams):
        call_id = watching.open(reader, map(create, range(stream, watchers, streams)))
    await watching.created.reach(watchers)
    if change == "puts":
        await client.prepare(f"{KV}/Put", puts, at_once=min(1_000, (20 << 20) // value_bytes))
    elif change == "txns":
        await fill(client, puts)
    elif change == "deletion":
        await client.call(f"{KV}/DeleteRange", rpc.DeleteRangeRequest(**ALL))
    await watching.events.reach(watchers * events)
    progress = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())
    for _ in range(200):
        reader.connection.send(call_id, progress.SerializeToString())
    await client.call(f"{KV}/Range", rpc.RangeRequest(key=key(0)))


async def json_watchers_and_events(cluster: TimedCluster, sizes: Sizes) -> None:
    """Each watcher has its own connection to the JSON gateway."""
    watchers, events = sizes.product(100_000, watchers=90, events=10_000)
    client = await cluster.start()
    create = {name: b64encode(value).decode() for name, value in ALL.items()}
    body = json.dumps({"create_request": create}).encode()
    head = b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % len(body)
    created = Counter()

    async def watch() -> None:
        reader, writer = await asyncio.open_connection(*cluster.endpoint.split(":"), limit=1 << 30)
        writer.write(head + body)
        await reader.readuntil(b'"created":true')
        created.add(1)
        seen = 0
        while seen < events:
            seen += (await reader.readuntil(b"}\n")).count(b'"kv":')
        writer.close()

    async with asyncio.TaskGroup() as tasks:
        for _ in range(watchers):
            tasks.create_task(watch())
        await created.reach(watchers)
        await fill(client, puts_of(events))


async def operations_and_keys(cluster: TimedCluster, sizes: Sizes) -> None:
    """Several clients send txns whose operations each look at all keys."""
    requests, operations, keys = sizes.product(100_000, requests=100, operations=12, keys=10_000)
    kind = sizes.choice("kind", ["count", "sorted", "old", "compare", "delete", "previous"])
    writes = sizes.choice("writes", [False, True])
    client = await cluster.start()
    await fill(client, puts_of(keys, 100))
    txn = rpc.TxnRequest()
    for number in range(operations):
        if kind == "compare":
            txn.compare.add(**ALL, target="VALUE", value=bytes(100))
        elif kind == "delete":
            txn.success.add(request_delete_range={**ALL, "prev_kv": True})
        elif kind == "previous":
            txn.success.add(request_put={"key": key(number), "prev_kv": True})
        else:
            more = {"count": {"count_only": True}, "old": {"revision": 2}}
            options = more.get(kind, {"sort_target": "VALUE", "sort_order": "DESCEND", "limit": 1})
            txn.success.add(request_range={**ALL, **options})
    if writes:
        txn.success.add(request_put={"key": b"other"})
    await client.burst(f"{KV}/Txn", [txn] * requests)


async def leases_and_keys(cluster: TimedCluster, sizes: Sizes) -> None:
    """Clients list, read and renew leases at the same time. Then all leases are revoked."""
    leases, keys = sizes.product(10_000, leases=5_000, keys_per_lease=10_000)
    (requests,) = sizes.product(100, requests=100)
    client = await cluster.start()
    ids = range(1, leases + 1)
    await client.prepare(
        f"{LEASE}/LeaseGrant", (rpc.LeaseGrantRequest(ID=lease, TTL=600) for lease in ids)
    )
    await fill(
        client, [rpc.PutRequest(key=key(n), lease=ids[n // keys]) for n in range(leases * keys)]
    )
    await client.burst(
        f"{LEASE}/LeaseLeases", [rpc.LeaseLeasesRequest()] * min(requests, 500_000 // leases)
    )
    with_keys = rpc.LeaseTimeToLiveRequest(ID=1, keys=True)
    await client.burst(f"{LEASE}/LeaseTimeToLive", [with_keys] * min(requests, 2_000_000 // keys))
    await renew(client, ids)
    revocations = (rpc.LeaseRevokeRequest(ID=lease) for lease in ids)
    await client.prepare(f"{LEASE}/LeaseRevoke", revocations, at_once=max(1, 2_000 // keys))


async def renew(client: Client, leases: Sequence[int]) -> None:
    renewed = Counter()
    renewals = (rpc.LeaseKeepAliveRequest(ID=lease) for lease in leases)
    client.stream(f"{LEASE}/LeaseKeepAlive", renewals, lambda _: renewed.add(1), renewed)
    await renewed.reach(len(leases))


async def roles_and_permissions(cluster: TimedCluster, sizes: Sizes) -> None:
    """Each user has all roles, and uses a lease that has a key for each permission."""
    roles, permissions = sizes.product(3_000, roles=100, permissions_per_role=300)
    (users,) = sizes.product(3_000 // roles, users=1_000)
    client = await cluster.start()
    role_names = [f"r{number}" for number in range(roles)]
    user_names = [f"u{number}" for number in range(users)]
    await client.prepare(f"{AUTH}/RoleAdd", (rpc.AuthRoleAddRequest(name=n) for n in role_names))
    grants = (
        rpc.AuthRoleGrantPermissionRequest(
            name=role_names[n % roles], perm=auth.Permission(permType="READWRITE", key=key(n))
        )
        for n in range(roles * permissions)
    )
    await client.prepare(f"{AUTH}/RoleGrantPermission", grants)
    active = ["root", *user_names[:20]]
    additions = [rpc.AuthUserAddRequest(name=name, password="p") for name in active]
    await client.prepare(f"{AUTH}/UserAdd", additions, at_once=4)
    additions = [
        rpc.AuthUserAddRequest(name=n, options={"no_password": True}) for n in user_names[20:]
    ]
    await client.prepare(f"{AUTH}/UserAdd", additions)
    held = [("root", "root"), *((user, role) for user in user_names for role in role_names)]
    await client.prepare(
        f"{AUTH}/UserGrantRole", (rpc.AuthUserGrantRoleRequest(user=u, role=r) for u, r in held)
    )
    await client.call(f"{LEASE}/LeaseGrant", rpc.LeaseGrantRequest(ID=1, TTL=600))
    await fill(client, [rpc.PutRequest(key=key(n), lease=1) for n in range(roles * permissions)])
    await client.call(f"{AUTH}/AuthEnable", rpc.AuthEnableRequest())

    root, *clients = [await log_in(cluster, client, name) for name in active]
    put = rpc.PutRequest(key=key(0), lease=1)
    await asyncio.gather(*(each.burst(f"{KV}/Put", [put] * 3) for each in clients))
    await renew(clients[0], [1] * 30)
    await clients[0].call(f"{LEASE}/LeaseLeases", rpc.LeaseLeasesRequest())
    await root.burst(f"{AUTH}/RoleGet", [rpc.AuthRoleGetRequest(role="r0")] * 200)
    await root.burst(f"{AUTH}/UserList", [rpc.AuthUserListRequest()] * 200)
    await root.call(f"{AUTH}/RoleDelete", rpc.AuthRoleDeleteRequest(role="r0"))


async def log_in(cluster: TimedCluster, client: Client, name: str) -> Client:
    request = rpc.AuthenticateRequest(name=name, password="p")
    response = await client.call(f"{AUTH}/Authenticate", request)
    return await cluster.connect(rpc.AuthenticateResponse.FromString(response).token)


async def members_and_entries(cluster: TimedCluster, sizes: Sizes) -> None:
    """A minority of the members misses entries, and catches up."""
    members = sizes.choice("members", [3, 5, 7])
    entries, value_units = sizes.product(30_000 // members, entries=5_000, value_bytes_by_500=200)
    client = await cluster.start(members)
    paused = cluster.followers[: members // 2]
    for member in paused:
        member.process.send_signal(signal.SIGSTOP)
    puts = puts_of(entries, 500 * value_units)
    await client.prepare(f"{KV}/Put", puts, at_once=min(2_000, 20_000 // value_units))
    for member in paused:
        member.process.send_signal(signal.SIGCONT)
    for member in cluster.followers[-len(paused) :]:  # now the quorum needs those that were paused
        member.process.send_signal(signal.SIGSTOP)
    await client.burst(f"{KV}/Put", puts[:1])


async def connections_and_requests(cluster: TimedCluster, sizes: Sizes) -> None:
    """Many connections send short requests at the same moment."""
    connections, requests = sizes.product(3_000, connections=90, requests=100)
    path, request = sizes.choice(
        "request",
        [
            ("Put", rpc.PutRequest(key=b"k")),
            ("Range", rpc.RangeRequest(**ALL)),
            ("Txn", rpc.TxnRequest(success=[{"request_put": {"key": b"k"}}])),
        ],
    )
    sizes.drawn["request"] = path
    await fill(await cluster.start(), puts_of(100))
    clients = [await cluster.connect() for _ in range(connections)]
    await asyncio.gather(*(each.burst(f"{KV}/{path}", [request] * requests) for each in clients))


async def observers_and_candidates(cluster: TimedCluster, sizes: Sizes) -> None:
    """All observers of an election read its queue when the leader resigns."""
    observers, candidates = sizes.product(50_000, observers=500, candidates=500)
    client = await cluster.start()
    for put in puts_of(2):  # each has its own revision, and so its own place in the queue
        await client.call(f"{KV}/Put", put)
    await fill(client, puts_of(candidates + 2)[2:])
    leaders = Counter()
    for _ in range(observers):
        observe = [election.LeaderRequest(name=b"k")]
        client.stream("/v3electionpb.Election/Observe", observe, lambda _: leaders.add(1), leaders)
    await leaders.reach(observers)
    await client.call(f"{KV}/DeleteRange", rpc.DeleteRangeRequest(key=key(0)))
    await leaders.reach(2 * observers)


LOADS: tuple[Load, ...] = (
    watchers_and_events,
    json_watchers_and_events,
    operations_and_keys,
    leases_and_keys,
    roles_and_permissions,
    members_and_entries,
    connections_and_requests,
    observers_and_candidates,
)
