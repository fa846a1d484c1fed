"""Prepares drills on a target: an etcd that others run, with the commands that break its members.

Before a drill begins, this module checks the target's health and runs a harmless form of each
command (a *trial*). It refuses drills that cannot work, prints the plan, and asks the user.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import KEYS, OWN_KEYS, Permission
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.drill.plan.program import programs_of
from conclave.tools.drill.report.document import TargetState
from conclave.tools.drill.run.script import Script
from conclave.tools.drill.target.ability import (
    Abilities,
    faults_of,
    permission_for,
    refuse_impossible,
    runs_programs,
)
from conclave.tools.drill.target.commands import abilities_of
from conclave.tools.drill.target.control import controlled
from conclave.tools.drill.target.ending import final_state
from conclave.tools.drill.target.file import Target, load_target
from conclave.tools.drill.target.room import history_text, lack_of_room
from conclave.tools.drill.target.survey import LiveMember, risks, survey, troubles, warnings
from conclave.tools.drill.target.trial import Trial, failures_of, obstacles_of, try_commands
from conclave.tools.drill.view.target import state_lines
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Abort, Drill
from conclave.tools.scenario.plan.step import Heal, Resume, Start
from conclave.tools.scenario.plan.validate import require_defined_services, validate_drill
from conclave.tools.scenario.plan.variable import as_written
from conclave.tools.terminal.view.table import columns, printable
from conclave.wording import format_duration

UNDO_ALL = (Resume(), Heal(), Start())
Control = AbstractContextManager[tuple[ClusterClient, Path]]


class Visit(NamedTuple):
    """Drills that can work on a target, and what they may do there."""

    drills: list[Drill]
    """The drills, with the abort limits of the target added."""
    path: Path
    target: Target
    members: list[LiveMember]
    trials: Sequence[Trial]
    abilities: Abilities
    permission: Permission

    def open(self, session: Session, yes: bool) -> tuple[Control, Callable[[], TargetState]]:
        """Print the plan and ask. Return the context in which conclave controls the members, and a
        function that returns the state of the target after a drill.

        Raises:
            Failure: the answer is no, or the cluster is no longer healthy.
        """
        drills, path, target, members, trials, abilities, permission = self
        for line in plan_lines(target, members, drills, abilities, permission, session.err.width):
            session.note(line)
        names = ", ".join(dict.fromkeys(drill.name for drill in drills))
        confirm(session, f"run {names} on the etcd of {path.name}", yes, "nothing was changed")
        if not yes:  # the question may have been open for long
            members = healthy_members(target, path, drills)
        state = partial(final_state, target, members)
        control = controlled(target, members, trials, permission, session.note)
        return telling_state(session, control, state), state


def plan_visit(drills: Sequence[Drill], options: Mapping[str, Any]) -> Visit:
    """Check drills and their target. Nothing is changed.

    Raises:
        BadDrill: the file is no target, or a step cannot work there, or may damage its data.
        Failure: the cluster is not healthy or not reached.
    """
    path = options["target"]
    flags = {"quorum_loss": options["allow_quorum_loss"], "compaction": options["allow_compaction"]}
    target = load_target(path)
    for drill in drills:
        validate_drill(drill, list(target.members))
        refuse_impossible(drill, abilities_of(target), **flags)
        require_defined_services(drill, "a target")
    members = healthy_members(target, path, drills)
    trials = try_commands(target)
    abilities = tried_abilities(trials, path, drills, flags)
    limited = [for_target(drill, target) for drill in drills]
    permission = permission_for(limited, abilities, **flags, prefixes=options["prefixes"])
    if not options["allow_data_loss"] and (risk := next(risks(members, permission.faults), "")):
        raise BadDrill(risk, hint="upgrade it to 3.5.6 or newer, or add --allow-data-loss")
    return Visit(limited, path, target, members, trials, abilities, permission)


def healthy_members(target: Target, path: Path, drills: Sequence[Drill]) -> list[LiveMember]:
    """Query the members, and return them if the cluster is fit for the drills.

    Raises:
        Failure: the cluster is not healthy, or has no room for the load.
    """
    members = survey(target)
    refuse(path, list(troubles(members)), command("target.check", str(path)))
    lacks = (lack_of_room(members, drill.workload) for drill in drills)
    refuse(path, [*filter(None, lacks)][:1], "lower workload.rate, or compact and defragment etcd")
    return members


def tried_abilities(
    trials: Sequence[Trial], path: Path, drills: Sequence[Drill], flags: Mapping[str, bool]
) -> Abilities:
    """Return, for each member, the actions whose commands have passed their trial.

    Raises:
        Failure: the commands do not reach a member.
        BadDrill: a drill needs another action.
    """
    unreached = [trial for trial in trials if "check" in trial.failures]
    refuse(path, list(failures_of(unreached)), command("target.check", str(path)))
    abilities = {trial.name: trial.actions for trial in trials}
    try:
        for drill in drills:
            refuse_impossible(drill, abilities, **flags)
    except BadDrill as error:
        why = "; ".join([*obstacles_of(trials), *failures_of(trials)])
        text = f"{error.message} that would work ({why})"
        raise BadDrill(text, hint=error.advice, data=error.data) from error
    return abilities


def refuse(path: Path, reasons: Sequence[str], hint: Hint | str) -> None:
    """Raise a `Failure` if there is a reason against drills."""
    if reasons:
        raise Failure(
            f"cannot run drills on {printable(path.name)}: {reasons[0]}",
            code=Exit.DEGRADED,
            cause="; ".join(reasons[1:]),
            hint=hint,
        )


@contextmanager
def telling_state(
    session: Session, control: Control, state: Callable[[], TargetState]
) -> Iterator[tuple[ClusterClient, Path]]:
    """Print the state of the target if an error ends a drill, whose report then lacks it."""
    began = False
    try:
        with control as opened:
            began = True
            yield opened
    except ClusterError:
        for line in state_lines(state()) if began else ():
            session.note(printable(line))
        raise


def for_target(drill: Drill, target: Target) -> Drill:
    """Add the target's abort limits to a drill, and final steps that undo all faults."""
    always = drill.always if drill.always[-3:] == UNDO_ALL else (*drill.always, *UNDO_ALL)
    return msgspec.structs.replace(drill, abort=stricter(drill.abort, target.abort), always=always)


