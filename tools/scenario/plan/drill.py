"""The content of a drill file or a scenario: its cluster, load, services, steps and budget.

Durations are milliseconds, sizes bytes, rates per second, shares parts of one. `file` reads these
values from YAML. The docstrings of the fields are the text of `docs/reference/drill-files.md`.
"""

from __future__ import annotations

import msgspec

from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.plan.step import Heal, Resume, Start, Step

OPERATIONS_PER_SECOND_MIN = 100.0
"""With less load, a history without a violation proves little."""
RECOVERY_MS = 15_000.0


class Workload(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The load that clients put on the cluster during the drill.

    Each client sends requests to one endpoint at a fixed rate. It does not wait for responses and
    never retries. One extra writer and one extra reader fail over to the next endpoint after an
    error. The report shows their outages as "unavailable".
    """

    writers: int = 4
    """Number of writers, spread across the endpoints."""
    rate: float = 400.0
    """Total write rate of all writers."""
    keys: int = 64
    """Number of keys."""
    value_bytes: int = 128
    """Size of each value."""
    mix: bool = True
    """Also send transactions, deletions and compare-and-swaps; `false` = plain puts."""
    linearizable: float = 100.0
    """Rate of linearizable reads."""
    serializable: float = 50.0
    """Rate of serializable reads, which a member serves locally."""
    watchers: int = 2
    """Number of watchers on all keys. They resume on another endpoint after an error."""
    leases: int = 2
    """Number of clients that grant leases, keep them alive and let them expire."""
    timeout_ms: float = 1_000.0
    """Request timeout. The outcome of a request that times out is unknown."""

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            value = getattr(self, name)
            needed = name in ("keys", "timeout_ms")
            if not isinstance(value, int | float) or value < 0 or (needed and not value):
                raise BadDrill(f"invalid value {value!r} for {name}", subject="workload")


class Steady(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Preconditions for the first step. If they are not met, the drill is inconclusive.

    No step runs in that case.
    """

    for_ms: float = 2_000.0
    """The cluster must be steady for this long."""
    write_p99_max_ms: float | None = None
    """Maximum p99 write latency."""
    operations_min: float = OPERATIONS_PER_SECOND_MIN
    """Minimum rate of acknowledged operations."""
    patience_ms: float = 15_000.0
    """How long to wait for a steady cluster."""


class Budget(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Limits on the drill's impact. A key that is not set has no limit.

    Lost or duplicated writes and stale reads are never allowed and need no budget.
    """

    unavailable_max_ms: float | None = None
    """Longest write outage, as seen by the client that fails over."""
    unavailable_p50_ms: float | None = None
    """Median outage across all faults."""
    unavailable_total_ms: float | None = None
    """Total duration of all outages."""
    recover_max_ms: float | None = None
    """Time from the end of a fault until all members have applied the committed entries."""
    elections_max: int | None = None
    """Number of elections per fault."""
    write_p99_max_ms: float | None = None
    """p99 write latency while faults are active."""
    failed_max: float | None = None
    """Percentage of operations that were not acknowledged."""
    downtime_max_ms: float | None = None
    """Outage after a lost disk or a `restore`, until clients and all services work again."""
    given_up_writes_max: int | None = None
    """Number of acknowledged writes that one `restore` or `recover` gives up."""
    given_up_time_max_ms: float | None = None
    """Time from the first to the last of these writes."""


class Abort(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Conditions that abort the drill. All its faults are then removed immediately."""

    unavailable_ms: float | None = None
    """Abort if clients cannot write for this long."""
    command: tuple[str, ...] = ()
    """Abort if this command fails, for example a query to your monitoring system."""
    every_ms: float = 5_000.0
    """Interval between runs of the command, and also its timeout."""


class ClusterPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Run the drill on a new cluster, which is deleted afterwards."""

    nodes: int = 3
    """Number of nodes."""
    settings: dict[str, str] = {}
    """Options of `conclave up`, such as `{election-timeout: 300ms}`."""


class KubernetesPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A Kubernetes control plane. `kubernetes: true` uses the defaults.

    It is ready before `setup` runs. Steps can refer to its components as the services `apiserver`,
    `controller-manager`, `scheduler` and `fake-nodes`. If the cluster already has a control plane,
    the drill uses it with its nodes and flags.
    """

    nodes: int = 1
    """Number of fake nodes: `fake-1`, `fake-2` and so on."""
    flags: tuple[str, ...] = ()
    """Extra flags for kube-apiserver, such as `--feature-gates=…`."""
    bin: str = ""
    """Directory of the Kubernetes binaries. Default: the same as for `conclave kube up`."""
    install: tuple[str, ...] = ()
    """Manifests to apply before `setup`: files, directories, kustomizations, Helm charts, or
    commands that print manifests."""
    images: dict[str, str] = {}
    """Patterns for images, each with a local program that runs in their pods, such as
    `{"*/etcd:*": etcd}`. The services reach these pods, and no other machine."""
    controllers: bool | None = None
    """`false` starts only the API server, without a controller manager, a scheduler or nodes.
    Default: `true`, except in the search of an envtest suite."""

    @property
    def fake_nodes(self) -> int:
        """The number of nodes to start."""
        return 0 if self.controllers is False else self.nodes


class AcceptEntry(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A known finding of `conclave explore`. `accept` is a list of such entries."""

    reason: str
    """Why the finding is accepted."""
    symptom: str
    """How its runs fail. `*` matches any part of one word, and `**` any words."""
    runs: tuple[str, ...]
    """Its runs, as `--only` takes them."""


class Drill(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A drill. `steps` is the only required key."""

    name: str
    """Used in the name of the report directory. Default: the file name."""
    title: str = ""
    """A one-sentence description."""
    cluster: ClusterPlan | None = None
    """Run the drill on a new cluster. Default: the running cluster."""
    kubernetes: KubernetesPlan | None = None
    """`true` adds a Kubernetes control plane. Services and steps get its KUBECONFIG."""
    seed: int = 0
    """Seed for random choices. With 0, each run gets a new seed."""
    workload: Workload = Workload()
    """The client load."""
    steady: Steady = Steady()
    """Preconditions for the first step."""
    services: dict[str, ServicePlan] = {}
    """Your programs, by name. They run alongside the nodes during the drill."""
    setup: tuple[Step, ...] = ()
    """Commands, or `exec`, `expect`, `wait` and `sleep` steps, that prepare the cluster. They run
    after the cluster and its control plane are up, and before the other services start."""
    repeat: int = 1
    """Number of times to run the steps."""
    steps: tuple[Step, ...]
    """The steps to run, in order."""
    always: tuple[Step, ...] = (Resume(), Heal(), Start())
    """Steps that run at the end, even if the drill fails or is killed."""
    hold_fresh_ms: float = 0.0
    """Maximum time that the `fresh` check waits for all replicas to return its last value before it
    writes the next one. This keeps a lost event visible as stale data."""
    recovery_ms: float = RECOVERY_MS
    """Time for services to recover after the last step, unless their budget allows more. In a
    search, the time to recover after the fault; on Kubernetes, the time for objects to reach the
    same state as in the clean runs."""
    ignore: tuple[str, ...] = ()
    """Objects and fields that a search on Kubernetes does not compare, such as
    `Secret default/db data.password`. Only `conclave explore` uses this key."""
    faults: tuple[str, ...] | None = None
    """The faults of a search, or `all` or `none`. Default: crash, lost, reject, delay, gap, pause
    and down. In a file, only `conclave explore` uses this key."""
    properties: tuple[str, ...] = ()
    """The properties of a controller that a search checks without a fault: `standard`, `all`, or
    some of alive, quiet, updates, cleanup and repair. Only `conclave explore` uses this key."""
    fail_on: tuple[str, ...] = ()
    """Texts that show a wrong result. A step that fails with one of them in its output fails the
    run, and is not retried. Only `conclave explore` uses this key."""
    allow_error: tuple[str, ...] = ()
    """Texts that show the injected error. A `test` that fails after the fault with one of them in
    its output is not a finding, unless `fail_on` matches too. Only `conclave explore` uses this
    key."""
    accept: tuple[AcceptEntry, ...] = ()
    """Findings that do not fail a search. Only `conclave explore` uses this key."""
    jobs: str = ""
    """Number of runs that a search performs side by side, or `auto`. Default: 1. Only
    `conclave explore` uses this key."""
    budget: Budget = Budget()
    """Limits on the drill's impact."""
    abort: Abort = Abort()
    """Conditions that abort the drill."""
