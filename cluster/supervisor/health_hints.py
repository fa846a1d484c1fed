"""Gives each reason and warning of the health its next step. Pure.

the reason                                 its hint
came with one, such as for a certificate   that one
has a step of `cluster.repair`             the commands of that step
is a symptom of an injected fault          the command that ends the fault
is another symptom                         `conclave diagnose`
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from conclave.cluster.diagnosis.injected import (
    STALLING,
    Injection,
    described,
    remedy,
    whole_faults,
)
from conclave.cluster.diagnosis.reasons import SYMPTOMS
from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.document import HealthDocument, HealthReason
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.repair.plan.choice import OF_SPACE, Step, next_steps
from conclave.cluster.repair.plan.hints import etcdctl, hint_of, observing
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.supervisor.situation import OF_DATA, step_of

OF_QUORUM: Final = frozenset({"no-leader", "no-quorum", "no-commit"})


def add_hints(health: HealthDocument, now: Situation, faults: Sequence[Injection] = ()) -> None:
    """`faults` are the active ones."""
    advisor = _Advisor(now, faults)
    for reason in health["reasons"]:
        if "hint" not in reason:
            if reason["code"] in SYMPTOMS:
                reason["symptom"] = True
            reason["hint"] = str(advisor.for_reason(reason).on(health["cluster"]))
    for warning in health["warnings"]:
        if "hint" not in warning:  # only `quota-near` depends on the situation
            warning["hint"] = str(advisor.for_space().on(health["cluster"]))


class _Advisor:
    def __init__(self, now: Situation, faults: Sequence[Injection]) -> None:
        self._now = now
        self._faults = faults
        self._steps = next_steps(now)
        self._members = {each.name: each for each in now.members}

    def for_reason(self, reason: HealthReason) -> Hint:
        code, member = reason["code"], self._members.get(reason["member"] or "")
        if code == "alarm" and reason.get("alarm") == "NOSPACE":
            return self.for_space()
        if code == "alarm":
            return self._of_step(self._first(["replace", "disarm", "examine"]))
        if code in OF_DATA:
            return self._of_step(step_of(reason["member"], self._steps) or self._first(["examine"]))
        if member is not None and code in ("down", "paused", "starting"):
            return self._for_absent(member)
        if code in OF_QUORUM:
            return self._for_quorum()
        if faults := self._faults_behind(reason):
            return self._ending(faults)
        if member is not None and not member.has_node and code == "out-of-touch":
            return self._for_added(member)
        return observing("diagnose" if code in SYMPTOMS else "status", self._now)

    def for_space(self) -> Hint:
        return self._of_step(self._first(OF_SPACE))

    def _for_absent(self, member: Member) -> Hint:
        if step := step_of(member.name, self._steps):
            has_not_exited = member.condition == "unseen" and step.action == "start"
            return self._for_added(member) if has_not_exited else hint_of(step, self._now)
        if member.advice:
            return Hint(member.advice)
        # It starts or stops, or a restart is due.
        if not self._now.has_name:
            return observing("health", self._now)
        return command("wait", "healthy")

    def _for_added(self, member: Member) -> Hint:
        return Hint(
            f"start {member.name} with the settings that etcdctl member add printed, or remove it "
            f"with {etcdctl(self._now)} member remove ID"
        )

    def _for_quorum(self) -> Hint:
        """Absent voters come first if no quorum is left without them."""
        now = self._now
        absent = [e for e in now.voters if not e.is_running and e.condition != "unseen"]
        faults = [each for each in self._faults if each.kind not in ("exit", "pause", "client")]
        if absent and (not faults or len(now.voters) - len(absent) < now.quorum):
            return self._for_absent(absent[0])
        return self._ending(faults) if faults else observing("diagnose", now)

    def _faults_behind(self, reason: HealthReason) -> list[Injection]:
        """Those at the member, or else those that stall its leader."""
        name = reason["member"]
        if reason["code"] == "cut":
            return [each for each in self._faults if each.kind == "link"]
        if reason["code"] not in SYMPTOMS or reason["code"] == "unseen":
            return []
        faults = [each for each in self._faults if each.kind in ("link", *STALLING)]
        own = [each for each in faults if name is None or name in each.nodes]
        of_leader = [e for e in faults if e.kind != "link" and self._now.leader in e.nodes]
        return whole_faults(own or of_leader, faults)

    def _ending(self, faults: Sequence[Injection]) -> Hint:
        return Hint(remedy(faults, self._faults), f"  # ends the injected {described(faults)}")

    def _first(self, actions: Iterable[str]) -> Step | None:
        return next((each for each in self._steps if each.action in actions), None)

    def _of_step(self, step: Step | None) -> Hint:
        """Without a step of its own, a problem waits for the most urgent one."""
        step = step or next(iter(self._steps), None)
        return hint_of(step, self._now) if step else observing("status", self._now)
