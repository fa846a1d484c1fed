"""The parameters of the management commands: types, defaults, limits and descriptions.

    {"method": "kill", "params": {"nodes": ["n2"], "power_loss": true}}  ──►  Kill

Unknown parameters are refused. The steps of drills (`tools.drill.plan.step`) derive from these
classes, and the pages of `docs/reference` show their docstrings. Tests compare the methods of
`Cluster` and the options of the command line with them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, TypeVar

import msgspec

from conclave.cluster.model.document import (
    DiskFailure,
    FailpointAction,
    PartitionShape,
    ProfileName,
    WrongAnswer,
)
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import TrapFault
from conclave.cluster.model.selector import SELECTORS_MAX
from conclave.cluster.model.service_settings import ServiceSettings
from conclave.cluster.settings.config import NODES_MAX

MILLISECONDS_MAX = 2**31 - 1
"""24 days: the longest timeout of poll(2), and so of every socket."""
Milliseconds = Annotated[int, msgspec.Meta(ge=0, le=MILLISECONDS_MAX)]
Period = Annotated[float, msgspec.Meta(ge=0, le=MILLISECONDS_MAX)]
"""Milliseconds, possibly fractional."""
Share = Annotated[float, msgspec.Meta(ge=0, le=1)]
Count = Annotated[int, msgspec.Meta(ge=0, le=2**53)]
Group = Annotated[tuple[str, ...], msgspec.Meta(max_length=SELECTORS_MAX)]


SELECTORS = ("nodes", "ways", "groups", "to", "selector")
"""Parameters with selectors, or lists of them."""


def ignore_case(command: msgspec.Struct) -> None:
    """Lowercase the selectors of a command. All names of nodes and services are lowercase."""
    for name in SELECTORS:
        if given := getattr(command, name, None):
            msgspec.structs.force_setattr(command, name, _lowercase(given))


def _lowercase(given: Any) -> Any:
    return given.lower() if isinstance(given, str) else tuple(map(_lowercase, given))


class Params(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Base class. On its own: no parameters."""

    def __post_init__(self) -> None:
        ignore_case(self)


Parsed = TypeVar("Parsed", bound=msgspec.Struct)


def parse_params(method: str, params: Mapping[str, Any], kind: type[Parsed]) -> Parsed:
    """Check the parameters of a command.

    Raises:
        BadRequest: one is missing, unknown or of the wrong type; data: the known `parameters`.
    """
    try:
        return msgspec.convert(params, kind)
    except msgspec.ValidationError as error:
        known = list(kind.__struct_fields__)
        raise BadRequest(f"{method}: {error}", data={"parameters": known}) from error


class OnNodes(Params, frozen=True):
    """Base class of commands for nodes."""

    nodes: tuple[str, ...]
    """Names or selectors."""


class Start(OnNodes, frozen=True):
    """Start nodes."""

    wait: bool = True
    """Wait until the nodes serve clients."""


class Stop(OnNodes, frozen=True):
    """Stop nodes. A leader hands over first."""

    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""


class RestartNodes(OnNodes, frozen=True):
    """Stop nodes and start them again."""

    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""
    rolling: bool = False
    """One node at a time, each after the previous has caught up. Refused if the others are not a
    healthy quorum. Selectors are taken in their order, and within one of them the leader is last.
    The command stops when its client disconnects."""
    force: bool = False
    """Go on with a rolling restart that loses the quorum."""


class Kill(OnNodes, frozen=True):
    """Kill nodes without warning, or send them another signal."""

    signal: str = "SIGKILL"
    """With or without `SIG`."""
    power_loss: bool = False
    """Also discard everything that the nodes had not synced to disk."""
    restart_after_ms: Milliseconds | None = None
    """Start the nodes again after this time."""
    rolling: bool = False
    """One node at a time. Each is started again and has caught up before the next. The order
    and the refusal are those of a rolling restart."""
    gap_ms: Milliseconds = 0
    """Kill one node at a time, with this pause between two nodes."""
    force: bool = False
    """Go on with a rolling kill that loses the quorum."""


class Pause(OnNodes, frozen=True):
    """Freeze the processes of nodes (SIGSTOP)."""

    for_ms: Milliseconds | None = None
    """Resume the nodes after this time."""


class Resume(OnNodes, frozen=True):
    """Resume paused nodes (SIGCONT)."""


class Transfer(Params, frozen=True):
    """Transfer leadership to another node."""

    to: str | None = None
    """The new leader. Default: the follower that has caught up most."""
    timeout_ms: Milliseconds = 5_000
    """Give up after this time."""


