"""The methods for services, which are programs of the user, and for their traces."""

from __future__ import annotations

from typing import Annotated, NotRequired, TypedDict

import msgspec

from conclave.cluster.methods.method import (
    Count,
    Method,
    Milliseconds,
    Params,
    Period,
    declare,
)
from conclave.cluster.model.capabilities import (
    injects_faults,
)
from conclave.cluster.model.digest import DIGEST_LENGTH_MAX
from conclave.cluster.model.document import (
    AnswersDocument,
    PromisesDocument,
)
from conclave.cluster.model.point import TrapFault
from conclave.cluster.model.service_settings.settings import ServiceSettings

Digest = Annotated[str, msgspec.Meta(max_length=DIGEST_LENGTH_MAX, pattern="^[0-9a-f*-]*$")]
PROXY_MS = 35_000
"""Time limit of a method that may have to wait for the start of the proxy."""
PROMISES_MS = 120_000
"""Time limit of the last test writes to a service, and of several attempts to list them."""


class OnProbes(Params, frozen=True):
    """Base class of the methods that read the checks of a service."""

    name: str
    """The service."""
    since_ms: float = 0.0
    """Only probes that were sent since this time, which is measured like an event's `t_ms`."""


class Replica(TypedDict):
    """One process of a service."""

    name: str
    port: int
    pid: int | None


class AddedService(Replica):
    """A new service. One with several replicas has the port 0 and no pid."""

    replicas: NotRequired[list[Replica]]


@declare("service.add", needs=injects_faults)
class AddService(Method[AddedService], frozen=True):
    """Start a service. Responds when it is ready."""

    settings: ServiceSettings
    """The program and its checks."""
    environment: dict[str, str] = msgspec.field(default_factory=dict)
    """The caller's environment variables. They are not stored."""
    start: bool = True
    """`false` = only declare it, and start its replicas later with `start`."""


class Named(TypedDict):
    """The service or the trace on which a method has acted."""

    name: str


@declare("service.rm", needs=injects_faults)
class RemoveService(Method[Named], frozen=True):
    """Stop a service and remove it from the cluster."""

    name: str
    """The service."""


@declare("service.answers", needs=injects_faults)
class ServiceAnswers(OnProbes, Method[AnswersDocument], frozen=True):
    """Return the results of a service's probes."""


@declare("service.record", needs=injects_faults, limit_ms=PROMISES_MS)
class RecordService(Method[Named], frozen=True):
    """Run and record a service's `writes` and `fresh` checks for a given time. Discards the
    previous recording."""

    name: str
    """The service."""
    for_ms: Milliseconds
    """Duration, after which the `fresh` key is restored; 0 = stop recording now."""
    hold_fresh_ms: Milliseconds = 0
    """Maximum time that `fresh` waits for all replicas to return the last value before it writes
    the next."""


@declare("service.promises", needs=injects_faults, limit_ms=PROMISES_MS)
class ServicePromises(OnProbes, Method[PromisesDocument], frozen=True):
    """Return the results of a service's `leads`, `writes` and `fresh` checks."""

    final: bool = False
    """Stop recording, and check which of its writes the service still has."""


class TracedReplicas(TypedDict):
    """The result of `service.trace`."""

    changed: list[str]
    """The replicas that need a restart for the change."""


@declare("service.trace", needs=injects_faults, limit_ms=PROXY_MS)
class TraceService(Method[TracedReplicas], frozen=True):
    """Trace a service's programs from their next start on, or stop that. The change is not stored.
    `changed` lists the replicas that need a restart for it. Containers are left out."""

    name: str
    """A selector of services."""
    trace: bool = True
    """`false` = stop tracing."""


class TracePaths(TypedDict):
    """The files of traces."""

    paths: dict[str, str]
    """Name → path."""
    untraced: list[str]
    """The names that are not traced now."""


