"""The report of a drill. All views, comparisons and exit codes are made from this value.

`at_ms`, `began_ms` and `ended_ms` are times since the load began. All other `…_ms` are durations.
None = not known. Within a schema version, fields are only added.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import Any, Final, Literal, TypeAlias

import msgspec

from conclave.tools.scenario.measure.span import ServiceSpan, SpanKind

REPORT_SCHEMA: Final = "conclave/drill-report.v1"
UNKNOWN: Final = "unknown"
"""Stands for a figure of the budget that could not be measured. Such a line is neither kept nor
exceeded."""
FAILOVER: Final = "failover"
"""The client that turns to the next endpoint after an error."""

Phase: TypeAlias = Literal["before", "during", "after"]
"""Before the first fault, until the end of the last fault, or after it."""
FindingKind: TypeAlias = Literal[
    "lost",
    "duplicated",
    "guarantee",
    "two-leaders",
    "exit",
    "command",
    "given-up",
    "no-leader",
    "stale",
    "outage",
    "degraded",
    "latency",
    "deposed",
    "recovery",
    "elections",
]
"""The worst kind first. All lists of findings have this order (`gravity`)."""
RowKind: TypeAlias = Literal["request", "fault", "finding", "state", "log"]
LINK_OPTIONS: Final = {
    **{key: f"--{key}" for key in ("delay", "jitter", "loss", "reorder", "corrupt", "rate")},
    **{key: f"--{key}" for key in ("count", "answer", "profile", "for")},
    "blocked": "--block",
    "duplicate": "--dup",
}
"""Key of a `link` step → option of `conclave link`."""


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
    """Sequence number, starting at 1."""
    verb: str
    """The command: kill, pause, partition, start, heal, …"""
    text: str
    """The step and the nodes that it selected: "kill leader → n1"."""
    nodes: tuple[str, ...]
    """The affected nodes."""
    harmful: bool
    """Whether the step was a fault. A repair, such as the restart of a dead node, is not."""
    at_ms: float
    """When the step was executed."""
    ended_ms: float | None = None
    """When the fault ended; None = it lasted until the end of the run."""
    idle: bool = False
    """The fault had no effect: it affected no message, connection, write, failpoint or running
    process. It counts for no metric."""
    failed: bool = False
    """The step is a command that failed with `allow_failure`."""
    between_members: bool = False
    """The fault was active only on links between members."""
    warning: str = ""
    """The connections between services that a partition did not block."""
    request: str = ""
    """The ID of the step's request to the supervisor. The events that it caused have it too."""

    @property
    def took_effect(self) -> bool:
        """Whether it is a fault that counts for the metrics and the verdict."""
        return self.harmful and not self.idle

    @property
    def label(self) -> str:
        """The text for readers. A link fault is written with the options of `conclave link`."""
        if self.verb != "link":
            return self.text
        step, arrow, nodes = self.text.partition(" → ")
        words = step.split(" ")
        options = (LINK_OPTIONS.get(word, word) for word in words[2:])
        return " ".join([*words[:2], *options]) + arrow + nodes


class Window(msgspec.Struct, frozen=True, kw_only=True):
    """An outage of one client.

    It begins when the first failed or late operation was due. It ends with the first success after
    which three more operations succeed. If all operations succeeded, it is the longest time without
    a response.
    """

    client: str
    """"failover", or the endpoint that the client is bound to."""
    kind: Literal["write", "read"]
    """The type of operation that was unavailable."""
    began_ms: float
    """When the first failed or late operation was due, or the fault that then removed the
    leader."""
    ended_ms: float
    """When the client's operations succeeded again."""
    injection: int | None = None
    """The fault that caused it: the one that removed the leader, otherwise the last one before the
    outage."""
    probe_late_ms: float = 0.0
    """The part in which the client itself did not run. It does not count as an outage."""

    @property
    def length_ms(self) -> float:
        """Its duration, without the probe's lateness."""
        return max(0.0, self.ended_ms - self.began_ms - self.probe_late_ms)


def write_gaps(windows: Iterable[Window]) -> list[Window]:
    """Return the outages of writes of the client that fails over."""
    return [each for each in windows if (each.client, each.kind) == (FAILOVER, "write")]