class Defrag(OnNodes, frozen=True):
    """Rewrite the databases of nodes without their unused space, one node after the other. A real
    etcd answers no request meanwhile."""

    timeout_ms: Milliseconds = 120_000
    """Give up after this time."""


class Add(Params, frozen=True):
    """Add a node to the cluster."""

    learner: bool = False
    """Keep it a learner, without a vote."""
    timeout_ms: Milliseconds = 30_000
    """Give up after this time."""


class Change(OnNodes, frozen=True):
    """Base class of commands that change members."""

    timeout_ms: Milliseconds = 30_000
    """Give up after this time."""


class Promote(Change, frozen=True):
    """Give learners a vote, once they have caught up."""


class Remove(Change, frozen=True):
    """Remove nodes from the cluster for good."""


class Replace(Change, frozen=True):
    """Replace each node by an empty one with a new member ID."""


class Wait(Params, frozen=True):
    """Wait until a condition holds."""

    condition: str
    """`healthy`, `ready`, `leader`, `no-leader`, `converged`, `down`, `node n2=paused`, `node
    n2=no-leader`, `service lockd=running`, `term>7` or `event TYPE`, a future event."""
    timeout_ms: Milliseconds = 30_000
    """Give up after this time."""
    for_ms: Milliseconds = 0
    """The condition has to hold for this long."""


class Resolve(Params, frozen=True):
    """Return the nodes that match a selector now."""

    selector: str
    """Such as `followers`."""


class SavedState(Params, frozen=True):
    """Base class of commands for a saved state."""

    name: str
    """Up to 32 characters of a-z 0-9 - _."""


class Save(SavedState, frozen=True):
    """Save the state of all members. An earlier state of this name is replaced."""


class Restore(SavedState, frozen=True):
    """Restart all members with a saved state; answers when the cluster is ready."""


class Down(Params, frozen=True):
    """Stop all nodes and the supervisor."""

    wipe: bool = False
    """Delete the data."""
    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""


class OpenDashboard(Params, frozen=True):
    """Open or close the dashboard."""

    port: Annotated[int, msgspec.Meta(ge=0, le=65_535)] | None = None
    """`null` = the previous port, or any free one."""
    close: bool = False
    """Close the dashboard instead."""
    directory: str = ""
    """Working directory for the user's drills. The web page can set neither this nor `drills`."""
    drills: str = ""
    """Folder of the user's drill files, relative to `directory`; "" = the previous one."""


class Partition(Params, frozen=True):
    """Cut the links between groups of nodes. Takes either `groups` or `shape`."""

    groups: Annotated[tuple[Group, ...], msgspec.Meta(max_length=NODES_MAX)] = ()
    """Each group is a list of selectors such as `minority`, services, and `client`. Nodes in no
    group form another group."""
    shape: PartitionShape | None = None
    """`ring`: each node reaches its neighbours only. `bridge`: one node reaches both halves."""
    one_way: bool = False
    """Cut only the messages that the first group sends."""
    for_ms: Milliseconds | None = None
    """End the fault after this time."""


class Link(Params, frozen=True):
    """Make links slow, lossy or blocked."""

    ways: tuple[str, ...]
    """Which links: `n1:n2` (one direction), `n1-n2` (both), `leader-followers`, `all`. One end may
    be a service or `client`, for all clients: `lockd-n2`."""
    profile: ProfileName | None = None
    """A typical network. Other parameters replace single values of it."""
    delay_ms: Period = 0.0
    """Delay of each message."""
    jitter_ms: Period = 0.0
    """Random extra delay, up to this time."""
    loss: Share = 0.0
    """Share of messages that are lost."""
    duplicate: Share = 0.0
    """Share of messages that arrive twice."""
    reorder: Share = 0.0
    """Share of messages that later ones overtake."""
    corrupt: Share = 0.0
    """Share of messages in which one bit is flipped."""
    rate_bytes: Count = 0
    """Bandwidth in bytes per second; 0 = no limit."""
    count: Count = 0
    """Affect only this many messages, or with `answer` writes; 0 = all."""
    blocked: bool = False
    """Lose all messages."""
    answer: WrongAnswer | None = None
    """The wrong answer that a client gets when it writes. `lost`: "request timed out", although the
    write is applied. The others apply nothing."""
    for_ms: Milliseconds | None = None
    """End the fault after this time."""


