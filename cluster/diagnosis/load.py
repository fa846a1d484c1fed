"""`load`: clients keep a member busy, and other requests wait.

A cluster that serves much, and quickly, is well. So there must be both work and a delay. Logins are
an exception: they wait for each other, even if other requests do not wait for them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from statistics import median_low
from typing import Any, Final

from conclave.cluster.diagnosis.finding import OUTAGE_MS, Finding, percent, rendered
from conclave.cluster.diagnosis.signals import Member, Signals, total
from conclave.cluster.model.hints import Hint, command, free_connections_hint
from conclave.wording import format_measured, format_size

HEAVY_REQUESTS: Final = 600.0
HEAVY_EVENTS: Final = 3_000.0
HEAVY_BYTES: Final = 4e6
"""Each of these, in a second, is one unit of *traffic*."""
BUSY_CPU: Final = 0.15
"""With a unit of traffic, a member must use this much of a core."""
EXPENSIVE_CPU: Final = 0.5
"""Without it, for example for ranges that only count."""
LOGIN_CPU_S: Final = 0.05
"""About the time that a member needs to check a password, with bcrypt's default cost."""
STORM_LOGINS: Final = 3.0
"""The least number of logins in a second that counts by itself, with `EXPENSIVE_CPU`."""
DELAY_MS: Final = 5.0
"""The least wait of other requests. Without it, the cluster serves its load well."""
STALLS_MAX: Final = 25.0
"""A load delays a read at most about so many times as long as a ping. More has another cause."""
UNEVEN: Final = 2.0
"""One member is named if it has so many times the traffic of each other."""
RANGES: Final = ("Range", "RangeStream")


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    yield from _full_ports(seen)
    # A real etcd may not count as running meanwhile, because its status waits for the end.
    rewriting = [m for m in seen.members.values() if any(e.is_defragmenting for e in m.samples)]
    yield from (_defragmentation(seen, each) for each in rewriting)
    members = seen.running
    if rewriting or not members:
        return
    # A transaction counts by its puts. Each member applies all of them, so they are not added up.
    puts = max(each.rate(lambda sample: sample.puts) for each in members)
    traffic = max(sum(map(_traffic, members)), puts / HEAVY_REQUESTS)
    is_heavy = traffic >= 1 and max(map(_wanted_cpu, members)) >= BUSY_CPU
    measure = _traffic if is_heavy else lambda each: each.cpu
    busiest = max(members, key=measure)
    is_alone = all(measure(busiest) >= UNEVEN * measure(e) for e in seen.others(busiest))
    cpu = _wanted_cpu(busiest) if is_alone else busiest.cpu
    # A load delays its own member, or most of them.
    delay_ms = median_low(map(_delay_ms, members))
    if is_alone:
        delay_ms = max(delay_ms, _delay_ms(busiest))
    if delay_ms >= DELAY_MS and (is_heavy or (cpu >= EXPENSIVE_CPU and busiest.requests)):
        yield _overload(seen, [busiest] if is_alone else members, busiest, delay_ms)
    elif not is_heavy:
        yield from (_logins(seen, each) for each in members if _has_login_storm(each))


def _has_login_storm(member: Member) -> bool:
    is_frequent = member.requests["Authenticate"] / member.seconds >= STORM_LOGINS
    is_busy = _wanted_cpu(member) >= EXPENSIVE_CPU
    return is_frequent and is_busy and _main_request(member) == "Authenticate"


def _logins(seen: Signals, member: Member) -> Finding:
    rate = member.requests["Authenticate"] / member.seconds
    callers = seen.measured.callers.get(member.name, [])
    client = next((each.client for each in callers if each.request == "Authenticate"), "")
    who = client or f"the clients of {member.name}, which ss -tp shows,"
    return Finding(
        cause="load",
        node=member.name,
        summary="it is overloaded by Authenticate requests",
        text=f"Clients log in {rate:.0f} times a second, and each login checks a password. "
        f"{member.name} uses {percent(member.cpu)} of a core, so logins wait for each other.",
        evidence={"logins_per_s": rate, "cpu_percent": 100 * member.cpu},
        details={"request": "Authenticate", **({"client": client} if client else {})},
        next=f"let {who} log in once, and keep the token",
        weight_ms=DELAY_MS,
    )


def _wanted_cpu(member: Member) -> float:
    """On a busy machine, a member gets less CPU time than it asks for."""
    return member.cpu + min(member.cpu, member.queued)


def _traffic(member: Member) -> float:
    return (
        member.requests.total() / member.seconds / HEAVY_REQUESTS
        + member.rate(lambda each: each.watch_events) / HEAVY_EVENTS
        + member.rate(lambda each: each.sent_bytes + each.received_bytes) / HEAVY_BYTES
    )


def _delay_ms(member: Member) -> float:
    trips = total(each for sample in member.samples for each in sample.round_trips.values())
    return max(
        member.stall_ms, member.wait_ms(member.reads_ms) if member.reads_ms else trips.mean_ms
    )


