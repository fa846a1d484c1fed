"""The kinds of faults, and their description. Pure.

Nodes apply most faults themselves (`node.faults.schema`). The supervisor applies `CpuFault` and
`PauseFault` from outside, with signals, so nodes do not know them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

from conclave.cluster.model.document import FaultKind
from conclave.node.faults.schema import (
    CLIENTS,
    AnyFault,
    ClockFault,
    DiskFault,
    Fault,
    LinkFault,
    PointFault,
)
from conclave.transport.mesh.fault import Impairment

BLOCKED: Final = Impairment(blocked=True)
UNNUMBERED: Final = 0
"""ID of a fault that is not active yet."""


class CpuFault(Fault, frozen=True, tag="cpu"):
    """A member or a service gets only a share of the processor."""

    member: int
    """The member's ID. A service has none, and gets `CLIENTS` (0). Its name is in `NewFault`."""
    share: float
    """Share of a core that is left, between 0 and 1."""


class PauseFault(Fault, frozen=True, tag="pause"):
    """The processes of a node or a service are suspended."""

    member: int
    """As `CpuFault.member`."""


class PartFault(Fault, frozen=True, tag="link"):
    """A part of a service, such as a fake Kubernetes node, is cut off. Its service applies this."""

    member: int = CLIENTS


InjectedFault: TypeAlias = AnyFault | CpuFault | PauseFault | PartFault
NewFault: TypeAlias = tuple[str, InjectedFault]
"""A fault to inject, after the name of its target: a node, a service, or a link such as n1:n2."""


def kind_of(fault: InjectedFault) -> FaultKind:
    """The kind of a fault, as JSON output names it."""
    kind: FaultKind = fault.__struct_config__.tag  # type: ignore[assignment]
    return kind


def members_of(fault: InjectedFault) -> set[int]:
    """IDs of the members that a fault affects."""
    if isinstance(fault, LinkFault):
        return {fault.sender, fault.to} - {CLIENTS}
    return {fault.member} - {CLIENTS}


def cuts_link(fault: InjectedFault) -> bool:
    """Whether no message passes the link of a fault."""
    if isinstance(fault, LinkFault) and fault.answer is None:
        return fault.impairment.blocked or fault.impairment.loss == 1
    return isinstance(fault, PartFault)


def ends_process(fault: InjectedFault) -> bool:
    """Whether a node exits when a fault takes effect."""
    if isinstance(fault, DiskFault):
        return bool(fault.trouble)
    return isinstance(fault, PointFault) and fault.action != "sleep"


def describe(fault: InjectedFault) -> str:
    """A fault in the words of the command that injects it."""
    match fault:
        case LinkFault(answer=str(answer)):
            return f"answer {answer}{_first(fault.impairment.count)}"
        case LinkFault():
            return " ".join(_impairment(fault.impairment))
        case DiskFault():
            slow = [f"fsync {_ms(fault.delay_ms)}"] if fault.delay_ms else []
            return " ".join(slow + ([f"disk {fault.trouble}"] if fault.trouble else []))
        case ClockFault():
            off = [f"clock {fault.offset_ms / 1e3:+g}s"] if fault.offset_ms else []
            return " ".join(off + ([f"clock rate {fault.rate:g}"] if fault.rate != 1 else []))
        case PointFault():
            period = f"({_ms(fault.sleep_ms)})" if fault.action == "sleep" else ""
            return f"{fault.point}={fault.action}{period}{_first(fault.count)}"
        case CpuFault():
            return f"cpu {_percent(fault.share)}"
        case PauseFault():
            return "pause"
        case PartFault():
            return "blocked"


def _impairment(given: Impairment) -> Iterator[str]:
    if given.blocked:
        yield "blocked"
    for word, milliseconds in (("delay", given.delay_ms), ("jitter", given.jitter_ms)):
        if milliseconds:
            yield f"{word} {_ms(milliseconds)}"
    for word, share in (
        ("loss", given.loss),
        ("dup", given.duplicate),
        ("reorder", given.reorder),
        ("corrupt", given.corrupt),
    ):
        if share:
            yield f"{word} {_percent(share)}"
    if given.rate_bytes:
        yield f"rate {given.rate_bytes / 1e3:g}kB/s"
    if given.count:
        yield _first(given.count).strip()


def _first(count: int) -> str:
    return f" first {count}" if count else ""


def _ms(milliseconds: float) -> str:
    return f"{milliseconds:g}ms"


def _percent(share: float) -> str:
    return f"{share * 100:g}%"
