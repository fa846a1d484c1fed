"""Starts, kills and watches the services of a run.

A service that exits after the fault is restarted, as an init system would do, unless its plan says
otherwise.
"""

from __future__ import annotations

import time
from collections.abc import Container, Mapping
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final, NamedTuple, NoReturn, cast

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.log_file import failure_lines, lines_before
from conclave.cluster.management.params import MILLISECONDS_MAX
from conclave.cluster.model.document import Event, Exit, ServiceDocument, exit_reason, service_rows
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.service_settings import ServiceSettings
from conclave.tools.drill.judge.service import is_death
from conclave.tools.drill.plan.service import ReadyPlan, replicas_of, service_order, settings_of
from conclave.tools.explore.model.result import Failed, OwnExit
from conclave.tools.explore.model.scenario import Scenario, given_timeout_ms
from conclave.tools.explore.model.waits import (
    SERVICE_POLL_MS,
    START_S,
    START_SLOWDOWN,
)
from conclave.tools.explore.run.timeline import TimeLimits
from conclave.tools.kube.stand_in.report import read_report
from conclave.tools.settings.stand_in import READY_MS
from conclave.tools.terminal.view.trace_marks import time_ms_of

LOG_LINES: Final = 8
RESTARTABLE: Final = frozenset({"exited", "backoff", "failed"})


class End(NamedTuple):
    """A process has ended."""

    time_ms: float
    replica: str
    is_own: bool
    """Neither the fault nor a step has ordered it."""


def service_settings(scenario: Scenario, variables: Mapping[str, str]) -> list[ServiceSettings]:
    """Return the settings of the services in the order of their start.

    Raises:
        BadRequest: one cannot work.
    """
    plans = scenario.drill.services
    return [
        settings_of(
            name,
            plan
            if (plan := plans[name]).group
            else replace(
                plan,
                env={**variables, **plan.env},
                restart=plan.restart or "always",
                trace=plan.trace is not False,
            ),
        )
        for name in service_order(plans)
    ]