def _overload(seen: Signals, members: list[Member], busiest: Member, delay_ms: float) -> Finding:
    requests = sum(each.requests.total() / each.seconds for each in members)
    events = sum(each.rate(lambda sample: sample.watch_events) for each in members)
    sent = sum(each.rate(lambda sample: sample.sent_bytes) for each in members)
    received = sum(each.rate(lambda sample: sample.received_bytes) for each in members)
    details: dict[str, Any] = {"request": _main_request(busiest)}
    text = (
        f"Each second, clients send {requests:.0f} requests with {format_size(received)}, and get "
        f"{format_size(sent)}{f' with {events:.0f} watch events' if events >= 1 else ''}. "
        f"{busiest.name} uses {percent(busiest.cpu)} of a core, and other requests wait "
        f"{format_measured(delay_ms)}."
    )
    step = f"find the clients of {busiest.name}, for example with ss -tp, and slow them down"
    for caller in seen.measured.callers.get(busiest.name, [])[:1]:
        details = {"request": caller.request, "client": caller.client, "prefix": caller.prefix}
        keys = f" on {caller.prefix!r}" if caller.prefix else ""
        text += (
            f" {caller.client} causes {percent(caller.share)} of that, by {caller.request}{keys}."
        )
        step = f"slow down {caller.client}"
    advice = {
        "Authenticate": ". Each login checks a password, so a client should keep its token",
        **dict.fromkeys(
            RANGES,
            ". A range costs less with fewer keys and no sorting, and a watch may replace it",
        ),
        "Watch": ". Watchers can share one watch, or watch fewer keys",
    }
    subject = "it" if len(members) == 1 else "the cluster"
    return Finding(
        cause="load",
        node=busiest.name if len(members) == 1 else None,
        summary=f"{subject} is overloaded by {details['request']} requests",
        text=text,
        evidence={
            "requests_per_s": requests,
            "watch_events_per_s": events,
            "sent_bytes_per_s": sent,
            "received_bytes_per_s": received,
            "cpu_percent": 100 * busiest.cpu,
            "wait_ms": delay_ms,
        },
        details=details,
        next=step + advice.get(details["request"], ""),
        weight_ms=min(delay_ms, DELAY_MS + STALLS_MAX * max(e.stall_ms for e in seen.running)),
    )


def _main_request(member: Member) -> str:
    """The metrics count the bytes of all methods together. Only ranges have large responses."""
    requests = member.requests
    # Logins come first, so that they are not blamed on the ranges that follow them.
    if 0 < member.cpu / 3 <= LOGIN_CPU_S * requests["Authenticate"] / member.seconds:
        return "Authenticate"
    events = member.count(lambda each: each.watch_events)
    if events / HEAVY_EVENTS > requests.total() / HEAVY_REQUESTS:
        return "Watch"
    sent = member.count(lambda each: each.sent_bytes)
    is_expensive = max(_traffic(member), member.rate(lambda e: e.puts) / HEAVY_REQUESTS) < 1
    read = max(RANGES, key=lambda method: requests[method])
    if requests[read] and (is_expensive or sent / HEAVY_BYTES > requests.total() / HEAVY_REQUESTS):
        return read
    return next((name for name, _ in requests.most_common(1)), "Watch" if events else "Snapshot")


def _defragmentation(seen: Signals, member: Member) -> Finding:
    wait_ms, lasts = _delay_ms(member), member.last.is_defragmenting and not seen.measured.is_past
    text = "It rewrote its database."
    if wait_ms >= DELAY_MS:
        text += f" Other requests waited {format_measured(wait_ms)}."
    return Finding(
        cause="load",
        node=member.name,
        summary="it is being defragmented",
        text=text,
        evidence={"wait_ms": wait_ms, "database_bytes": member.last.database_bytes},
        details={"request": "Defragment"},
        next=f"{'wait until that ends. Defragment' if lasts else 'defragment'} one member at a "
        "time, and never the leader",
        has_ended=not lasts,
        weight_ms=wait_ms,
    )


def _full_ports(seen: Signals) -> Iterator[Finding]:
    """A node refuses new clients, because it has too many."""
    measured = seen.measured
    for name, member in seen.members.items():
        ports = [each.full_port for each in member.samples if each.full_port]
        if not ports:
            continue
        port, lasts = ports[-1], member.last.full_port is not None and not measured.is_past
        hint = free_connections_hint(name, port.number)
        if not lasts:
            hint = Hint(command("health"), " shows whether it still does")
        yield Finding(
            cause="load",
            node=name,
            summary="it refuses new clients",
            text=f"It reached its limit of {port.connections} client connections. "
            "A client may open connections, and never close them.",
            evidence={"connections_count": port.connections},
            details={"kind": "connections"},
            next=rendered(measured, hint),
            weight_ms=OUTAGE_MS,
            has_ended=not lasts,
        )
