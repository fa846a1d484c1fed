"""The input of a verdict: all that was recorded of one run."""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from conclave.tools.check.history import ClockRate
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.probe.message import Recording
from conclave.tools.drill.report.document import (
    ClusterBefore,
    Injection,
    ScriptFile,
    TargetState,
)
from conclave.tools.drill.usage.evidence import Usage
from conclave.tools.scenario.measure.rollback import Rollback
from conclave.tools.scenario.plan.drill import Budget, Steady


class Run(msgspec.Struct, frozen=True, kw_only=True):
    """The recording of a run, and all else that the verdict needs. Kept on disk as run.json."""

    name: str
    title: str = ""
    seed: int
    engine: Literal["conclave", "etcd"] = "conclave"
    leader_loss: Literal["fast", "etcd", ""] = ""
    """As `Report.leader_loss`; "" = the engine has only one way to detect it."""
    nodes: int
    endpoints: dict[str, str] = {}
    before: ClusterBefore | None = None
    budget: Budget = Budget()
    steady: Steady = Steady()
    plan: str = ""
    """The drill as it was executed, as YAML."""
    environment: dict[str, Any] = {}
    began: str
    """RFC 3339, UTC."""
    recording: Recording
    steady_ms: float | None = None
    """As in `Report`."""
    injections: tuple[Injection, ...] = ()
    events: tuple[dict[str, Any], ...] = ()
    """The supervisor's events, with `at_ms`; empty for a foreign etcd."""
    logs: dict[str, tuple[str, ...]] = {}
    clock_rates: tuple[ClockRate, ...] = ()
    """Injected clock rates. The lease check allows for them."""
    services: tuple[ServiceRun, ...] = ()
    rollbacks: tuple[Rollback, ...] = ()
    exec_failed: str = ""
    """Why a command of the drill failed, which ended the steps."""
    aborted: str = ""
    """Why the steps ended early."""
    refused: bool = False
    """The steps would have ended early on any machine: the drill has a mistake, or the watchdog
    ended them."""
    void: str = ""
    """Why no step was executed."""
    slow: bool = False
    """The run is void because of low speed; all nodes ran without a fault."""
    target: TargetState | None = None
    script: ScriptFile | None = None
    command_exited_ms: float | None = None
    """As in `Report`."""
    command_exit_code: int = 0
    command_interrupted: bool = False
    """The user has ended that command."""
    usage: Usage = Usage()
    """Whether the user's programs have used the cluster."""
    trial: Trial | None = None
    """The weakness that the drill has looked for, if it is one of `conclave drill service`."""
    without_fault: str = ""
    """Why the run is void if it has no fault; "" = only its load is to be checked."""

    @property
    def acting(self) -> list[Injection]:
        """The executed steps, without the faults that had no effect."""
        return [each for each in self.injections if not each.idle]
