"""Says in which state a drill has left a target (an etcd that others run), and which commands
repair it."""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress

from conclave.cluster.client.permission import KEYS, LOCK_KEY
from conclave.cluster.engine.target_access import delete_own_keys
from conclave.node.client.etcd_client import ClientError
from conclave.tools.drill.report.document import MemberState, TargetState
from conclave.tools.drill.target.commands import commands_of
from conclave.tools.drill.target.file import LOCAL, Target
from conclave.tools.drill.target.survey import LiveMember, access_to, folder_of, survey
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.secret.hiding import hide_variables

BEFORE_START = "only if it has its store, and no --force-new-cluster"


def final_state(target: Target, before: Sequence[LiveMember]) -> TargetState:
    """Delete the keys of the drill's code, and look at all members.

    Args:
        before: the members before the drill.
    """
    with suppress(ClientError):  # the keys are then reported
        access_to(target, before).ask(delete_own_keys)
    state = state_of(target, before, survey(target))
    if state.troubles:  # an election may be under way
        time.sleep(1.0)
        state = state_of(target, before, survey(target))
    return state


def state_of(
    target: Target, before: Sequence[LiveMember], after: Sequence[LiveMember]
) -> TargetState:
    """Compare the members before and after a drill. Pure."""
    troubles, repairs = list[str](), list[str]()
    for member in after:
        if member.error:
            troubles.append(f"{member.name} is unavailable: {member.error}")
            repairs += _undo_commands(target, member.name)
    if any(each.listed and each.listed.keys() != {old.id for old in before} for each in after):
        troubles.append("the cluster's membership has changed")
        repairs.append(etcdctl(target, "member list"))
    alarms = sorted({alarm for member in after for alarm in member.alarms})
    troubles += [f"active alarm: {alarm}" for alarm in alarms]
    if "NOSPACE" in alarms:
        revision = max(member.revision for member in after)
        repairs.append(
            f"{etcdctl(target, f'compact {revision}')}  # removes the history of all keys"
        )
        repairs += [etcdctl(target, "defrag"), etcdctl(target, "alarm disarm")]
    elif alarms:
        repairs.append(etcdctl(target, "alarm list"))
    counted = [member for member in after if member.keys is not None]
    left = _left_keys(before, counted)
    if left:
        troubles.append(f"{len(left)} of the drill's keys were not deleted")
        repairs += [
            etcdctl(target, f"del --prefix {each}") for each in sorted({*map(folder_of, left)})
        ]
    hide = hide_variables(variables_in(target))
    return TargetState(
        members=tuple(MemberState(name=each.name, role=each.role) for each in after),
        alarms=tuple(alarms) if any(member.id for member in after) else None,
        keys_left=len(left) if counted else None,
        troubles=tuple(troubles),
        repairs=tuple(map(hide, repairs)),
    )


def _left_keys(before: Sequence[LiveMember], after: Sequence[LiveMember]) -> set[bytes]:
    """Return the keys that this drill has left. Keys in folders that existed before belong to an
    earlier drill, or to `conclave check`."""
    earlier = {folder_of(key) for member in before for key in member.keys or ()}
    return {
        key
        for member in after
        for key in member.keys or ()
        if key.startswith(KEYS) and key != LOCK_KEY and folder_of(key) not in earlier
    }


def _undo_commands(target: Target, name: str) -> Iterator[str]:
    """Yield all commands that undo a fault. None of them harms a member without that fault,
    except for a start that the gate would refuse."""
    commands, via = commands_of(target, name), target.members[name].via
    for action in ("start", "resume", "restore"):
        if (text := commands.get(action, ":")) not in (":", "true"):
            line = text if via == LOCAL else f"{via} {shlex.quote(text)}"
            yield f"{line}  # {BEFORE_START}" if action == "start" else line


def etcdctl(target: Target, command: str) -> str:
    """Return a command of etcdctl, with the endpoints, certificates and user of a target."""
    endpoints = ",".join(member.endpoint for member in target.members.values())
    files = {name: getattr(target.tls, name, "") for name in ("cacert", "cert", "key")}
    options = {"endpoints": endpoints, **files, "user": target.user}
    words = [f"--{name}={value}" for name, value in options.items() if value]
    return f"etcdctl {shlex.join(words)} {command}"
