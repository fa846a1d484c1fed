"""Words a step as the commands that a person would type."""

from __future__ import annotations

from math import ceil
from shlex import quote
from typing import Final

from conclave.cluster.model.external import RECOVERY
from conclave.cluster.model.hints import FREE_SPACE_HINT, for_cluster
from conclave.cluster.model.repair import NextStep
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.repair.plan.situation import Situation, Space

GUIDE: Final = "as in 'Maintenance' in etcd's operations guide"
REPLACEMENT: Final = (
    "once all other members run, stop it, remove it with etcdctl member remove, and add it again "
    "without its data"
)


class Hints:
    """The hints of one situation. Where conclave may not act, they name etcd's procedure.

    Args:
        others_run: as for `for_cluster`.
    """

    def __init__(self, now: Situation, cluster: str, *, others_run: bool = False) -> None:
        self._now = now
        self._cluster = cluster
        self._option = f" -c {cluster}" if cluster != "default" or others_run else ""

    def document(self, step: Step) -> NextStep:
        return {
            "id": step.id,
            "action": step.action,
            "node": step.node,
            "finding": step.finding,
            "hint": self.of(step),
            "loses": step.loses,
            "obstacle": step.obstacle,
        }

    def of(self, step: Step) -> str:
        if step.advice:
            return for_cluster(self._cluster, step.advice, others_run=bool(self._option))
        if step.action in ("start", "replace", "recover"):
            return self._of_members(step)
        if step.action == "transfer":
            return self._either(
                f"transfer {quote(step.successor)}" if step.successor else "transfer",
                "etcdctl move-leader ID, with its ID from etcdctl member list",
            )
        if step.action == "disarm":
            force = " --force" * self._now.has_corrupt_alarm
            return self._either(f"alarm disarm{force}", "etcdctl alarm disarm")
        assert self._now.space is not None
        return self._of_space(step, self._now.space)

    def _command(self, words: str) -> str:
        return f"conclave {words}{self._option}"

    def _either(self, words: str, procedure: str) -> str:
        return self._command(words) if self._now.allows_maintenance else procedure

    def _of_members(self, step: Step) -> str:
        members = [each for each in self._now.members if step.node in (None, each.name)]
        if any(each.unmanaged for each in members) or not self._now.allows_maintenance:
            start = f"read the log of {step.node} on its machine, then start it"
            return {"start": start, "replace": REPLACEMENT}.get(step.action, RECOVERY)
        return self._command(f"{step.action} {quote(step.node)}" if step.node else step.action)

    def _of_space(self, step: Step, space: Space) -> str:
        """What loses nothing comes first, while it is not known what a compaction would free."""
        if self._now.allows_maintenance:
            disarm = f" && {self._command('alarm disarm')}" * space.has_alarm
            defrag = self._command("defrag running") + disarm  # `all` fails for a node that is down
            compact = f"{self._command('compact')} && {defrag}"
            compact += "  # discards old revisions, keeps current values"
        else:
            disarm = ", then etcdctl alarm disarm" * space.has_alarm
            defrag = f"defragment, {GUIDE}{disarm}"
            compact = f"compact and {defrag}"
        larger = "raise --quota-backend-bytes on each member"
        if self._now.runs_members:
            larger = self._command(f"up --rolling --quota-backend-bytes {_doubled(space)}")
        if step.action == "enlarge":
            return f"{larger}{disarm}; or delete keys that are not needed, then {compact}"
        if step.action == "defrag":
            return defrag
        if space.contents == "unknown" and self._now.allows_maintenance:
            compact = for_cluster(self._cluster, FREE_SPACE_HINT, others_run=bool(self._option))
        is_open = space.contents == "unknown" and not space.has_alarm
        return f"{larger}, or {compact}" if is_open else compact


def _doubled(space: Space) -> str:
    if not (mib := ceil(2 * space.quota_bytes / (1 << 20))):
        return "SIZE"
    return f"{mib}MiB" if mib % 1024 else f"{mib // 1024}GiB"
