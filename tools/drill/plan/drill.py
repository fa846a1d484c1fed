"""A drill as a value: its load, its steps, and what it may cost.

Durations are milliseconds, sizes bytes, rates per second, shares parts of one. `file` reads these
values from YAML. The docstrings of the fields are the text of `docs/reference/drill-files.md`.
"""

from __future__ import annotations

import msgspec

from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.service import ServicePlan
from conclave.tools.drill.plan.step import Heal, Resume, Start, Step

OPERATIONS_PER_SECOND_MIN = 100.0
"""With less load, a history without a violation proves little."""
RECOVERY_MS = 15_000.0


class Workload(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The load that clients put on the cluster during the drill.

    Each client sends at a fixed rate, without waiting for answers, and never retries. It uses one
    endpoint. One more writer and one more reader turn to the next endpoint after an error; their
    outages are what the report calls unavailable.
    """

    writers: int = 4
    """Clients that write, spread over the endpoints."""
    rate: float = 400.0
    """Writes of all writers together."""
    keys: int = 64
    """Number of keys."""
    value_bytes: int = 128
    """Size of each value."""
    mix: bool = True
    """Also send transactions, deletions and compare-and-swaps; `false` = plain puts."""
    linearizable: float = 100.0
    """Linearizable reads."""
    serializable: float = 50.0
    """Serializable reads, which a member answers by itself."""
    watchers: int = 2
    """Watchers of all keys. They resume at another endpoint if their stream breaks."""
    leases: int = 2
    """Clients that grant leases, keep them alive and let them end."""
    timeout_ms: float = 1_000.0
    """A client gives up after this time. The outcome of its request is then unknown."""

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            value = getattr(self, name)
            needed = name in ("keys", "timeout_ms")
            if not isinstance(value, int | float) or value < 0 or (needed and not value):
                raise BadDrill(f"workload: {name} cannot be {value!r}")


class Steady(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What must hold before the first step. Otherwise, no step runs and the drill is void."""

    for_ms: float = 2_000.0
    """The cluster has to be steady for this long."""
    write_p99_max_ms: float | None = None
    """Highest 99th percentile of the latency of writes."""
    operations_min: float = OPERATIONS_PER_SECOND_MIN
    """Fewest acknowledged operations."""
    patience_ms: float = 15_000.0
    """Give up after this time."""


class Budget(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What the drill may cost. Without a value, there is no limit.

    Lost or duplicated writes and stale reads are never allowed and need no budget.
    """

    unavailable_max_ms: float | None = None
    """The longest outage of writes, as seen by the client that fails over."""
    unavailable_p50_ms: float | None = None
    """The median outage of all faults."""
    unavailable_total_ms: float | None = None
    """All outages together."""
    recover_max_ms: float | None = None
    """From the end of a fault until all members have applied what is committed."""
    elections_max: int | None = None
    """Elections for each fault."""
    write_p99_max_ms: float | None = None
    """The 99th percentile of the latency of writes while faults are active."""
    failed_max: float | None = None
    """Share of operations that were not acknowledged."""


class Abort(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """When to end the drill early. All its faults are undone at once."""

    unavailable_ms: float | None = None
    """Clients could not write for this long."""
    command: tuple[str, ...] = ()
    """A command of yours, such as a query to your monitoring. Its exit code has to stay 0."""
    every_ms: float = 5_000.0
    """Time between two runs of the command, which is also its time limit."""


class ClusterPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Run the drill on a new cluster, which is deleted afterwards."""

    nodes: int = 3
    """Number of nodes."""
    settings: dict[str, str] = {}
    """Options of `conclave up`, such as `{election-timeout: 300ms}`."""


class KubernetesPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A Kubernetes control plane. `kubernetes: true` chooses all defaults.

    It is ready before `setup`. Its parts are the services `apiserver`, `controller-manager`,
    `scheduler` and `fake-nodes`, which steps can name. If the cluster has a control plane already,
    the drill uses that one as it is.
    """

    nodes: int = 1
    """Number of fake nodes: `fake-1`, `fake-2` and so on."""
    flags: tuple[str, ...] = ()
    """More flags for kube-apiserver, such as `--feature-gates=…`."""
    bin: str = ""
    """The directory with the programs of Kubernetes. Default: where `conclave kube up` looks."""


class Drill(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A drill. `steps` is the only key that it needs."""

    name: str
    """Part of the report's folder name. Default: the name of the file."""
    title: str = ""
    """What the drill shows, in one sentence."""
    cluster: ClusterPlan | None = None
    """Run the drill on a new cluster. Default: the running cluster."""
    kubernetes: KubernetesPlan | None = None
    """`true` gives the drill a Kubernetes control plane. Services and steps get its KUBECONFIG."""
    seed: int = 0
    """Seed of all random choices; 0 = a new one for each run."""
    workload: Workload = Workload()
    """The load."""
    steady: Steady = Steady()
    """What must hold before the first step."""
    services: dict[str, ServicePlan] = {}
    """Your own programs, by name. They run beside the nodes during the drill."""
    setup: tuple[Step, ...] = ()
    """Commands that prepare the cluster, and steps `exec`, `expect`, `wait` and `sleep`. They run
    when the cluster and its control plane are up, before the other services start."""
    repeat: int = 1
    """How often to run the steps."""
    steps: tuple[Step, ...]
    """What to do."""
    always: tuple[Step, ...] = (Resume(), Heal(), Start())
    """Steps that run at the end, even if the drill fails or is killed."""
    hold_fresh_ms: float = 0.0
    """The check `fresh` waits with its next value until all replicas have shown the last one, for
    this long at most. So a lost event stays visible as stale data."""
    recovery_ms: float = RECOVERY_MS
    """After the last step, services have this long to recover, unless their budget allows more.
    In a search on Kubernetes, objects have this long to become what they were in the clean runs."""
    ignore: tuple[str, ...] = ()
    """Objects and fields that a search on Kubernetes does not compare, such as
    `Secret default/db data.password`. Only `conclave explore` uses this key."""
    budget: Budget = Budget()
    """What the drill may cost."""
    abort: Abort = Abort()
    """When to end the drill early."""
