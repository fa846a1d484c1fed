"""Lists the executed steps for the report, with the time at which each fault ended. Pure.

The end of a fault is taken from the supervisor's events, because there are many ways to end one: a
later step, its own duration, or another user who starts the node.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from math import inf
from typing import Final

import msgspec

from conclave.cluster.model.document import Event
from conclave.tools.check.history import ClockRate
from conclave.tools.drill.report.document import Injection
from conclave.tools.scenario.plan.step import (
    COUNTED_FAULTS,
    NODE_STARTS,
    Command,
    Failpoint,
    InjectFault,
    Link,
    Pause,
    Slow,
    step_name,
)
from conclave.tools.scenario.run.done_step import DoneStep, text_of

CLOCK_SET_MS: Final = 100.0
"""A running member corrects its clock within this time after the fault."""
FOR_EVER_NS: Final = 1 << 62
RETURNS: Final = NODE_STARTS | {"node.resumed", "service.resumed"}
"""Events after which a fault can affect a node that was down or paused."""
CLEAN_UP_MS: Final = 100.0
"""A node that returns this shortly before a fault ends is not affected, as in `resume, heal`."""


def injections(
    done_steps: Iterable[DoneStep], events: Sequence[Event], members: Collection[str] = ()
) -> tuple[Injection, ...]:
    """Return the rows of the report, ordered by time.

    Args:
        events: with `at_ms`.
        members: the names of the nodes.
    """
    ordered = _merge_repetitions(sorted(done_steps, key=lambda done: done.at_ms), events)
    return tuple(
        _injection(number, done, events, members) for number, done in enumerate(ordered, 1)
    )


def timed_faults_left_ms(
    done_steps: Iterable[DoneStep], events: Sequence[Event], now_ms: float
) -> float:
    """Return how long the faults with a duration still last; 0 = all have expired or were ended."""
    left_ms = (
        done.returned_ms + (done.step.duration_ms or 0) - now_ms
        for done in done_steps
        if done.nodes or done.faults
        if done.returned_ms + (done.step.duration_ms or 0) > now_ms
        if _ended_ms(done, events) is None
    )
    return max(left_ms, default=0.0)


def _merge_repetitions(ordered: Sequence[DoneStep], events: Sequence[Event]) -> list[DoneStep]:
    """Give the faults of a step that only repeats active faults to the steps that began them. Such
    a step can prolong a fault, but is not one itself."""
    repeated, merged = dict(_repetitions(events)), list(ordered)
    owners: dict[int, int] = {}
    """Fault → the place of the step that it belongs to."""
    for place, done in enumerate(ordered):
        earlier = [owners[repeated[each]] for each in done.faults if repeated.get(each) in owners]
        # A fault with a count stays listed when it is used up.
        has_count = isinstance(done.step, Link | Failpoint) and done.step.count > 0
        if not earlier or len(earlier) < len(done.faults) or has_count:
            owners |= dict.fromkeys(done.faults if done.is_fault else (), place)
            continue
        merged[place] = msgspec.structs.replace(done, is_fault=False)
        for fault, owner in zip(done.faults, earlier, strict=True):
            owners[fault] = owner
            faults = (*merged[owner].faults, fault)
            merged[owner] = msgspec.structs.replace(merged[owner], faults=faults)
    return merged


def _repetitions(events: Iterable[Event]) -> Iterator[tuple[int, int]]:
    """Yield the ID of each fault that equals an active one, and the ID of that one."""
    active: dict[int, tuple[object, ...]] = {}
    for event in sorted(events, key=lambda event: event["at_ms"]):
        if event["type"] in InjectFault.end_events:
            active.pop(event["fault"], None)
        elif event["type"] == "fault.set":
            what = tuple(event.get(key) for key in ("kind", "target", "text"))
            if equal := [fault for fault, other in active.items() if other == what]:
                yield event["fault"], equal[0]
            active[event["fault"]] = what


def _injection(
    number: int, done: DoneStep, events: Sequence[Event], members: Collection[str]
) -> Injection:
    ended_ms = _ended_ms(done, events)
    is_fault = isinstance(done.step, InjectFault) and done.is_fault
    return Injection(
        number=number,
        verb=step_name(done.step),
        text=text_of(done),
        nodes=done.nodes,
        harmful=done.is_fault,
        at_ms=_began_ms(done, events),
        ended_ms=ended_ms,
        idle=is_fault and _is_idle(done, events, ended_ms, members),
        failed=done.failed,
        between_members=_is_between_members(done, events, members),
        warning=done.warning,
        request=done.request,
    )


def _is_idle(
    done: DoneStep, events: Sequence[Event], ended_ms: float | None, members: Collection[str]
) -> bool:
    """Return whether a step has found nothing to impair, its nodes or an end of each of its links
    were down or paused throughout, or all of its faults count their hits and none had any."""
    own = [event for event in events if event.get("fault") in done.faults]
    until_ms = (ended_ms or inf) - CLEAN_UP_MS
    inactive = done.inactive - {
        event.get("node")
        for event in events
        if event["type"] in RETURNS and done.at_ms < event["at_ms"] < until_ms
    }
    # Members keep sending to a peer that is down, so these links have hits.
    if _is_between_members(done, own, members) and not any(
        map(inactive.isdisjoint, _ends(done, own))
    ):
        return True
    if not own or any(event["type"] == "fault.hit" for event in own):
        return not done.faults
    were_inactive = bool(done.nodes) and {*done.nodes} <= inactive
    return were_inactive or all(each.get("kind") in COUNTED_FAULTS for each in own)


def _ends(done: DoneStep, events: Sequence[Event]) -> list[list[str]]:
    """Return the node, or both ends of the link, of each fault of a step."""
    return [
        event.get("target", "").split(":")
        for event in events
        if event["type"] == "fault.set" and event.get("fault") in done.faults
    ]


def _is_between_members(done: DoneStep, events: Sequence[Event], members: Collection[str]) -> bool:
    """Return whether a step has injected faults, and all of them on links such as `n1:n2`."""
    links = _ends(done, events)
    return bool(links) and all(len(ends) > 1 and {*ends} <= {*members} for ends in links)


def _began_ms(done: DoneStep, events: Sequence[Event]) -> float:
    """Return when the fault began. The commands that break a process which others run take time.
    For these, use the moment since which the supervisor found the process silent."""
    for event in events:
        if event["type"] == "node.silent" and event.get("node") in done.nodes:
            began_ms = event["at_ms"] - event["t_ms"] + event["since_ms"]
            if done.at_ms <= began_ms <= done.returned_ms:
                return float(began_ms)
    return done.at_ms


def _ended_ms(done: DoneStep, events: Sequence[Event]) -> float | None:
    """Return when the fault had ended on all nodes; None = it lasted until the end of the run."""
    kinds = done.step.end_events if isinstance(done.step, Command) else frozenset()
    if not kinds:
        return done.returned_ms
    key, parts = ("fault", done.faults) if done.faults else ("node", done.nodes)
    ended: dict[object, float] = {}
    starting: dict[object, float] = {}
    """A start ends the fault only if the node then serves."""
    for event in events:
        kind, part = event["type"], event.get(key)
        if event["at_ms"] <= done.at_ms or part not in parts:
            continue
        if kind == "node.starting" and kind in kinds:
            starting[part] = event["at_ms"]
        elif kind == "node.serving" and part in starting:
            ended.setdefault(part, starting[part])
        elif kind in kinds:
            ended.setdefault(part, event["at_ms"])
    return max(ended.values()) if parts and len(ended) == len(parts) else None


def clock_rates(events: Iterable[Event], began_ns: int) -> tuple[ClockRate, ...]:
    """Return the clock rates that were injected, by this drill or by others.

    Args:
        events: with `at_ms`, from before the first clock fault.
        began_ns: when the load began.
    """
    rates: dict[object, ClockRate] = {}
    paused: set[object] = set()
    waiting: dict[object, set[object]] = defaultdict(set)
    """Clock faults that ended while their node was paused. The node corrects its clock when it
    resumes."""

    def end(fault: object, at_ms: float) -> None:
        until_ns = began_ns + round((at_ms + CLOCK_SET_MS) * 1e6)
        rates[fault] = msgspec.structs.replace(rates[fault], until_ns=until_ns)

    for event in events:
        kind, node, fault, at_ms = (
            event["type"],
            event.get("node"),
            event.get("fault"),
            event["at_ms"],
        )
        if kind == "fault.set" and event.get("rate", 1) != 1:
            since_ns = began_ns + round(at_ms * 1e6)
            rates[fault] = ClockRate(str(node), since_ns, FOR_EVER_NS, event["rate"])
        elif kind in Slow.end_events and fault in rates:
            if node in paused:
                waiting[node].add(fault)
            else:
                end(fault, at_ms)
        elif kind == "node.paused":
            paused.add(node)
        elif kind in Pause.end_events:
            paused.discard(node)
            for each in waiting.pop(node, ()):
                end(each, at_ms)
    return tuple(rates.values())