class AddService(Params, frozen=True):
    """Start a service; answers when it is ready."""

    settings: ServiceSettings
    """The program and its checks."""
    environment: dict[str, str] = {}
    """Variables of the caller. They are not stored."""
    start: bool = True
    """`false` = only declare it, and leave its replicas to the command `start`."""


class RemoveService(Params, frozen=True):
    """End a service, and remove it from the cluster."""

    name: str
    """The service."""


class Traces(Params, frozen=True):
    """Write the traces of services, and return their paths. `untraced` has the names that are not
    traced now."""

    services: tuple[str, ...] = ()
    """Selectors of services, or names from `trace.open`. Default: all."""


class OpenTrace(Params, frozen=True):
    """Trace a program that conclave does not start. Returns the environment variables that give it
    the endpoints of the proxy."""

    name: str
    """The program's name in the trace."""
    containers: bool = False
    """The program runs in a container. Its endpoints then survive a restart of the cluster."""


class CloseTrace(Params, frozen=True):
    """Close the ports of `trace.open`. The trace is kept."""

    name: str
    """As in `trace.open`."""


class SetTrap(Params, frozen=True):
    """Hold one request or watch event of a traced service until `trap.release`, for a minute at
    most. The event `trap.held` tells when. It replaces an earlier trap, and does not see streams
    that were open before the first one. `conclave explore` injects its faults with it."""

    service: str
    """The service. The requests of its replicas count together."""
    verb: str
    """As in a trace."""
    fault: TrapFault
    """`crash`, `pause` and `lost` hold the response, and the others the request. The release turns
    `lost` into a timeout and `reject` into an error. `gap` at an event ends its stream."""
    key: str = ""
    """As in `conclave explore --list`. `*` stands for any text without a slash."""
    occurrence: Annotated[int, msgspec.Meta(ge=1, le=2**53)] = 1
    """Which of the requests with this verb and key, counted from now."""
    reject_ms: Period = 0.0
    """With `reject`: equal requests of that replica fail for this long after the release."""


class ServiceAnswers(Params, frozen=True):
    """Return the results of a service's probes."""

    name: str
    """The service."""
    since_ms: float = 0.0
    """Only probes that were sent since this time, which is measured like an event's `t_ms`."""


class RecordService(Params, frozen=True):
    """Run and record the checks `writes` and `fresh` of a service for a time. The earlier recording
    is forgotten."""

    name: str
    """The service."""
    for_ms: Milliseconds
    """Then the key of `fresh` is put back; 0 = end the recording now."""
    hold_fresh_ms: Milliseconds = 0
    """`fresh` waits with its next value until all replicas have shown the last one, for this long
    at most."""


class ServicePromises(ServiceAnswers, frozen=True):
    """Return the results of a service's checks `leads`, `writes` and `fresh`."""

    final: bool = False
    """End the recording, and check which of its writes the service still has."""


class Slow(OnNodes, frozen=True):
    """Give nodes less processor time, a slow or broken disk, or a wrong clock.

    Services can only have less processor time.
    """

    cpu: Annotated[float, msgspec.Meta(gt=0, lt=1)] | None = None
    """Share of one core that each node gets."""
    fsync_ms: Period = 0.0
    """Extra time of each sync to disk."""
    disk: DiskFailure | None = None
    """Let writes fail, because the disk is full or broken."""
    clock_ms: Annotated[float, msgspec.Meta(ge=-MILLISECONDS_MAX, le=MILLISECONDS_MAX)] = 0.0
    """Offset of the wall clock."""
    clock_rate: Annotated[float, msgspec.Meta(ge=0.1, le=10)] = 1.0
    """Speed of the clock. 1.1 is 10 % too fast."""
    for_ms: Milliseconds | None = None
    """End the fault after this time."""


class Failpoint(Params, frozen=True):
    """Trigger a failure at a named place in the code. `conclave failpoint ls` lists them."""

    point: str
    """The name of the failpoint."""
    nodes: tuple[str, ...]
    """Names or selectors."""
    action: FailpointAction
    """End the process, let it wait, or let the disk operation fail."""
    sleep_ms: Period = 0.0
    """Duration of the action `sleep`."""
    count: Count = 0
    """Trigger it only this many times; 0 = no limit."""
    for_ms: Milliseconds | None = None
    """End the fault after this time."""


class Heal(Params, frozen=True):
    """End faults. Without parameters, end all and resume paused nodes."""

    faults: tuple[int, ...] = ()
    """IDs of faults."""
    ways: tuple[str, ...] = ()
    """Links whose faults end."""
    nodes: tuple[str, ...] = ()
    """Nodes and services whose faults end."""