def stricter(one: Abort, other: Abort) -> Abort:
    """Combine the abort limits of a drill and of its target. The stricter ones apply."""
    limits = [each.unavailable_ms for each in (one, other) if each.unavailable_ms is not None]
    return Abort(
        unavailable_ms=min(limits, default=None),
        command=one.command + other.command,
        every_ms=min(one.every_ms, other.every_ms),
    )


def plan_lines(
    target: Target,
    members: Sequence[LiveMember],
    drills: Sequence[Drill],
    abilities: Abilities,
    permission: Permission,
    width: int | None = None,
) -> Iterator[str]:
    """Yield what a person has to know before the drills begin."""
    yield from columns(member_rows(target, members), width)
    yield from (f"warning: {printable(text)}" for text in warnings(list(members)))
    for drill in {drill.name: drill for drill in drills}.values():
        faults = " · ".join(faults_of(drill, abilities)) or "no faults"
        if isinstance(drill, Script):
            allowed = "all faults that the target file allows: " if drill.faults is None else ""
            faults = f"Python code, which may use {allowed}{faults}"
        yield f"{printable(drill.name)}: {printable(faults)}"
        for program in programs_of(msgspec.structs.replace(drill, abort=Abort())):
            yield f"  runs your program: {printable(program)}"
        limit_ms, commands = drill.abort.unavailable_ms, drill.abort.command
        limits = (
            [] if limit_ms is None else [f"clients cannot write for {format_duration(limit_ms)}"]
        )
        limits += [f"{printable(as_written(command))} fails" for command in commands]
        yield (
            f"  aborts if {' or '.join(limits)}"
            if limits
            else "  has no abort conditions (key 'abort')"
        )
    if permission.quorum_loss:
        yield "faults may cause a loss of quorum"
    if permission.compaction:
        yield "the history of all keys may be compacted, including other clients' keys"
    yield f"conclave writes only keys under {KEYS.decode()}, and deletes them at the end"
    if any(map(runs_programs, drills)):
        yield from program_lines(permission)
    yield history_text(members, drills)


def program_lines(permission: Permission) -> Iterator[str]:
    """Yield what the user's programs may write."""
    yield f"your programs get endpoints that reject writes outside {OWN_KEYS.decode()}"
    for prefix in permission.prefixes:
        yield f"  they may also change and delete all keys under {prefix!r}; this is not undone"
    yield "  a program that connects directly to a member can write any key"


def member_rows(target: Target, members: Sequence[LiveMember]) -> list[list[str]]:
    """Return a table of the members."""
    rows = [["MEMBER", "ROLE", "ENDPOINT", "VIA", "VERSION"]]
    for member in members:
        via = printable(str(target.members[member.name].via))
        rows.append(
            [
                member.name,
                member.role or "-",
                member.endpoint,
                via,
                member.version or "-",
            ]
        )
    return rows
