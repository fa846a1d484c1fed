"""Checks the services that have `leads`: never two leaders for long, and one in the end.

A leader that was paused may go on believing that it leads for one TTL, because it counts that time
from its last renewal. A replica that was waiting has no such excuse.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from math import inf

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import Event, LeadsAnswer, service_rows
from conclave.tools.drill.judge.budget import TWO_LEADERS_MS
from conclave.tools.drill.judge.promise import (
    PauseSpan,
    PromiseRun,
    leader_spans,
    silent_leader,
    without_pauses,
)
from conclave.tools.drill.judge.service import pauses_of
from conclave.tools.drill.plan.service import ServicePlan
from conclave.tools.drill.run.service_health import replica_rows
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import LED_MS, POLL_S, STEADY_LEADER_CHECKS, STEADY_LEADER_S
from conclave.tools.explore.run.timeline import TimeLimits
from conclave.tools.settings.quantity import format_measured


class Leaders:
    """The check of one run. Methods raise `Failed`."""

    def __init__(self, scenario: Scenario, client: ClusterClient, limits: TimeLimits) -> None:
        self._plans = {name: plan for name, plan in scenario.drill.services.items() if plan.leads}
        self._client = client
        self._limits = limits
        self.longest_ms: dict[str, float] = {}
        """By service: the longest time with two leaders at the last check."""

    def await_one(self) -> None:
        """Wait until each service has exactly one leader, or no running replica."""
        for name, plan in self._plans.items():
            self._await_one(name, plan, may_be_none=False)

    def await_no_rivals(self) -> None:
        """Wait until no service has two leaders, not even one that is still excused."""
        for name, plan in self._plans.items():
            self._await_one(name, plan, may_be_none=True)

    def check_two(self) -> None:
        """Check that no service has had two leaders for longer than its budget allows."""
        for name, plan in self._plans.items():
            self._check_two(name, plan)

    def check_silence(self) -> None:
        """Check that no replica may have been a second leader unseen."""
        for name in self._plans:
            if silent := silent_leader(self._answers(name)):
                raise Failed(
                    "unknown",
                    f"two leaders of {name} cannot be ruled out",
                    f"the check 'leads' of {silent} timed out while another replica was the leader",
                )

    def _await_one(self, name: str, plan: ServicePlan, *, may_be_none: bool) -> None:
        limits, began_s = self._limits, time.monotonic()
        given_ms = plan.budget.no_leader_max_ms
        limit_s = limits.usual_s + limits.ttl_s if given_ms is None else given_ms / 1e3
        every_s = plan.leads.every_ms / 1e3 if plan.leads else 0.0
        steady_s = (
            max(STEADY_LEADER_S, STEADY_LEADER_CHECKS * every_s) if limits.over.is_set() else 0.0
        )
        since_s = None
        while True:
            self._check_two(name, plan)
            status = self._client.status()
            row = service_rows(status)[name]
            leaders, now_s = row.get("leaders", []), time.monotonic()
            if all(each["state"] == "stopped" for each in replica_rows(row, status)):
                return
            is_right = len(leaders) == 1 or (may_be_none and not leaders)
            since_s = (since_s or now_s) if is_right else None
            if since_s is not None and now_s - since_s >= steady_s:
                return
            waited_s = limits.waited_s(began_s)
            if not (leaders or may_be_none) and limits.exceeds(waited_s, limit_s):
                text = f"{name} has no leader"
                raise Failed("no-leader", text, f"there was no leader for {limit_s:g} s")
            if waited_s > limit_s + limits.usual_s + limits.ttl_s + self._allowed_ms(plan) / 1e3:
                text = f"the leader of {name} keeps changing"
                raise Failed(
                    "no-leader", text, f"no replica remained the leader for {steady_s:g} s in a row"
                )
            limits.sleep(POLL_S)

    def _check_two(self, name: str, plan: ServicePlan) -> None:
        answers, allowed_ms = self._answers(name), self._allowed_ms(plan)
        last_ms = max((sent_ms for _, sent_ms, _, _ in answers.leads), default=0.0)
        spans = [each for each in leader_spans(answers, last_ms) if each.kind == "two-leaders"]
        self.longest_ms[name] = max((each.length_ms(last_ms) for each in spans), default=0.0)
        for span in spans:
            if span.length_ms(last_ms) > allowed_ms:
                raise Failed(
                    "two-leaders",
                    f"{name} has two leaders (split brain)",
                    f"{' and '.join(span.replicas)} were leaders at the same time for more than"
                    f" {format_measured(allowed_ms)}",
                )

    def _allowed_ms(self, plan: ServicePlan) -> float:
        given_ms = plan.budget.two_leaders_max_ms
        return TWO_LEADERS_MS if given_ms is None else given_ms

    def _answers(self, name: str) -> PromiseRun:
        found = self._client.service_promises(name)
        leads = tuple((each, sent, known, yes) for each, sent, known, yes in found["leads"])
        timeouts = tuple((each, at_ms) for each, at_ms in found["timeouts"])
        run = PromiseRun(leads=leads, timeouts=timeouts)
        return without_pauses(run, self._excused(leads))

    def _excused(self, leads: Sequence[LeadsAnswer]) -> Iterator[PauseSpan]:
        events = [{**each, "at_ms": each["t_ms"]} for each in self._client.events()]
        yield from _downtimes(events)
        for pause in pauses_of(events):
            led = any(
                yes and replica == pause.replica and 0 <= pause.began_ms - known_ms < LED_MS
                for replica, _, known_ms, yes in leads
            )
            grace_ms = 1e3 * self._limits.ttl_s if led else 0.0
            yield pause._replace(ended_ms=pause.ended_ms + grace_ms)


def _downtimes(events: Sequence[Event]) -> Iterator[PauseSpan]:
    """A check that does not need the process may say that a dead replica leads."""
    since_ms = dict[str, float]()
    for event in events:
        if event["type"] == "service.exited":
            since_ms.setdefault(event["node"], event["t_ms"])
        elif event["type"] == "service.ready" and event["node"] in since_ms:
            yield PauseSpan(event["node"], since_ms.pop(event["node"]), event["t_ms"])
    yield from (PauseSpan(name, at_ms, inf) for name, at_ms in since_ms.items())
