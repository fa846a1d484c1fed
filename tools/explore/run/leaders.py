"""Checks the services that have `leads`: never two leaders for long, and one in the end."""

from __future__ import annotations

from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.waits import LEADER_POLL_S
from conclave.tools.explore.run.rules.service import counted_answers, steady_s
from conclave.tools.explore.run.services import Services
from conclave.tools.scenario.measure.leaders import (
    TWO_LEADERS_MS,
    PromiseRun,
    leader_spans,
    silent_leader,
)
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.wording import format_measured


class Leaders:
    """The check of one run. Methods raise `Failed`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._cluster = services.cluster
        plans = services.cluster.scenario.drill.services
        self._plans = {name: plan for name, plan in plans.items() if plan.leads}
        self.longest_ms: dict[str, float] = {}
        """By service: the longest time with two leaders at the last check."""

    def await_one(self, *, may_be_none: bool = False) -> None:
        """Wait until each service has one leader. An excused second one is awaited too."""
        for name, plan in self._plans.items():
            self._await_one(name, plan, may_be_none=may_be_none)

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
        timeline, limits = self._services.timeline, self._services.limits
        began_s, right_since_s = timeline.clock.now_s(), None
        limit_s, needed_s = limits.no_leader_s(plan, timeline.phase), steady_s(plan, timeline.phase)
        # An election may take its whole limit, and then still have to outlast an excused leader.
        changes_s = (
            limit_s + limits.usual_s(timeline.phase) + limits.ttl_s + _allowed_ms(plan) / 1e3
        )
        while True:
            self._check_two(name, plan)
            rows, now_s = self._cluster.rows(), timeline.clock.now_s()
            if all(rows[it]["state"] == "stopped" for it in rows[name].get("replicas", [name])):
                return
            count = len(rows[name].get("leaders", ()))
            is_missing = count == 0 and not may_be_none
            if is_missing or count > 1:
                right_since_s = None
            else:
                right_since_s = right_since_s or now_s
                if now_s - right_since_s >= needed_s:
                    return
            waited_s = timeline.waited_s(began_s)
            if is_missing and self._services.exceeds(waited_s, limit_s):
                detail = f"there was no leader for {limit_s:g} s"
                raise Failed("no-leader", f"{name} has no leader", detail)
            if waited_s > changes_s:
                detail = f"no replica remained the leader for {needed_s:g} s in a row"
                raise Failed("no-leader", f"the leader of {name} keeps changing", detail)
            timeline.sleep(LEADER_POLL_S)

    def _check_two(self, name: str, plan: ServicePlan) -> None:
        answers, allowed_ms = self._answers(name), _allowed_ms(plan)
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

    def _answers(self, name: str) -> PromiseRun:
        found = self._cluster.promises(name)
        return counted_answers(found, self._cluster.events(), self._services.limits.ttl_s)


def _allowed_ms(plan: ServicePlan) -> float:
    given_ms = plan.budget.two_leaders_max_ms
    return TWO_LEADERS_MS if given_ms is None else given_ms