def gaps_of(windows: Iterable[Window], injection: int) -> list[Window]:
    """Return the outages of writes that a fault caused for the client that fails over."""
    return [each for each in write_gaps(windows) if each.injection == injection]


class Failover(msgspec.Struct, frozen=True, kw_only=True):
    """The impact of one fault. Each phase starts when the previous one ends."""

    injection: int
    """The number of the fault."""
    elections: int
    """The number of elections that the fault caused."""
    detect_ms: float | None = None
    """From the fault until a member starts an election."""
    elect_ms: float | None = None
    """Until a leader is elected."""
    commit_ms: float | None = None
    """Until the new leader commits an entry in its term."""
    client_ms: float | None = None
    """Until writes succeed again for the client that fails over."""
    unavailable_ms: float = 0.0
    """The longest write outage that the fault caused or prolonged for this client."""
    recover_ms: float | None = None
    """From the end of the fault until all members are ready and have applied all writes."""
    note: str = ""
    """Why a phase is missing or is only an upper bound."""
    probe_late_ms: float = 0.0
    """The longest time that was left out of an outage, because the client itself did not run."""
    uncounted_ms: float = 0.0
    """As in the report, while this fault was active."""


class Election(msgspec.Struct, frozen=True, kw_only=True):
    """The election of a leader."""

    at_ms: float
    """When the supervisor learned of it."""
    node: str
    """The new leader."""
    term: int
    """Its term."""


class LoadFigures(msgspec.Struct, frozen=True, kw_only=True):
    """Acknowledged operations of one kind in one phase. Latency includes queueing time."""

    phase: Phase
    """Before, during or after the faults."""
    kind: Literal["write", "read"]
    """The kind of operation."""
    rate: float
    """Operations per second."""
    p50_ms: float
    """Median latency."""
    p90_ms: float
    """90th percentile latency."""
    p99_ms: float
    """99th percentile latency."""
    p999_ms: float
    """99.9th percentile latency."""
    max_ms: float
    """Maximum latency."""


class Operations(msgspec.Struct, frozen=True, kw_only=True):
    """Counts of operations. Each is either acknowledged, failed or unknown."""

    acked: int
    """Operations that succeeded."""
    failed: int
    """Operations that were rejected and not applied."""
    unknown: int
    """Operations that received no response."""
    unknown_applied: int
    """Unknown operations that were applied."""
    lost: int
    """Acknowledged writes that are missing from the store."""
    duplicated: int
    """Writes that were applied twice."""
    stale: int
    """Linearizable reads that returned older data than a client had already seen."""


class Slice(msgspec.Struct, frozen=True, kw_only=True):
    """A short interval of the run, for plots."""

    at_ms: float
    """Start time."""
    acked: int
    """Operations that succeeded."""
    failed: int
    """Operations that failed or received no response."""
    p50_ms: float | None
    """The median latency; None = no operation succeeded."""
    p99_ms: float | None
    """99th percentile latency."""


class CheckResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one check."""

    name: str
    """The name of the check."""
    result: Literal["ok", "violated", "unknown", "unchecked"]
    """"unknown": the check was inconclusive. "unchecked": the members did not return the data
    that it needs."""
    findings: tuple[str, ...] = ()
    """One message for each violation."""
    note: str = ""
    """Why the check was inconclusive, or what it skipped."""


class BudgetLine(msgspec.Struct, frozen=True, kw_only=True):
    """One limit of the budget."""

    name: str
    """The key in the drill file."""
    limit: str
    """The maximum allowed value."""
    found: str
    """The measured value. Like `limit`, it is a string with its unit: "1.5s", "2"."""
    value: float | None = None
    """The measured value without rounding: milliseconds, a count, or a fraction from 0 to 1.
    None = `found` is not a number."""
    kept: bool
    """Whether the value was within the limit."""
    whole_run: bool = False
    """The limit is for each fault, but no fault affected the cluster. The run counts as one."""
    note: str = ""
    """Why the limit could not be checked."""

    @property
    def exceeded(self) -> bool:
        """Whether a measured value was above the limit."""
        return not self.kept and self.found != UNKNOWN

    @property
    def excess(self) -> str:
        """The words for an exceeded limit."""
        return f"{self.name} was {self.found}, the limit is {self.limit}"


class DrillFinding(msgspec.Struct, frozen=True, kw_only=True):
    """A failed check, an exceeded limit, or a weakness of a service."""

    kind: FindingKind
    """What went wrong. The values are listed from the worst to the least serious."""
    text: str
    """The finding with its fault, as in `reasons`."""
    size: float = 0.0
    """A count, milliseconds or a fraction. Within a kind, the largest finding is the worst."""
    injection: int | None = None
    """The fault that `text` names; None = no fault caused it, or the fault is not known."""


class PowerLoss(msgspec.Struct, frozen=True, kw_only=True):
    """The data that a power loss dropped on one node."""

    injection: int | None
    """The number of the fault; None = it was not a step of the drill."""
    node: str
    """The name of the node."""
    dropped_bytes: int | None
    """The unsynced bytes that were removed from its write-ahead log. None = the node had not
    recorded what it synced, so its files are unchanged."""


class ServiceOutage(msgspec.Struct, frozen=True, kw_only=True):
    """A period in which a service failed its probe."""

    began_ms: float
    """When the first failed probe was sent."""
    ended_ms: float | None
    """None = it lasted until the end of the run."""
    error: str
    """The first error."""
    injection: int | None = None
    """The fault that caused it: the last one before the first error."""
    probe: str = ""
    """The name of the probe, if the service has several."""
    log: tuple[str, ...] = ()
    """The service's log lines around the start of the outage."""

    def length_ms(self, run_ended_ms: float) -> float:
        """Return its duration. An outage that lasts counts until the end of the run."""
        return (run_ended_ms if self.ended_ms is None else self.ended_ms) - self.began_ms


class ServicePhase(msgspec.Struct, frozen=True, kw_only=True):
    """The request metrics of one probe in one phase."""

    probe: str = ""
    """The name of the probe; "" = the service has one probe."""
    phase: Phase
    """Before the first fault, while a fault was active, or after it, until the next one."""
    injection: int | None = None
    """The number of the fault."""
    requests: int
    """Requests sent."""
    failed: int
    """Requests that were refused, returned an error, or timed out."""
    scattered: int | None = None
    """Failed requests that were sent outside the phase's longest outage."""
    p50_ms: float
    """Median latency, including failed requests."""
    p99_ms: float
    """99th percentile of the same latency."""


class ServiceWrites(msgspec.Struct, frozen=True, kw_only=True):
    """The writes through a service, and what it listed after it had recovered."""

    acked: int
    """Writes whose command exited with code 0."""
    unanswered: int
    """All other writes. They may or may not be listed."""
    lost: tuple[int, ...]
    """Acknowledged IDs that are not listed."""
    doubled: tuple[int, ...]
    """IDs that are listed more than once."""


class ServiceTrace(msgspec.Struct, frozen=True, kw_only=True):
    """Which requests of a service were recorded."""

    traced: tuple[str, ...] = ()
    """The replicas whose requests went through the proxy."""
    untraced: tuple[str, ...] = ()
    """The other replicas."""
    records: int = 0
    """The number of its records in `file`."""
    file: str = ""
    """The file with the full trace, next to the report, in the format of `conclave trace --json`;
    "" = the trace is empty."""
    hides_values: bool = False
    """The requests have a length and a keyed hash instead of each value."""
    hint: str = ""
    """How to trace the other replicas."""


class TraceRow(msgspec.Struct, frozen=True, kw_only=True):
    """A request or event around a finding."""

    at_ms: float
    """When the request was sent; negative = before the workload started. A log line may have been
    written up to 0.2 s earlier."""
    kind: RowKind
    """`request`: a record of the trace. `finding`: its start or end. `state`: a replica starts,
    exits, becomes leader, or fails to renew a lease."""
    replica: str = ""
    """"" = the row applies to all replicas."""
    member: str = ""
    """The member that received the request."""
    verb: str = ""
    """As in `conclave trace`."""
    key: str = ""
    """The key of the request."""
    text: str
    """The rest of the request with its response, or the message of any other row."""
    outcome: str = ""
    """For a request: ok, error, pending, cancelled or broken."""
    took_ms: float | None = None
    """The time until that outcome."""
    count: int = 1
    """The number of identical requests in this row."""
    weight: int = 0
    """The relevance of the row to the finding, from 0 to 100."""


