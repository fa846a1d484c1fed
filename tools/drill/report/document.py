"""The report of a drill. All views, comparisons and exit codes are made from this value.

`at_ms`, `began_ms` and `ended_ms` are times since the load began. All other `…_ms` are durations.
None = not known. Within a schema version, fields are only added.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Any, Final, Literal, TypeAlias

import msgspec

REPORT_SCHEMA: Final = "conclave/drill-report.v1"
UNKNOWN: Final = "unknown"
"""Stands for a figure of the budget that could not be measured. Such a line is neither kept nor
exceeded."""
FAILOVER: Final = "failover"
"""The client that turns to the next endpoint after an error."""

Phase: TypeAlias = Literal["before", "during", "after"]
"""Before the first fault, until the end of the last fault, or after it."""
SpanKind: TypeAlias = Literal["leader", "two-leaders", "no-leader", "stale"]
FindingKind: TypeAlias = Literal[
    "two-leaders",
    "lost",
    "duplicated",
    "exit",
    "no-leader",
    "stale",
    "outage",
    "degraded",
    "deposed",
]
"""The most important kind first."""
RowKind: TypeAlias = Literal["request", "fault", "finding", "state", "log"]


class Outcome(IntEnum):
    """The result of a drill. The value is the exit code."""

    PASSED = 0
    BUDGET = 10
    """The drill exceeded its budget."""
    VIOLATED = 11
    """A promise was broken: a write was lost or duplicated, a read was stale, an event missed, a
    service died, or a command of the drill failed."""
    VOID = 12
    """The run shows nothing about the cluster, for example because of too little traffic."""
    ABORTED = 13
    """A step failed, or the user interrupted the drill. Its faults are undone."""


SEVERITY: tuple[int, ...] = (
    Outcome.PASSED,
    Outcome.VOID,
    Outcome.BUDGET,
    Outcome.ABORTED,
    Outcome.VIOLATED,
)
"""From best to worst: the worst of several runs decides the exit code."""


class Injection(msgspec.Struct, frozen=True, kw_only=True):
    """One executed step that acted on the cluster."""

    number: int
    """From 1, ordered by time."""
    verb: str
    """The command: kill, pause, partition, start, heal, …"""
    text: str
    """With the selected nodes: "kill leader → n1"."""
    nodes: tuple[str, ...]
    """The affected nodes."""
    harmful: bool
    """Whether the step was a fault."""
    at_ms: float
    """When the step was executed."""
    ended_ms: float | None = None
    """When the fault ended; None = it lasted until the end of the run."""
    idle: bool = False
    """The fault impaired nothing: it met no message, connection, write or failpoint."""
    between_members: bool = False
    """The fault was in place on links between members, and on no other."""
    warning: str = ""
    """Which ways between services a partition has left open."""


class Window(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which one client was not served.

    It begins when the first failed or late operation was due. It ends with the first success after
    which three more operations succeed. If all operations succeeded, it is the longest time without
    an answer.
    """

    client: str
    """"failover", or the endpoint that the client is bound to."""
    kind: Literal["write", "read"]
    """Which operations were not served."""
    began_ms: float
    """When the first failed or late operation was due."""
    ended_ms: float
    """When the client was served again."""
    injection: int | None = None
    """The fault that caused it: the one that took the leader, else the last one before it
    began."""

    @property
    def length_ms(self) -> float:
        """Its duration."""
        return self.ended_ms - self.began_ms


def write_gaps(windows: Iterable[Window]) -> list[Window]:
    """Return the outages of writes of the client that fails over."""
    return [each for each in windows if (each.client, each.kind) == (FAILOVER, "write")]


def gaps_of(windows: Iterable[Window], injection: int) -> list[Window]:
    """Return the outages of writes that a fault caused for the client that fails over."""
    return [each for each in write_gaps(windows) if each.injection == injection]


class Failover(msgspec.Struct, frozen=True, kw_only=True):
    """The consequences of one fault. Each duration counts from the end of the one before."""

    injection: int
    """The number of the fault."""
    elections: int
    """Elections that it caused."""
    detect_ms: float | None = None
    """From the fault until a member campaigns."""
    elect_ms: float | None = None
    """Until a leader is elected."""
    commit_ms: float | None = None
    """Until an entry of its term is committed."""
    client_ms: float | None = None
    """Until the client that fails over is served again."""
    unavailable_ms: float = 0.0
    """The longest outage of writes that the fault caused or prolonged for this client."""
    recover_ms: float | None = None
    """From the end of the fault until all members are ready and have applied all writes."""
    note: str = ""
    """Why a part of its failover is missing, or is only an upper bound."""


