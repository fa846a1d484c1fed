"""Words a step as the commands that a person would type.

Where conclave may not act, the hint names etcd's own procedure instead.
"""

from __future__ import annotations

from math import ceil
from typing import Final

from conclave.cluster.model.external import ETCDCTL, RECOVERY
from conclave.cluster.model.hints import (
    DEFRAG,
    FREE_SPACE,
    FREE_SPACE_HINT,
    Hint,
    command,
    either,
    joined,
    separated,
    then,
)
from conclave.cluster.model.repair import NextStep
from conclave.cluster.repair.plan.choice import OBSERVED, OF_SPACE, Step, next_steps
from conclave.cluster.repair.plan.situation import Situation, Space
from conclave.wording import listed

GUIDE: Final = "as in 'Maintenance' in etcd's operations guide"


class Hints:
    """The hints of one situation, as text that names the cluster."""

    def __init__(self, now: Situation, cluster: str) -> None:
        self._now = now
        self._cluster = cluster

    def document(self, step: Step) -> NextStep:
        return {
            "id": step.id,
            "action": step.action,
            "node": step.node,
            "finding": step.finding,
            "hint": self.of(step),
            "loses": step.loses or "",
            "obstacle": step.obstacle or "",
        }

    def of(self, step: Step) -> str:
        return str(hint_of(step, self._now).on(self._cluster))


def hint_of(step: Step, now: Situation) -> Hint:
    """The hint of a step as a value, for an error."""
    if step.advice:
        return Hint(step.advice)
    hint = _for_action(step, now)
    if step.obstacle != OBSERVED or step.action not in OF_SPACE or not now.has_name:
        return hint
    permission = command("connect", allow_maintenance=True)
    return Hint(hint, "; or let conclave do that: ", then(permission, FREE_SPACE))


def etcdctl(now: Situation) -> str:
    """The beginning of an etcdctl command that reaches only this cluster."""
    return joined(["etcdctl", "--endpoints", ",".join(now.endpoints)]) if now.endpoints else ETCDCTL


def observing(method: str, now: Situation) -> Hint:
    """A command that only reads, and so also works on a cluster without a name."""
    return command(method, endpoints=None if now.has_name else ",".join(now.endpoints))


def _for_action(step: Step, now: Situation) -> Hint:
    match step.action:
        case "start" | "replace" | "recover":
            return _for_members(step, now)
        case "transfer":
            return _for_transfer(step, now)
        case "disarm":
            return _for_alarm(now)
    assert now.space is not None
    return _for_space(step, now.space, now)


def _for_members(step: Step, now: Situation) -> Hint:
    # A recovery has no node, and concerns all members.
    concerned = [each for each in now.members if step.node is None or each.name == step.node]
    is_managed = not any(each.unmanaged for each in concerned)
    if is_managed and now.allows_maintenance:
        own = command(step.action, step.node) if step.node else command(step.action)
        if step.action == "replace" and step.obstacle:
            return then(_return_of_voters(now), own)
        return own
    if step.action == "start":
        return Hint(f"read the log of {step.node} on its machine, then start it")
    if step.action == "replace":
        return Hint(
            f"once all other members run, stop it, remove it with {etcdctl(now)} member remove ID, "
            "and add it again without its data"
        )
    return Hint(RECOVERY)


def _return_of_voters(now: Situation) -> Hint:
    """What brings back the voters that are down or paused. A replacement may need their votes."""
    voters = [each.name for each in now.voters]
    starts = {e.node: e for e in next_steps(now) if e.action == "start" and e.node in voters}
    possible = [name for name in voters if name in starts and not starts[name].obstacle]
    blocked = [name for name in voters if name in starts and starts[name].obstacle]
    return then(
        *(each.advice for each in now.voters if each.condition == "away"),
        command("start", *possible) if possible else None,
        f"bring {listed(blocked)} back" if blocked else None,
    )


def _for_transfer(step: Step, now: Situation) -> Hint:
    if not now.allows_maintenance:
        return Hint(f"{etcdctl(now)} move-leader ID, with its ID from {etcdctl(now)} member list")
    if step.successor:
        return command("transfer", step.successor)
    return command("transfer")


def _for_alarm(now: Situation) -> Hint:
    if not now.allows_maintenance:
        return Hint(f"{etcdctl(now)} alarm disarm")
    return command("alarm.disarm", force=now.has_corrupt_alarm)  # CORRUPT stays without it


def _for_space(step: Step, space: Space, now: Situation) -> Hint:
    if step.action == "defrag":
        return _defragmentation(space, now)
    if step.action == "enlarge":
        larger = _with_disarming(_larger_quota(space, now), space, now)
        deletion = then("delete keys that are not needed", _compaction(space, now))
        return Hint(larger, "; or ", deletion)
    if space.contents != "unknown":
        return _compaction(space, now)
    # It is not known what a compaction would free. `repair` measures that before it discards.
    freeing = FREE_SPACE_HINT if now.allows_maintenance else _compaction(space, now)
    if space.has_alarm:
        return freeing
    # Writes still succeed, so the choice that loses nothing comes first.
    return either(_larger_quota(space, now), freeing)


def _defragmentation(space: Space, now: Situation) -> Hint:
    defragment = DEFRAG if now.allows_maintenance else Hint(f"defragment, {GUIDE}")
    return _with_disarming(defragment, space, now)


def _compaction(space: Space, now: Situation) -> Hint:
    """A compaction alone does not shrink the file, so a defragmentation follows."""
    if not now.allows_maintenance:
        return Hint("compact and ", _defragmentation(space, now))
    commands = separated(" && ", command("compact"), _defragmentation(space, now))
    return Hint(commands, "  # discards old revisions, keeps current values")


def _with_disarming(hint: Hint, space: Space, now: Situation) -> Hint:
    """NOSPACE stays active when there is space again."""
    if not space.has_alarm:
        return hint
    if not now.allows_maintenance:
        return then(hint, f"{etcdctl(now)} alarm disarm")
    if not hint.commands:
        return then(hint, command("alarm.disarm"))
    return separated(" && ", hint, command("alarm.disarm"))


def _larger_quota(space: Space, now: Situation) -> Hint:
    if not now.runs_members:
        return Hint("raise --quota-backend-bytes on each member")
    return command("up", rolling=True, quota_backend_bytes=_doubled(space.quota_bytes))


def _doubled(quota_bytes: int) -> str:
    """A placeholder if the quota is unknown."""
    mib = ceil(2 * quota_bytes / (1 << 20))
    if mib == 0:
        return "SIZE"
    if mib % 1024 == 0:
        return f"{mib // 1024}GiB"
    return f"{mib}MiB"
