"""Asks one of conclave's nodes which clients cause its work, and finds their processes."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

import msgspec
import psutil

from conclave.cluster.diagnosis.sample import Caller
from conclave.cluster.measurement.prefixes import common_prefix, printable
from conclave.cluster.observe.tls import Tls
from conclave.node.api.work_sample import Origin, Work
from conclave.node.client.async_connection import Endpoint
from conclave.node.client.http import http_context
from conclave.transport.http1_client import fetch

CALLERS_MAX: Final = 5
SECONDS_MAX: Final = 60.0
"""The longest time for which a node takes a sample."""
RESPONSE_WAIT_S: Final = 1.4
"""The time for the connection and the response, in addition to the sample's."""
TOTAL_WAIT_S: Final = 1.9
"""The same with the search for processes."""
RESPONSE_BYTES_MAX: Final = 1 << 20
NAME_LENGTH_MAX: Final = 64
PROBES: Final = (
    "/grpc.health.v1.Health/",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Status",
)
"""The methods that a diagnosis calls itself."""

Connection = tuple[tuple[str, int], tuple[str, int]]
"""The addresses of the client and of the server."""


async def callers_at(endpoint: Endpoint, seconds: float, tls: Tls | None) -> list[Caller]:
    """The callers with the most work in the next `seconds`, the largest share first.

    Returns within `seconds` + 2. The list is empty if the member does not report its callers.
    """
    seconds = min(seconds, SECONDS_MAX)
    ends_at = asyncio.get_running_loop().time() + seconds
    try:
        async with asyncio.timeout_at(ends_at + RESPONSE_WAIT_S):
            sampled = await _sample_work(endpoint, seconds, tls)
    except (OSError, ValueError, msgspec.DecodeError):
        return []
    work = [each for each in sampled if not each.origin.method.startswith(PROBES)]
    programs: dict[Connection, str] = {}
    if work:
        with suppress(OSError, psutil.Error):
            async with asyncio.timeout_at(ends_at + TOTAL_WAIT_S):
                connections = {_connection_of(each.origin) for each in work}
                programs = await asyncio.to_thread(_programs_of, connections)
    return group_callers(work, programs)


def group_callers(work: Iterable[Work], programs: Mapping[Connection, str]) -> list[Caller]:
    """Group the work by client and method. A client is a program if it is known, else a host."""
    groups: defaultdict[tuple[str, str], list[Work]] = defaultdict(list)
    for each in work:
        origin = each.origin
        host = _name(_plain(origin.client)[0]) or "unknown address"
        client = programs.get(_connection_of(origin), host)
        if origin.user:
            client += f", user {_name(origin.user)}"
        if each.seconds > 0:
            groups[client, _name(origin.method.rpartition("/")[2])].append(each)
    seconds = {name: sum(each.seconds for each in group) for name, group in groups.items()}
    total = sum(seconds.values())
    return [
        Caller(
            client=name[0],
            request=name[1],
            prefix=_prefix_of(groups[name]),
            share=round(seconds[name] / total, 3),
        )
        for name in sorted(seconds, key=lambda name: -seconds[name])[:CALLERS_MAX]
    ]


async def _sample_work(endpoint: Endpoint, seconds: float, tls: Tls | None) -> list[Work]:
    address = endpoint.address
    if address.path:
        return []
    context = None
    if address.secure:
        context = tls.http if tls else await asyncio.to_thread(http_context, None)
    answer = await fetch(
        address.host,
        address.port,
        "GET",
        f"/debug/callers?seconds={seconds:.3f}",
        tls=context,
        headers={"Authorization": endpoint.token} if endpoint.token else None,
        bytes_max=RESPONSE_BYTES_MAX,
    )
    return msgspec.json.decode(answer.body, type=list[Work]) if answer.status == 200 else []


def _programs_of(connections: set[Connection]) -> dict[Connection, str]:
    """Name the processes of this machine that have these connections. A command line may contain
    secrets, so only the program's name is used."""
    programs: dict[Connection, str] = {}
    names: dict[int, str] = {}
    for each in psutil.net_connections("tcp"):
        if not (each.pid and each.laddr and each.raddr):
            continue
        connection = _plain(each.laddr), _plain(each.raddr)
        if connection in connections:
            with suppress(psutil.Error):
                if each.pid not in names:
                    names[each.pid] = _name(psutil.Process(each.pid).name())
                programs[connection] = f"{names[each.pid]} (pid {each.pid})"
    return programs


def _prefix_of(group: Iterable[Work]) -> str:
    keys: defaultdict[bytes, float] = defaultdict(float)
    for each in group:
        if each.origin.key:
            keys[each.origin.key] += each.seconds
    prefix = common_prefix(keys)
    return "" if prefix == b"\0" else printable(prefix)  # a range of all keys begins at \0


def _connection_of(origin: Origin) -> Connection:
    return _plain(origin.client), _plain(origin.server)


def _plain(address: tuple[str, int]) -> tuple[str, int]:
    """An IPv6 socket shows an IPv4 address with a prefix."""
    return address[0].removeprefix("::ffff:"), address[1]


def _name(text: str) -> str:
    return printable(text[:NAME_LENGTH_MAX].encode(errors="backslashreplace"))