class ServiceFinding(msgspec.Struct, frozen=True, kw_only=True):
    """A reason why a service did not pass, with the requests around it."""

    kind: FindingKind
    """`lost` and `duplicated` refer to a write. `degraded`: requests failed or were slow during a
    fault. `deposed`: the leader lost its lease while one member was faulty."""
    replicas: tuple[str, ...] = ()
    """The replicas that were leaders, served stale data, or exited."""
    write: int | None = None
    """The ID of the write."""
    began_ms: float
    """Start time."""
    ended_ms: float | None
    """None = it lasted until the end of the run."""
    injection: int | None = None
    """The fault that caused it."""
    rows: tuple[TraceRow, ...] = ()
    """In chronological order. Empty if the service has no trace."""
    left_out: int = 0
    """The number of less relevant rows that are omitted from `rows`."""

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
    """The impact of the drill on one service. With several probes, the worst one counts."""

    name: str
    """The service."""
    outcome: Literal["passed", "budget", "died", "down"]
    """`budget`: an outage was too long. `died`: it exited and was not restarted. `down`: it was
    running but not responding at the end."""
    reason: str = ""
    """How the service exited, or its last response."""
    unavailable_max_ms: float
    """The longest outage."""
    unavailable_total_ms: float
    """The total duration of all outages."""
    failed_share: float | None = None
    """Fraction of failed requests in the run, from 0 to 1. Failures before the first fault do not
    count. None = not measured, as for the other request metrics."""
    failed_worst_second: float | None = None
    """The highest fraction of failed requests in any one second."""
    p50_ms: float | None = None
    """Median request latency while faults were active."""
    p99_ms: float | None = None
    """99th percentile of the same latency."""
    phases: tuple[ServicePhase, ...] = ()
    """Request metrics before, during and after each fault."""
    probes: int
    """Probes that were sent."""
    failed: int
    """Probes that failed or timed out."""
    log: tuple[str, ...] = ()
    """The last log lines before the service exited."""
    outages: tuple[ServiceOutage, ...] = ()
    """In chronological order."""
    replicas: tuple[str, ...] = ()
    """The services of a group."""
    restarts: int = 0
    """The number of restarts after unexpected exits."""
    silent_leader: str = ""
    """A running replica whose `leads` check timed out while it may have been a second leader. Two
    leaders are then not tested."""
    two_leaders_max_ms: float | None = None
    """The longest time with two leaders (split brain). None = not tested, as for the next three."""
    no_leader_max_ms: float | None = None
    """The longest time without a leader."""
    stale_max_ms: float | None = None
    """The longest time from a commit to a response that still lacked it."""
    writes: ServiceWrites | None = None
    """The writes that were lost or duplicated."""
    spans: tuple[ServiceSpan, ...] = ()
    """Periods of leadership and of stale data, in chronological order."""
    trace: ServiceTrace | None = None
    """Which of its requests were recorded."""
    findings: tuple[ServiceFinding, ...] = ()
    """Why it did not pass, the most important finding first; at most three of each kind."""

    def effects(self, kind: FindingKind) -> Sequence[ServiceOutage | ServiceSpan]:
        """Return its outages, or its spans of one kind."""
        return self.outages if kind == "outage" else [e for e in self.spans if e.kind == kind]

    @property
    def lasting(self) -> set[SpanKind]:
        """The broken promises that lasted until the end of the run."""
        return {each.kind for each in self.spans if each.ended_ms is None} - {"leader"}


class ServiceDisaster(msgspec.Struct, frozen=True, kw_only=True):
    """The impact of a disaster on a service that has a probe or a check."""

    name: str
    """The service."""
    downtime_ms: float | None
    """From the start of the outage until the service responded, had one leader and served fresh
    data again, without times of 2 s or more in which it worked. 0 = it was not affected; None = it
    did not work again."""
    given_up: int | None
    """Its acknowledged writes that were given up; None = not tested."""