class LoadFigures(msgspec.Struct, frozen=True, kw_only=True):
    """Acknowledged operations of one kind in one phase. Latencies count from when they were due."""

    phase: Phase
    """Before, during or after the faults."""
    kind: Literal["write", "read"]
    """The kind of operation."""
    rate: float
    """Per second."""
    p50_ms: float
    """Half of the operations were faster."""
    p90_ms: float
    """90 % were faster."""
    p99_ms: float
    """99 % were faster."""
    p999_ms: float
    """99.9 % were faster."""
    max_ms: float
    """The slowest operation."""


class Operations(msgspec.Struct, frozen=True, kw_only=True):
    """Counts of operations. Each is either acknowledged, failed or unknown."""

    acked: int
    """Succeeded."""
    failed: int
    """Refused, without effect."""
    unknown: int
    """Without an answer."""
    unknown_applied: int
    """Unknown operations that took effect."""
    lost: int
    """Acknowledged writes that are not in the store."""
    duplicated: int
    """Writes that took effect twice."""
    stale: int
    """Linearizable reads older than what a client was shown before they began."""


class Slice(msgspec.Struct, frozen=True, kw_only=True):
    """A short interval of the run, for plots."""

    at_ms: float
    """Its beginning."""
    acked: int
    """Operations that succeeded."""
    failed: int
    """Including operations without an answer."""
    p50_ms: float | None
    """The median latency; None = no operation succeeded."""
    p99_ms: float | None
    """99 % were faster."""


class CheckResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one check of `tools.check`."""

    name: str
    """The checked promise."""
    result: Literal["ok", "violated", "unknown", "unchecked"]
    """"unknown": the check could not decide. "unchecked": the members did not give what it
    needs."""
    findings: tuple[str, ...] = ()
    """What it found, one text each."""
    note: str = ""
    """Why it could not decide, or what it left out."""


class BudgetLine(msgspec.Struct, frozen=True, kw_only=True):
    """One limit of the budget."""

    name: str
    """As in the drill file."""
    limit: str
    """The largest value that is allowed."""
    found: str
    """Both as text with a unit: "1.5s", "2"."""
    kept: bool
    """Whether the limit was kept."""

    @property
    def exceeded(self) -> bool:
        """Whether a measured value was above the limit."""
        return not self.kept and self.found != UNKNOWN


class ServiceOutage(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which a service did not answer its probe."""

    began_ms: float
    """When the first probe without a good answer was sent."""
    ended_ms: float | None
    """None = it lasted until the end of the run."""
    error: str
    """The first error."""
    injection: int | None = None
    """The fault that caused it: the last one before the first error."""
    probe: str = ""
    """The name of the probe, if the service has several."""
    log: tuple[str, ...] = ()
    """The service's log lines around its beginning."""

    def length_ms(self, run_ended_ms: float) -> float:
        """Return its duration. An outage that lasts counts until the end of the run."""
        return (run_ended_ms if self.ended_ms is None else self.ended_ms) - self.began_ms


class ServicePhase(msgspec.Struct, frozen=True, kw_only=True):
    """How the users of one probe were served for a time."""

    probe: str = ""
    """Its name; "" = the service has one probe."""
    phase: Phase
    """Before the first fault, while a fault was active, or after it, until the next one."""
    injection: int | None = None
    """The fault."""
    requests: int
    """Requests that its users sent."""
    failed: int
    """Requests that were refused, answered with an error, or not answered in time."""
    scattered: int | None = None
    """Those of the failed requests that were not sent during the phase's longest outage."""
    p50_ms: float
    """How long users waited for an answer or a failure."""
    p99_ms: float
    """99 % of them waited less."""


