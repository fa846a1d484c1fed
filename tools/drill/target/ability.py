"""Says which steps and drills a target can do, and which permission they need. Pure.

A *target* is an etcd that others run. Its file gives each member commands for *actions* such as
`kill`. The step `kill: leader` needs `kill`, and `start` to undo it, on every member that may lead.
The *permission* lists the faults and writes that the user has to agree to.

This module refuses a drill early, and names the step. What a running drill may do is decided by
`cluster.client.permission`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from conclave.cluster.client.permission import COMPACTION_HINT, Permission
from conclave.cluster.model.errors import ClusterError, Unsafe
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.selector import Candidate, resolve_all
from conclave.cluster.model.state import State
from conclave.tools.drill.plan.program import programs_of
from conclave.tools.drill.run.script import Script
from conclave.tools.drill.target.preset import UNDO
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.data_loss import compacts
from conclave.tools.scenario.plan.drill import ClusterPlan, Drill
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.service import part_of
from conclave.tools.scenario.plan.step import (
    Add,
    Command,
    Compact,
    Defrag,
    Failpoint,
    Kill,
    Link,
    Partition,
    Pause,
    Promote,
    Recover,
    Remove,
    Replace,
    Restart,
    Restore,
    Slow,
    Snapshot,
    Step,
    Stop,
    Transfer,
    single_steps,
    step_name,
)
from conclave.tools.scenario.plan.validate import FIXED_RANDOM

Abilities = Mapping[str, Collection[str]]
"""Name of a member → the actions that it has commands for."""
ACTION: Final[Mapping[type[Step], str]] = {
    Kill: "kill",
    Stop: "stop",
    Restart: "stop",
    Pause: "pause",
    Partition: "cut",
}
BY_REQUEST: Final[tuple[type[Step], ...]] = (Transfer, Defrag)
"""Faults that need no command, because they are requests of etcd's API."""
WITHOUT_TARGET: Final = Hint(command("drill.run"), ", without --target")
SUPPORTED: Final = Hint(command("target.check"), " shows what the target supports")
AS_ETCD: Final = frozenset({"engine", "leader-loss", "client-links"})
"""Settings that only make a local cluster resemble a real etcd, so a target does not need them."""
SIGNALS: Final = ("sigkill", "kill")
NEVER: Final[Mapping[type[Step], str]] = {
    **dict.fromkeys((Add, Promote, Remove, Replace), "a target's membership cannot be changed"),
    **dict.fromkeys((Snapshot, Restore, Recover), "conclave does not manage a target's data"),
    Failpoint: "failpoints are not supported on a target",
    Slow: "not supported on a target",
    Link: "a target supports only isolating a member; use 'partition'",
}
"""Steps that no target can do, and why."""


def refuse_impossible(
    drill: Drill, members: Abilities, *, quorum_loss: bool, compaction: bool = False
) -> None:
    """Refuse a drill with a step that the target cannot do.

    Args:
        quorum_loss: whether steps may take the quorum.
        compaction: whether steps may compact the history.

    Raises:
        BadDrill: with the step, the reason, and the next command.
    """
    if drill.kubernetes:
        raise BadDrill(
            "kubernetes: a control plane would write to the target's keys",
            hint=WITHOUT_TARGET,
        )
    plan = drill.cluster or ClusterPlan(nodes=len(members))
    needed = plan.settings.keys() - AS_ETCD
    if needed or plan.nodes != len(members):
        settings = ", ".join(sorted(needed)) or f"{plan.nodes} nodes"
        raise BadDrill(
            f"the drill requires a dedicated cluster ({settings})",
            hint=Hint(command("drill.run", drill.name), ", without --target"),
        )
    for name, service in drill.services.items():
        if part_of(service):
            raise BadDrill(
                f"services.{name}: a control plane would write to the target's keys",
                hint=WITHOUT_TARGET,
            )
    if isinstance(drill, Script) and (
        lacking := {*(drill.faults or ())} - _script_faults(drill, members).keys()
    ):
        raise BadDrill(
            f"faults: the target has no command for {', '.join(sorted(lacking))}",
            hint=SUPPORTED,
        )
    for path, step in _steps_of(drill):
        if isinstance(step, Compact) and not compaction:
            raise BadDrill(
                f"{path} compact: other clients may need the key history",
                hint=COMPACTION_HINT,
                data={"key": path},
            )
        if why := _impossible(step, members, drill.services):
            raise BadDrill(
                f"{path} {describe_step(step)}: {why}",
                hint=SUPPORTED,
                data={"key": path},
            )
        if not quorum_loss and _takes_quorum(step, members):
            raise BadDrill(
                f"{path} {describe_step(step)}: the cluster would lose quorum",
                hint="add --allow-quorum-loss if no client needs the cluster",
                data={"key": path},
            )


def _steps_of(drill: Drill) -> Iterator[tuple[str, Step]]:
    for key in ("setup", "steps", "always"):
        yield from single_steps(getattr(drill, key), key)


