"""Tries the commands of a target (an etcd that others run) in a harmless form.

A drill uses only those that pass. An *action* is the name of a command, such as `kill`. A *remedy*
is the undo of a fault that waits on the member's machine, and runs if conclave dies or loses the
connection. Setting one up is tried too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from conclave.cluster.process.attendant import NO_ANSWER
from conclave.cluster.process.password import masked
from conclave.cluster.process.remedy import Remedy
from conclave.cluster.process.shell import CommandFailed, Shell
from conclave.tools.drill.target.commands import own_commands, preset_of, shell_of, with_sudo
from conclave.tools.drill.target.file import Member, Target
from conclave.tools.drill.target.preset import ACTIONS, UNDO, Preset
from conclave.tools.drill.target.programs import harmless_command
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.secret.hiding import hide_variables

ANSWER_BYTES_MAX = 1 << 20
FAILED = "conclave: failed: "


class Trial(msgspec.Struct, frozen=True, kw_only=True):
    """What the commands of one member can do."""

    name: str
    actions: tuple[str, ...] = ()
    """Actions whose harmless form worked. Each fault among them can be undone."""
    failures: Mapping[str, str] = {}
    """Action → why it would not work."""
    obstacle: str = ""
    """Why the member must not end, although the commands would work."""


def try_commands(target: Target, password: str | None = None) -> list[Trial]:
    """Try the commands of all members at the same time. `password` is as for `Shell`."""

    async def all_members() -> list[Trial]:
        return await asyncio.gather(*(_try_member(target, e, password) for e in target.members))

    hide_values = hide_variables(variables_in(target))

    def hide(text: str) -> str:
        return masked(hide_values(text), password)

    return [
        msgspec.structs.replace(trial, failures={k: hide(why) for k, why in trial.failures.items()})
        for trial in asyncio.run(all_members())
    ]


def failures_of(trials: Sequence[Trial]) -> Iterator[str]:
    """Yield the commands that would not work, each with its member."""
    for trial in trials:
        yield from (f"{trial.name}: {action}: {why}" for action, why in trial.failures.items())


def obstacles_of(trials: Sequence[Trial]) -> Iterator[str]:
    """Yield the members that must not end."""
    return (
        f"{each.name} cannot be stopped safely: {each.obstacle}" for each in trials if each.obstacle
    )


async def _try_member(target: Target, name: str, password: str | None) -> Trial:
    member, preset = target.members[name], preset_of(target, name)
    own, shell = own_commands(member), Shell(shell_of(member), password=password)
    commands = preset.commands | own
    try:
        await shell.run(with_sudo(member, commands["check"]))
    except CommandFailed as failure:
        if failure.code in (None, NO_ANSWER):
            why = f"no response via {member.via}: {failure.reason}"
        else:
            why = f"the member is not running: {failure.reason}"
        return Trial(name=name, failures={"check": why})
    harmless = {
        action: harmless_command(commands[action])
        if action in own or not preset.rights
        else preset.rights
        for action in ACTIONS
        if action in commands
    }
    try:
        await _try_remedy(shell)
        failures = await _failures(shell, member, harmless)
        obstacle = "" if preset.depends in own else await _obstacle(shell, member, preset)
    except CommandFailed as failure:
        return Trial(name=name, failures={"remedy": failure.reason})
    works = harmless.keys() - failures.keys() - ({preset.depends} if obstacle else set())
    actions = tuple(each for each in harmless if {each, UNDO.get(each, each)} <= works)
    return Trial(name=name, actions=actions, failures=failures, obstacle=obstacle)


async def _try_remedy(shell: Shell) -> None:
    remedy = Remedy(shell, ":")
    await remedy.arm()
    await remedy.dismiss()


async def _failures(shell: Shell, member: Member, harmless: Mapping[str, str]) -> dict[str, str]:
    """Run all harmless commands with one login, and return the last line of each that fails."""
    script = "\n".join(
        f"said=$( (\n{text}\n) 2>&1) || "
        f"""echo "{FAILED}{action} $(printf '%s\\n' "$said" | tail -n 1)\""""
        for action, text in harmless.items()
    )
    lines = (await shell.run(with_sudo(member, script), bytes_max=ANSWER_BYTES_MAX)).splitlines()
    found = (line.removeprefix(FAILED).partition(" ") for line in lines if line.startswith(FAILED))
    return {action: why or "the command failed" for action, _, why in found}


async def _obstacle(shell: Shell, member: Member, preset: Preset) -> str:
    if not preset.question:
        return ""
    try:
        question = with_sudo(member, preset.question)
        return preset.obstacle(await shell.run(question, bytes_max=ANSWER_BYTES_MAX))
    except CommandFailed as failure:
        return f"cannot determine whether it would restart: {failure.reason}"