class Disaster(msgspec.Struct, frozen=True, kw_only=True):
    """A loss of disks with the step that repaired it, or a restore."""

    began_ms: float
    """When the first disk was lost or the restore began. If writes were already failing before a
    restore or a recovery, the time of the last acknowledged one."""
    disks: tuple[str, ...]
    """The nodes that lost their disks."""
    repair: str
    """The step that ended it, such as replace, recover or restore; "" = none did."""
    repaired_ms: float | None
    """From the start until that step was complete."""
    downtime_ms: float | None
    """The longest time in which the client that fails over could not write; None = to the end."""
    given_up: int | None
    """Acknowledged writes of the workload and the services that came after the snapshot, or reached
    no survivor. They do not count as lost. None = the cluster was not repaired."""
    given_up_ms: float | None
    """The time from the first to the last of these writes."""
    services: tuple[ServiceDisaster, ...] = ()
    """The impact on each service."""
    set_aside: tuple[str, ...] = ()
    """The directories with the old data. They are deleted with the cluster."""


class MemberState(msgspec.Struct, frozen=True, kw_only=True):
    """A member of a target after a drill."""

    name: str
    """The name in the target file."""
    role: str
    """leader, follower or learner; "" = the member is not serving."""


class TargetState(msgspec.Struct, frozen=True, kw_only=True):
    """The state of an external etcd cluster after a drill."""

    members: tuple[MemberState, ...]
    """All members."""
    alarms: tuple[str, ...] | None
    """Active alarms, such as NOSPACE; None = not checked, because no member responded."""
    keys_left: int | None
    """Keys that the drill wrote and could not delete; None = not checked."""
    troubles: tuple[str, ...] = ()
    """Differences from the state before the drill."""
    repairs: tuple[str, ...] = ()
    """Commands that repair the target."""


class ScriptFile(msgspec.Struct, frozen=True, kw_only=True):
    """The file of a drill in Python."""

    path: str
    """Its absolute path."""
    sha256: str
    """The checksum of its content."""