class Services:
    """The services of one run. Methods raise `Failed` for the program's failures.

    Args:
        usual_ready_s: `ready_s` of a clean run.
    """

    def __init__(
        self,
        scenario: Scenario,
        client: ClusterClient,
        limits: TimeLimits,
        usual_ready_s: Mapping[str, float],
    ) -> None:
        self._plans = scenario.drill.services
        self._owners = scenario.owners
        self._is_one_shot = scenario.is_one_shot
        self._stop_ms = scenario.server.stop_ms
        self._client = client
        self._usual_ready_s = usual_ready_s
        self._limits = limits
        self._elected = {
            each
            for name, plan in self._plans.items()
            if plan.leads
            for each in plan.group or replicas_of(name, plan)
        }
        """Replicas whose roles depend on the order of their first requests."""
        self._launched_s: dict[str, float] = {}
        self.ready_s: dict[str, float] = {}
        """How long each replica took to become ready for the first time."""

    def launch(self, replica: str, most_s: float) -> None:
        """Start a replica for the first time, and wait up to `most_s` until it is ready."""
        self._launched_s[replica] = time.monotonic()
        self.start(replica)
        self._await_ready(replica, most_s)

    def await_ready(self) -> None:
        """Wait until all services are ready, but those that a step has stopped."""
        for replica, launched_s in self._launched_s.items():
            self._await_ready(replica, inf)
            self.ready_s.setdefault(replica, time.monotonic() - launched_s)

    def running(self) -> frozenset[str]:
        """Return the replicas that are running."""
        rows = self._client.status()["services"]
        return frozenset(row["name"] for row in rows if row["state"] == "running") & {*self._owners}

    def pids(self, replicas: Container[str]) -> list[int]:
        """Return the processes of these replicas."""
        rows = self._client.status()["services"]
        return [row["pid"] for row in rows if row["name"] in replicas and row["pid"]]

    def row(self, name: str) -> ServiceDocument:
        """Return the status of a service or a replica."""
        return service_rows(self._client.status())[name]

    def has_sessions(self, replica: str) -> bool:
        """Whether all leases of a replica stand for its process, and none for data."""
        return self._is_one_shot or replica in self._elected

    def start(self, replica: str) -> None:
        """Start a replica, and do not wait for it."""
        self._client.start([replica], wait=False)

    def kill(self, replica: str) -> None:
        """Kill a replica. The late restart keeps its restart policy from acting."""
        self._client.kill([replica], restart_after_ms=MILLISECONDS_MAX)

    def restart(self, replica: str) -> None:
        """Start a replica that was killed, unless a step was stopping it."""
        if not self._is_one_shot and self.row(replica)["state"] in RESTARTABLE:
            self.start(replica)

    def reaches(self, replica: str, state: str, timeout_ms: int = SERVICE_POLL_MS) -> bool:
        """Wait for a state of `conclave wait`, and return whether it was reached in time."""
        with suppress(WaitTimeout):
            self._client.wait(f"service {replica}={state}", timeout_ms=timeout_ms)
            return True
        return False

    def check_exits(self) -> None:
        """Check that each replica that has exited by itself may do so."""
        for death in [] if self._is_one_shot else self._deaths():
            self._check_exit(death["node"], cast(Exit, death))

    def starts(self) -> list[tuple[float, str]]:
        """Return the time and the replica of each start."""
        events = (each for each in self._events() if each["type"] == "service.starting")
        return [(time_ms_of(each), each["node"]) for each in events]

    def ends(self) -> list[End]:
        """Return the end of each process."""
        events = (each for each in self._events() if each["type"] == "service.exited")
        return [End(time_ms_of(each), each["node"], is_death(each)) for each in events]

    def exits(self) -> list[OwnExit]:
        """Return the exits that neither the fault nor a step has ordered."""
        return [
            OwnExit(
                time_ms_of(each),
                each["node"],
                exit_reason(cast(Exit, each)),
                tuple(lines_before(self._log_path(each["node"]), each["log_offset"], LOG_LINES)),
            )
            for each in self._deaths()
        ]

    def log_of(self, replica: str) -> list[str]:
        """Return the end of a replica's log, with its panics and exceptions."""
        return failure_lines(self._log_path(replica), LOG_LINES)

    def stop_all(self) -> None:
        """Stop the services. They get a moment to remove what they have outside of `TMPDIR`."""
        self._client.stop(list(self._owners), timeout_ms=self._stop_ms)

    def _log_path(self, replica: str) -> Path:
        return Path(self._client.logs([replica])[replica])

    def _events(self) -> list[Event]:
        return [each for each in self._client.events() if each.get("node") in self._owners]

    def _deaths(self) -> list[Event]:
        return list(filter(is_death, self._events()))

    def _await_ready(self, replica: str, most_s: float) -> None:
        """Wait for a replica, and give up without a failure after `most_s`."""
        limits, began_s = self._limits, time.monotonic()
        while not self.reaches(replica, "running") and time.monotonic() - began_s < most_s:
            limits.sleep(0)  # the search may have ended the run
            row = self.row(replica)
            if (ended := row["exit"]) is not None and not ended["expected"]:
                self._check_exit(replica, ended)
                if ended["code"] == 0 and row["state"] == "exited":
                    return  # it has done its work
            if row["state"] == "stopped":
                return
            limit_s = self._ready_limit_s(replica)
            if limits.exceeds(limits.waited_s(began_s), limit_s):
                self._fail_to_start(replica, row, limit_s)
            if row["state"] == "failed" and limits.over.is_set():
                self.start(replica)  # its restarts were used up during the fault

    def _ready_limit_s(self, replica: str) -> float:
        """After the fault, the usual time of a start is added to that for the recovery."""
        plan = self._plans[self._owners[replica]]
        given_ms = given_timeout_ms(plan.ready or ReadyPlan())
        if given_ms is not None:
            return given_ms / 1e3
        if not self._limits.injected.is_set():
            return READY_MS / 1e3 if plan.deployment else START_S
        return self._limits.usual_s + START_SLOWDOWN * self._usual_ready_s.get(replica, 0.0)

    def _check_exit(self, replica: str, ended: Exit) -> None:
        policy = self._plans[self._owners[replica]].restart
        if policy == "never" and ended["code"] != 0:
            line = self._exit_line(replica, ended)
            facts = line.removeprefix(f"{replica}: ")
            raise Failed("exits", f"{self._owners[replica]} exits", line, facts=facts)
        if policy is None and not self._limits.injected.is_set():
            raise Failed(
                "exits",
                f"{self._owners[replica]} exits without a fault",
                self._exit_line(replica, ended),
                *self._start_hint(replica),
            )

    def _exit_line(self, replica: str, ended: Exit) -> str:
        return "\n".join([f"{replica}: {exit_reason(ended)}", *self.log_of(replica)])

    def _fail_to_start(self, replica: str, row: ServiceDocument, limit_s: float) -> NoReturn:
        raise Failed(
            "not-ready",
            f"{self._owners[replica]} does not become ready",
            f"{replica} is {row['state']} after {limit_s:.3g} s",
            *self.log_of(replica),
            *self._start_hint(replica),
        )

    def _start_hint(self, replica: str) -> list[str]:
        """A stand-in knows what its pod lacks. After a fault, that is not the cause."""
        if self._limits.injected.is_set():
            return []
        hint = read_report(self._client.status(), replica).hint
        return [] if hint is None else [hint]