@declare("traces", needs=injects_faults, limit_ms=PROXY_MS)
class Traces(Method[TracePaths], frozen=True):
    """Flush the services' traces and return their paths. `untraced` lists the names that are not
    traced now."""

    services: tuple[str, ...] = ()
    """Selectors of services, or names from `trace.open`. Default: all."""


class OpenedTrace(TypedDict):
    """The trace of a program that conclave does not start."""

    name: str
    variables: dict[str, str]
    """The environment variables that point the program at the proxy."""
    path: str


@declare("trace.open", needs=injects_faults, limit_ms=PROXY_MS)
class OpenTrace(Method[OpenedTrace], frozen=True):
    """Trace a program that conclave does not start. Returns the environment variables that point it
    at the proxy."""

    name: str
    """The program's name in the trace."""
    containers: bool = False
    """The program runs in a container. Its endpoints then survive a restart of the cluster."""


@declare("trace.close", needs=injects_faults, limit_ms=PROXY_MS)
class CloseTrace(Method[Named], frozen=True):
    """Close the ports of `trace.open`. The trace is kept."""

    name: str
    """As in `trace.open`."""


class TrappedReplicas(TypedDict):
    """The result of `trap.set`."""

    replicas: list[str]
    """The replicas whose calls the trap counts."""


@declare("trap.set", needs=injects_faults, limit_ms=PROXY_MS)
class SetTrap(Method[TrappedReplicas], frozen=True):
    """Hold one request or watch event of a traced service until `trap.release`, for a minute at
    most. The `trap.held` event reports when it is held. A trap replaces the previous one, and does
    not apply to streams opened before the first trap. `conclave explore` injects its faults with
    it."""

    service: str
    """The service. The requests of its replicas count together."""
    verb: str
    """As in a trace."""
    fault: TrapFault
    """`crash`, `pause` and `lost` hold the response, and the others the request. The release turns
    `lost` into a timeout and `reject` into an error. `gap` at an event closes its stream.
    `late` becomes a timeout, and keeps the request for `trap.deliver`, or until the service deletes
    its Kubernetes object. `cut` ends a stream before the held event, or when the held watch is
    created, and loses no history. On etcd, it also ends the first new stream that repeats this
    event. `break` is a `cut` that also breaks the connection to Kubernetes. `stale` gives an old
    `version` to a Kubernetes list with `resourceVersion=0`, and holds the events of the watches
    from that version."""
    key: str = ""
    """As in `conclave explore --list`. `*` matches any text without a slash."""
    occurrence: Annotated[int, msgspec.Meta(ge=1, le=2**53)] = 1
    """Hold the Nth request with this verb and key, counted from now."""
    reject_ms: Period = 0.0
    """With `reject`: identical requests from that replica fail for this long after the release."""
    content: Digest = ""
    """Count only writes with this digest, which is the `content` of their records in a trace.
    `*` matches any part between dashes."""
    unlike: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=1_000)] | None = None
    """Count only writes whose digest is not in this list, and was not counted before."""
    changes: bool = False
    """Do not count requests that fail, are cancelled or change nothing. Their responses are not
    held. A request is held before its outcome is known."""
    version: Count = 0
    """With `stale`: the resourceVersion that the list shows."""
    writes: Annotated[tuple[tuple[str, str, Digest], ...], msgspec.Meta(max_length=100)] = ()
    """Count the writes that fit any of these triples of verb, key and content, instead of those
    with `verb` and `key`. The event `trap.held` has all three of the held write."""


class Released(TypedDict):
    """The result of `trap.release`."""

    released: bool
    """A trap was set."""


@declare("trap.release", needs=injects_faults, limit_ms=PROXY_MS)
class ReleaseTrap(Method[Released], frozen=True):
    """Release the call that the trap is holding."""


class Delivered(TypedDict):
    """The result of `trap.deliver`."""

    delivered: bool
    """The server has responded within 10 s, even with an error."""


@declare("trap.deliver", needs=injects_faults, limit_ms=PROXY_MS)
class DeliverTrap(Method[Delivered], frozen=True):
    """Send the request that a released `late` trap has kept."""
