"""Lists the executed steps for the report, with the time at which each fault ended. Pure.

The end of a fault is taken from the supervisor's events, because there are many ways to end one: a
later step, its own duration, or another user who starts the node.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from math import inf
from typing import Final

import msgspec

from conclave.cluster.model.document import Event
from conclave.tools.check.history import ClockRate
from conclave.tools.drill.report.document import Injection
from conclave.tools.scenario.plan.step import (
    NODE_STARTS,
    Command,
    InjectFault,
    Pause,
    Slow,
    step_name,
)
from conclave.tools.scenario.run.done_step import DoneStep, text_of

CLOCK_SET_MS: Final = 100.0
"""A running member corrects its clock within this time after the fault."""
COUNTED: Final = frozenset({"link", "disk", "point"})
"""Kinds of faults that have an effect only if a message, a write or a failpoint is reached. The
events `fault.hit` show that."""
FOR_EVER_NS: Final = 1 << 62


def injections(
    done_steps: Iterable[DoneStep], events: Sequence[Event], members: Collection[str] = ()
) -> tuple[Injection, ...]:
    """Return the rows of the report, ordered by time.

    Args:
        events: with `at_ms`.
        members: the names of the nodes.
    """
    ordered = sorted(done_steps, key=lambda done: done.at_ms)
    return tuple(
        _injection(number, done, events, members) for number, done in enumerate(ordered, 1)
    )


def _injection(
    number: int, done: DoneStep, events: Sequence[Event], members: Collection[str]
) -> Injection:
    ended_ms = _ended_ms(done, events)
    return Injection(
        number=number,
        verb=step_name(done.step),
        text=text_of(done),
        nodes=done.nodes,
        harmful=done.is_fault,
        at_ms=_began_ms(done, events),
        ended_ms=ended_ms,
        idle=isinstance(done.step, InjectFault) and _is_idle(done, events, ended_ms),
        between_members=_is_between_members(done, events, members),
        warning=done.warning,
        request=done.request,
    )


def _is_idle(done: DoneStep, events: Sequence[Event], ended_ms: float | None) -> bool:
    """Return whether a step has found nothing to impair, its nodes were down throughout, or all of
    its faults count their hits and none had any."""
    own = [event for event in events if event.get("fault") in done.faults]
    if not own or any(event["type"] == "fault.hit" for event in own):
        return not done.faults
    has_started = any(
        event["type"] in NODE_STARTS and done.at_ms < event["at_ms"] < (ended_ms or inf)
        for event in events
        if event.get("node") in done.nodes
    )
    return (done.were_down and not has_started) or all(each.get("kind") in COUNTED for each in own)


def _is_between_members(done: DoneStep, events: Sequence[Event], members: Collection[str]) -> bool:
    """Return whether a step has injected faults, and all of them on links such as `n1:n2`."""
    links = [
        event.get("target", "").split(":")
        for event in events
        if event["type"] == "fault.set" and event.get("fault") in done.faults
    ]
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