def _impossible(step: Step, members: Abilities, services: Collection[str]) -> str:
    """Return why the target cannot do a step; "" = it can."""
    if type(step) in NEVER:
        return NEVER[type(step)]
    match step:
        case Kill(lose_disk=True):
            return NEVER[Restore]
        case Kill(power_loss=True):
            return "power loss is not supported on a target"
        case Kill() if step.signal.lower() not in SIGNALS:
            return f"a target supports kill and stop, but not the signal {step.signal}"
        case Partition() if step.one_way or step.shape:
            return "a target supports only isolating whole members"
        case Partition() if any(len(_hit(group, members)) != 1 for group in step.groups):
            return "each group must be a single member, because `cut` isolates it from all others"
    action = ACTION.get(type(step), "")
    if not action:
        return ""
    for name in _may_hit(step, members, services):
        for needed in (action, UNDO[action]):
            if needed not in members[name]:
                undoes = f", which undoes {action!r}" if needed != action else ""
                return f"{name} has no command {needed!r}{undoes}"
    return ""


def _takes_quorum(step: Step, members: Abilities) -> bool:
    """Return whether a step by itself takes a majority of the members."""
    if type(step) not in ACTION or getattr(step, "rolling", False):
        return False
    hit = _hit(_selectors(step), members)
    return len(hit) > (len(members) - 1) // 2


def _selectors(step: Step) -> tuple[str, ...]:
    if isinstance(step, Partition):
        return tuple(selector for group in step.groups for selector in group)
    return tuple(getattr(step, "nodes", ()))


def _hit(selectors: Sequence[str], members: Abilities) -> list[str]:
    """Return the members that selectors match while all run and the first one leads. Services are
    left out."""
    nodes = [Candidate(name, State.RUNNING, leads=not n) for n, name in enumerate(members)]
    found = list[str]()
    for selector in selectors:
        try:
            found += resolve_all([selector], nodes, FIXED_RANDOM)
        except ClusterError:  # a service, or a mistake that `validate_drill` reports
            continue
    return list(dict.fromkeys(found))


def _may_hit(step: Step, members: Collection[str], services: Collection[str]) -> list[str]:
    """Return the members that a step may hit. Words such as `leader` may mean any."""
    parts = {part.strip() for selector in _selectors(step) for part in selector.split(",")}
    named = parts - {*services}
    others = [name for name in members if name not in named]
    is_last_cut_off = isinstance(step, Partition) and bool(named) and len(others) == 1
    if not parts or not named <= {*members} or is_last_cut_off:
        return list(members)
    return [name for name in members if name in named]


def _script_faults(script: Script, members: Abilities) -> dict[str, list[str]]:
    """Return the faults that a drill in Python may use, each with the members that allow it."""
    possible = {
        kind.__name__.lower(): [
            name for name in members if {action, UNDO[action]} <= {*members[name]}
        ]
        for kind, action in ACTION.items()
    } | {kind.__name__.lower(): list(members) for kind in BY_REQUEST}
    wanted = possible if script.faults is None else script.faults
    return {fault: possible[fault] for fault in wanted if possible.get(fault)}


def _faults(drill: Drill, members: Abilities) -> Iterator[tuple[str, str, list[str]]]:
    """Yield the faults of a drill: the command, its text, and the members that it may hit."""
    if isinstance(drill, Script):
        yield from ((name, name, hit) for name, hit in _script_faults(drill, members).items())
    for _, step in _steps_of(drill):
        if isinstance(step, Command) and step.harmful:
            yield step_name(step), describe_step(step), _may_hit(step, members, drill.services)


def faults_of(drill: Drill, members: Abilities) -> Iterator[str]:
    """Yield the faults of a drill as text, each with the members that it may hit."""
    for _, text, hit in _faults(drill, members):
        yield f"{text} ({', '.join(hit)})" if hit else text


def permission_for(
    drills: Sequence[Drill],
    members: Abilities,
    *,
    quorum_loss: bool,
    compaction: bool,
    prefixes: Sequence[str] = (),
) -> Permission:
    """Return what drills need, and no more. The flags are those of `refuse_impossible`.

    Args:
        prefixes: where the user's programs may write.

    Raises:
        BadDrill: the key of a service's `fresh` may not be written.
    """
    faults: dict[str, tuple[str, ...]] = {}
    for method, _, hit in (fault for drill in drills for fault in _faults(drill, members)):
        faults[method] = tuple(dict.fromkeys((*faults.get(method, ()), *hit)))
    may_compact = any(runs_programs(drill) or compacts(drill) for drill in drills)
    permission = Permission(
        faults=faults,
        services=tuple({name: None for drill in drills for name in drill.services}),
        prefixes=tuple(dict.fromkeys(prefixes)),
        quorum_loss=quorum_loss,
        compaction=compaction and may_compact,
    )
    for name, service in (each for drill in drills for each in drill.services.items()):
        try:
            if service.fresh is not None:
                permission.check_keys(service.fresh.key.encode())
        except Unsafe as error:
            raise BadDrill(f"services.{name}.fresh: {error.message}", hint=error.advice) from error
    return permission


def runs_programs(drill: Drill) -> bool:
    """Return whether code of the user gets the endpoints of the cluster."""
    return isinstance(drill, Script) or bool(programs_of(drill))


def objection_to(drill: Drill, members: Abilities) -> str:
    """Return why a drill cannot run on a target, or which flags it needs; "" = it can."""
    try:
        refuse_impossible(drill, members, quorum_loss=True, compaction=True)
    except BadDrill as error:
        return error.message
    flags = []
    for withheld, quorum_loss in (("--allow-quorum-loss", False), ("--allow-compaction", True)):
        try:
            refuse_impossible(drill, members, quorum_loss=quorum_loss, compaction=not quorum_loss)
        except BadDrill:
            flags.append(withheld)
    return f"with {' '.join(flags)}" if flags else ""
