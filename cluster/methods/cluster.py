"""The methods for the whole cluster: its state, its diagnosis and repair, and its end."""

from __future__ import annotations

from typing import Annotated, Any, NotRequired, TypedDict

import msgspec

from conclave.cluster.methods.method import (
    LONG_MS,
    Group,
    Method,
    Milliseconds,
    Period,
    declare,
)
from conclave.cluster.model.capabilities import (
    always,
    needs_no_consent,
    repairs,
    runs_members,
)
from conclave.cluster.model.diagnosis import DiagnosisDocument
from conclave.cluster.model.document import (
    ConditionMet,
    HealthDocument,
    HistoryDocument,
    LeaderDocument,
    StatusDocument,
)
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.model.repair import AutoRepairDocument, RepairDocument

SINCE_MS_MAX = 3_650 * 86_400_000
DIAGNOSIS_MS = 330_000
"""The longest time for which a diagnosis probes, and 30 s for its result."""


@declare("status", needs=always)
class Status(Method[StatusDocument], frozen=True):
    """Same as `GET /v1/status`."""


@declare("health", needs=always)
class Health(Method[HealthDocument], frozen=True):
    """Same as `GET /health`."""

    heartbeat_max_ms: Period | None = None
    """The cluster is degraded if heartbeats on a link take longer than this, or go unanswered.
    The response waits for the next heartbeats, at most 2 s."""
    strict: bool = False
    """The cluster is degraded if it has `warnings`."""


@declare("leader", needs=always)
class Leader(Method[LeaderDocument], frozen=True):
    """Same as `GET /v1/leader`."""


@declare("history", needs=always)
class History(Method[HistoryDocument], frozen=True):
    """Same as `GET /v1/history`."""


@declare("diagnose", needs=always, limit_ms=DIAGNOSIS_MS)
class Diagnose(Method[DiagnosisDocument], frozen=True):
    """Say why the cluster is slow or unwell, or why it was."""

    for_ms: Annotated[int, msgspec.Meta(ge=1_000, le=300_000)] | None = None
    """Probe the members for this long. The default is 10 s."""
    since_ms: Annotated[int, msgspec.Meta(ge=1, le=SINCE_MS_MAX)] | None = None
    """Instead, explain the incidents of this past period from the supervisor's records."""


@declare("repair", needs=needs_no_consent, limit_ms=LONG_MS)
class Repair(Method[RepairDocument], frozen=True):
    """Perform the steps that the hints name, one at a time, as `conclave repair --yes` does. If the
    client disconnects, the present step goes on, and no further one begins. The result's `health`
    shows whether the cluster is repaired."""

    dry_run: bool = False
    """Only return the steps."""
    steps: Group | None = None
    """Perform only the steps with these IDs, such as those of a dry run."""


@declare("repair.pause", needs=repairs, limit_ms=LONG_MS)
class PauseRepairs(Method[AutoRepairDocument], frozen=True):
    """Pause `--auto-repair`, also across restarts. It responds when no automatic step runs."""

    for_ms: Milliseconds | None = None
    """Resume after this time."""


@declare("repair.resume", needs=repairs)
class ResumeRepairs(Method[AutoRepairDocument], frozen=True):
    """End the pause of `--auto-repair`, and retry the steps that it has given up."""


class Pong(TypedDict):
    """The process of the supervisor."""

    pid: int
    uptime_ms: float
    started_monotonic_ms: float
    """This plus an event's `t_ms` is a time of CLOCK_MONOTONIC."""


@declare("ping", needs=always)
class Ping(Method[Pong], frozen=True):
    """Check that the supervisor responds."""


@declare("wait", needs=always)
class Wait(Method[ConditionMet], frozen=True):
    """Wait until a condition holds."""

    condition: str
    """`healthy`, `ready`, `leader`, `no-leader`, `converged`, `down`, `node n2=paused`, `node
    n2=no-leader`, `service lockd=running`, `term>7` or `event TYPE`, a future event."""
    timeout_ms: Milliseconds = 30_000
    """Time out after this duration."""
    for_ms: Milliseconds = 0
    """The condition must hold for this long."""
    heartbeat_max_ms: Period | None = None
    """With `healthy`: the limit on heartbeat latency, as for `health`."""


class DashboardAddress(TypedDict):
    """The address of the dashboard. It is null after `close`."""

    url: str | None
    port: int | None
    closed: bool
    """This call has closed an open dashboard."""


@declare("dashboard", needs=always)
class OpenDashboard(Method[DashboardAddress], frozen=True):
    """Open or close the dashboard."""

    port: Annotated[int, msgspec.Meta(ge=0, le=65_535)] | None = None
    """`null` = the previous port, or any free one."""
    close: bool = False
    """Close the dashboard instead."""
    directory: str = ""
    """Working directory for the user's drills. The web page can set neither this nor `drills`."""
    drills: str = ""
    """Directory of the user's drill files, relative to `directory`; "" = the previous one."""


class Token(TypedDict):
    """The rights with which the supervisor sends requests to the members."""

    token: str
    """Authorizes every etcd request. Each `up` generates a new one. "" = the nodes use none."""
    login: tuple[str, str] | None
    """A target's user and password."""


@declare("token", needs=always)
class GetToken(Method[Token], frozen=True):
    """Return the token that authenticates the supervisor to the nodes."""


@declare("reconfigure", needs=runs_members, limit_ms=LONG_MS)
class Reconfigure(Method[Reconfigured], frozen=True):
    """Restart the nodes one at a time with other settings, as `conclave up --rolling` does. The
    change goes on if the client disconnects."""

    settings: dict[str, Any]
    """The fields of `cluster.json` to change, such as `quota_backend_bytes`."""


class StoppedCluster(TypedDict):
    """The result of `down`."""

    stopped: list[str]
    """The nodes that were running."""
    wiped: bool
    relaunches: NotRequired[bool]
    """`up --attach` starts the next supervisor."""
    variables: NotRequired[dict[str, str]]
    """With `reconnect`: those that the next supervisor needs for backups in an object store."""


@declare("down", needs=always)
class Down(Method[StoppedCluster], frozen=True):
    """Stop all nodes and the supervisor."""

    wipe: bool = False
    """Delete the data. That is refused while scheduled backups lack writes."""
    allow_data_loss: bool = False
    """Delete it even then."""
    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""
    reconnect: dict[str, Any] | None = None
    """For `conclave connect`: the `settings` and `secrets` of the next supervisor. If `up --attach`
    owns this one, it starts the next, and the result has `relaunches`."""