class ClusterBefore(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster when a drill began."""

    members: dict[str, str]
    """The member ID of each node, as the logs have it."""
    leader: str | None
    """The name of the leader."""
    term: int
    """Its term."""
    name: str | None = None
    """The name of the cluster; None = the report does not record it."""


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """The content of report.json, schema conclave/drill-report.v1."""

    schema: str = REPORT_SCHEMA
    """The version of this document."""
    name: str
    """The name of the drill."""
    title: str = ""
    """The description of the drill."""
    outcome: str
    """passed, budget, violated, void (shown as INCONCLUSIVE) or aborted."""
    exit_code: int
    """The exit code of `conclave drill run`."""
    reasons: tuple[str, ...] = ()
    """Why the drill did not pass. The first reason is the headline of every format."""
    findings: tuple[DrillFinding, ...] = ()
    """The reasons that are findings, the worst one first."""
    warnings: tuple[str, ...] = ()
    """Faults that had no effect, only a partial one, or came after the command had exited,
    unexplained elections, and a long outage before the first step."""
    seed: int
    """The seed of all random choices."""
    engine: Literal["conclave", "etcd"] = "conclave"
    """The program that the nodes ran."""
    leader_loss: Literal["fast", "etcd", ""] = ""
    """How the members replaced a dead leader, as `conclave up --leader-loss`. A report without
    this key is read with the default of its engine, so the value is never ""."""
    nodes: int
    """Number of nodes; 0 = the run ended without a measurement, so all counts are 0."""
    endpoints: dict[str, str] = {}
    """The name of the node at each endpoint."""
    before: ClusterBefore | None = None
    """The members and the leader at the start; None = there was no supervisor."""
    began: str
    """Start time in RFC 3339 format, UTC."""
    duration_ms: float
    """The duration of the workload."""
    environment: dict[str, Any] = {}
    """Versions, kernel, CPUs, system load, and cluster settings."""
    plan: str = ""
    """The executed drill as YAML, with every random choice written out."""
    script: ScriptFile | None = None
    """The file, if the drill is written in Python."""
    command_exited_ms: float | None = None
    """When the command of `conclave run --drill` exited; negative = before the workload started.
    None = it outlasted the drill and has not failed, or there is no such command."""
    steady_ms: float | None = None
    """When the cluster was steady, and the steps began. An outage that ended before is not judged,
    unless the run has no fault."""
    longest_outage_ms: float | None = None
    """The value that `unavailable_max` limits; None = the workload had no writers."""
    probe_interval_ms: float
    """The interval between two writes of one client, and so the resolution of outages."""
    stall_ms: float = 100.0
    """A slower response counts as an outage. The limit is lower without a leader."""
    uncounted_ms: float = 0.0
    """The slowest write during a fault that is not an outage only because `stall_ms` was raised.
    Without a fault, the whole run counts. 0 = there was none."""
    injections: tuple[Injection, ...] = ()
    """All steps that acted on the cluster."""
    failovers: tuple[Failover, ...] = ()
    """The impact of each fault that affected the cluster, and not only a service."""
    unexplained_elections: tuple[Election, ...] = ()
    """The elections during the workload that belong to no fault."""
    windows: tuple[Window, ...] = ()
    """The outages of all clients."""
    operations: Operations
    """Counts over the whole run."""
    load: tuple[LoadFigures, ...] = ()
    """Rates and latencies before, during and after the faults."""
    slices: tuple[Slice, ...] = ()
    """The time series of the run."""
    checks: tuple[CheckResult, ...] = ()
    """The results of all checks."""
    budget: tuple[BudgetLine, ...] = ()
    """The limits and their measured values. A service's limits are named `SERVICE.LIMIT`."""
    services: tuple[ServiceResult, ...] = ()
    """The impact of the drill on each service."""
    disasters: tuple[Disaster, ...] = ()
    """The downtime and the loss after each lost disk, recovery and restore."""
    power_losses: tuple[PowerLoss, ...] = ()
    """What each power loss has dropped."""
    events: tuple[dict[str, Any], ...] = ()
    """The supervisor's events, as in events.jsonl, with `at_ms`."""
    logs: dict[str, tuple[str, ...]] = {}
    """Log lines around faults, by node."""
    target: TargetState | None = None
    """The state of the external etcd cluster after the drill."""

    def __post_init__(self) -> None:
        if not self.leader_loss:
            usual = "etcd" if self.engine == "etcd" else "fast"
            msgspec.structs.force_setattr(self, "leader_loss", usual)

    def __repr__(self) -> str:
        """The verdict, which pytest shows for a failed assertion about a report."""
        return f"<Report {': '.join((self.name, self.outcome, *self.reasons[:1]))}>"

    @property
    def faults(self) -> list[Injection]:
        """The steps that were faults. Readers know a fault by its place in this list, from 1."""
        return [each for each in self.injections if each.harmful]

    def is_judged(self, gap: Window) -> bool:
        """Return whether an outage counts for the budget."""
        first_ms = min((each.at_ms for each in self.injections if each.took_effect), default=0.0)
        during_steps = self.steady_ms is not None and gap.ended_ms > self.steady_ms
        return during_steps or gap.injection is not None or gap.began_ms >= first_ms

    @property
    def is_measured(self) -> bool:
        """Whether it has metrics. A run that ended before its final read has only reasons."""
        return self.nodes > 0

    @property
    def write_gaps_ms(self) -> list[float]:
        """The outages of writes of the client that fails over, as far as they are judged."""
        return [each.length_ms for each in write_gaps(self.windows) if self.is_judged(each)]

    @property
    def unavailable_max_ms(self) -> float:
        """The longest of these outages; 0 = none."""
        return max(self.write_gaps_ms, default=0.0)


def encode_report(report: Report) -> bytes:
    """Return report.json. Azure and TeamCity take `##…[` for a command if a job prints the file."""
    return msgspec.json.encode(report).replace(b"##", b"#\\u0023")


decode_report: Final = msgspec.json.Decoder(Report).decode
"""Raises: msgspec.MsgspecError: the bytes are no report of this schema."""