class ServiceSpan(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which a replica led, two or none did, or a replica answered with old data."""

    kind: SpanKind
    """Which of these."""
    replicas: tuple[str, ...] = ()
    """The replicas that led, or were stale."""
    began_ms: float
    """For stale data, the first commit that the answers lacked."""
    ended_ms: float | None
    """None = it lasted until the end of the run."""
    injection: int | None = None
    """The fault that caused it: the last one before it."""
    log: tuple[str, ...] = ()
    """The unusual lines of the service's log since that fault."""

    def length_ms(self, run_ended_ms: float) -> float:
        """Return its duration. One that lasts counts until the end of the run."""
        return (run_ended_ms if self.ended_ms is None else self.ended_ms) - self.began_ms


class ServiceWrites(msgspec.Struct, frozen=True, kw_only=True):
    """The writes through a service, and what it listed after it had recovered."""

    acked: int
    """Their command ended with exit code 0."""
    unanswered: int
    """All others. They may be listed or not."""
    lost: tuple[int, ...]
    """Acknowledged ids that are not listed."""
    doubled: tuple[int, ...]
    """Ids that are listed more than once."""


class ServiceTrace(msgspec.Struct, frozen=True, kw_only=True):
    """Which requests of a service were recorded."""

    traced: tuple[str, ...] = ()
    """The replicas whose requests passed the proxy."""
    untraced: tuple[str, ...] = ()
    """The other replicas."""
    records: int = 0
    """The number of its records in `file`."""
    file: str = ""
    """The whole trace, beside the report, with the objects of `conclave trace --json`; "" = it is
    empty."""
    hint: str = ""
    """How to trace the other replicas."""


class TraceRow(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that happened around a finding."""

    at_ms: float
    """When the request was sent; negative = before the load began. A log line may have been written
    up to 0.2 s earlier."""
    kind: RowKind
    """`request`: a record of the trace. `finding`: its beginning or end. `state`: a replica starts,
    exits or leads, or has not renewed a lease."""
    replica: str = ""
    """"" = the row concerns all replicas."""
    member: str = ""
    """The member that got the request."""
    verb: str = ""
    """As in `conclave trace`."""
    key: str = ""
    """The key of the request."""
    text: str
    """The rest of the request with its response, or the words of another row."""
    outcome: str = ""
    """Of a request: ok, error, pending, cancelled or broken."""
    took_ms: float | None = None
    """The time until that outcome."""
    count: int = 1
    """The number of equal requests in this row."""
    weight: int = 0
    """How much the row says about the finding, from 0 to 100."""


class ServiceFinding(msgspec.Struct, frozen=True, kw_only=True):
    """A reason for which a service did not pass, with the requests around it."""

    kind: FindingKind
    """`lost` and `duplicated` concern a write. `degraded`: requests failed or were slow during a
    fault. `deposed`: the leader lost its lease during a fault of one member."""
    replicas: tuple[str, ...] = ()
    """The replicas that led, were stale or exited."""
    write: int | None = None
    """The id of the write."""
    began_ms: float
    """When it began."""
    ended_ms: float | None
    """None = it lasted until the end of the run."""
    injection: int | None = None
    """The fault that caused it."""
    rows: tuple[TraceRow, ...] = ()
    """In order of time. Empty if the service has no trace."""
    left_out: int = 0
    """The number of lighter rows around it that are not in `rows`."""

    def shortened(self, rows_max: int, weight_min: int = 0) -> ServiceFinding:
        """Return it with the heaviest rows. Among equal ones, those nearest to its beginning
        stay."""
        rows = self.rows
        places = [place for place, row in enumerate(rows) if row.weight >= weight_min]
        places.sort(key=lambda place: (-rows[place].weight, abs(rows[place].at_ms - self.began_ms)))
        kept = tuple(rows[place] for place in sorted(places[:rows_max]))
        left_out = self.left_out + len(rows) - len(kept)
        return msgspec.structs.replace(self, rows=kept, left_out=left_out)


class ServiceResult(msgspec.Struct, frozen=True, kw_only=True):
    """What the drill cost the users of one service. With several probes, the worst one counts."""

    name: str
    """The service."""
    outcome: Literal["passed", "budget", "died", "down"]
    """`budget`: an outage was too long. `died`: it ended by itself for good. `down`: it runs, and
    did not answer any more at the end."""
    reason: str = ""
    """How it died, or what it answered last."""
    unavailable_max_ms: float
    """The longest outage."""
    unavailable_total_ms: float
    """All outages together."""
    failed_share: float | None = None
    """Fraction of failed requests in the run, from 0 to 1. Failures before the first fault do not
    count. None = not measured, as for the other metrics of requests."""
    failed_worst_second: float | None = None
    """The highest share within a second."""
    p50_ms: float | None = None
    """How long users waited while faults were active."""
    p99_ms: float | None = None
    """99 % of them waited less."""
    phases: tuple[ServicePhase, ...] = ()
    """The same before, during and after each fault."""
    probes: int
    """Probes that were sent."""
    failed: int
    """Probes without an answer in time."""
    log: tuple[str, ...] = ()
    """The log lines before it died."""
    outages: tuple[ServiceOutage, ...] = ()
    """In order of time."""
    replicas: tuple[str, ...] = ()
    """The services of a group."""
    restarts: int = 0
    """How often it ended by itself, and was started again."""
    silent_leader: str = ""
    """A running replica whose check `leads` timed out while it may have been a second leader. Two
    leaders are then not tested."""
    two_leaders_max_ms: float | None = None
    """The longest time with two leaders. None = not tested, as for the next three."""
    no_leader_max_ms: float | None = None
    """The longest time without a leader."""
    stale_max_ms: float | None = None
    """The longest time from a commit until an answer that still lacked it."""
    writes: ServiceWrites | None = None
    """Which writes it has lost or doubled."""
    spans: tuple[ServiceSpan, ...] = ()
    """Its leaders and its stale data, in order of time."""
    trace: ServiceTrace | None = None
    """Which of its requests were recorded."""
    findings: tuple[ServiceFinding, ...] = ()
    """Why it did not pass, the most important finding first; at most three of each kind."""

    @property
    def lasting(self) -> set[SpanKind]:
        """The broken promises that lasted until the end of the run."""
        return {each.kind for each in self.spans if each.ended_ms is None} - {"leader"}


class MemberState(msgspec.Struct, frozen=True, kw_only=True):
    """A member of a target after a drill."""

    name: str
    """As in the target file."""
    role: str
    """leader, follower or learner; "" = it does not serve."""


class TargetState(msgspec.Struct, frozen=True, kw_only=True):
    """An etcd that others run, after a drill."""

    members: tuple[MemberState, ...]
    """All members."""
    alarms: tuple[str, ...] | None
    """Such as NOSPACE; None = not checked, because no member answers."""
    keys_left: int | None
    """Keys that the drill has written and could not delete; None = not checked."""
    troubles: tuple[str, ...] = ()
    """What is not as it was found."""
    repairs: tuple[str, ...] = ()
    """Commands that mend it."""


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """The content of report.json, schema conclave/drill-report.v1."""

    schema: str = REPORT_SCHEMA
    """The version of this document."""
    name: str
    """The name of the drill."""
    title: str = ""
    """What the drill shows."""
    outcome: str
    """passed, budget, violated, void or aborted."""
    exit_code: int
    """The exit code of `conclave drill run`."""
    reasons: tuple[str, ...] = ()
    """Why the drill did not pass, the most important reason first."""
    warnings: tuple[str, ...] = ()
    """Faults that did less than their step says."""
    seed: int
    """It determines all random choices."""
    engine: Literal["conclave", "etcd"] = "conclave"
    """The program that the nodes ran."""
    leader_loss: Literal["fast", "etcd", ""] = ""
    """How the members replaced a dead leader, as `conclave up --leader-loss`. Never "" in reports:
    older ones get the only value that their engine had."""
    nodes: int
    """Number of nodes."""
    endpoints: dict[str, str] = {}
    """The name of the node at each endpoint."""
    began: str
    """RFC 3339, UTC."""
    duration_ms: float
    """From the beginning of the load to its end."""
    environment: dict[str, Any] = {}
    """Versions, kernel, processors, load, and settings of the cluster."""
    plan: str = ""
    """The executed drill as YAML, with every random choice written out."""
    probe_interval_ms: float
    """Time between two writes of one client. Outages are not measured more precisely."""
    stall_ms: float = 100.0
    """An answer that took longer counts as an outage. The limit is lower without a leader."""
    injections: tuple[Injection, ...] = ()
    """All steps that acted on the cluster."""
    failovers: tuple[Failover, ...] = ()
    """The consequences of each fault."""
    windows: tuple[Window, ...] = ()
    """The outages of all clients."""
    operations: Operations
    """Counts over the whole run."""
    load: tuple[LoadFigures, ...] = ()
    """Rates and latencies before, during and after the faults."""
    slices: tuple[Slice, ...] = ()
    """The course of the run."""
    checks: tuple[CheckResult, ...] = ()
    """The results of all checks."""
    budget: tuple[BudgetLine, ...] = ()
    """The name of a service and a dot precede the names of its limits."""
    services: tuple[ServiceResult, ...] = ()
    """What the drill cost the users of services."""
    events: tuple[dict[str, Any], ...] = ()
    """The supervisor's events, as in events.jsonl, with `at_ms`."""
    logs: dict[str, tuple[str, ...]] = {}
    """Log lines around faults, by node."""
    target: TargetState | None = None
    """The state in which the drill has left an etcd that others run."""

    def __post_init__(self) -> None:
        if not self.leader_loss:
            usual = "etcd" if self.engine == "etcd" else "fast"
            msgspec.structs.force_setattr(self, "leader_loss", usual)

    @property
    def write_gaps_ms(self) -> list[float]:
        """The outages of writes of the client that fails over. If the run has faults, only those
        that faults caused."""
        return [
            window.length_ms
            for window in write_gaps(self.windows)
            if window.injection is not None or not self.injections
        ]

    @property
    def unavailable_max_ms(self) -> float:
        """The longest of these outages; 0 = none."""
        return max(self.write_gaps_ms, default=0.0)


def encode_report(report: Report) -> bytes:
    """Return report.json. Azure and TeamCity take `##…[` for a command if a job prints the file."""
    return msgspec.json.encode(report).replace(b"##", b"#\\u0023")


decode_report: Final = msgspec.json.Decoder(Report).decode
"""Raises: msgspec.MsgspecError: the bytes are no report of this schema."""
