"""Describes the machines of a target file for a supervisor, which inspects and starts members."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.cluster.engine.external.machine import Machine
from conclave.cluster.process.password import masked
from conclave.tools.drill.target.commands import own_commands, preset_of, shell_of, start_timeout_s
from conclave.tools.drill.target.file import Target
from conclave.tools.drill.target.trial import Trial
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.secret.hiding import hide_variables


def machines_of(target: Target, trials: Sequence[Trial], password: str) -> dict[str, Machine]:
    """Each member's machine, by name."""
    return {each.name: _machine(target, each, password) for each in trials}


def _machine(target: Target, trial: Trial, password: str) -> Machine:
    member, preset = target.members[trial.name], preset_of(target, trial.name)
    found = preset.commands | own_commands(member)
    commands = {key: text for key, text in found.items() if key in ("check", "stop", "start")}
    hide, refusal = hide_variables(variables_in(target)), ""
    if "stop" not in trial.actions:
        failures = "; ".join(f"{action}: {why}" for action, why in trial.failures.items())
        missing = "the target file needs its commands 'stop' and 'start'"
        refusal = trial.obstacle or failures or missing
    return Machine(
        via=hide(member.via),
        shell=shell_of(member),
        sudo=member.sudo,
        commands={
            **commands,
            "logs": str(member.logs or preset.logs),
            "version": str(member.version or preset.version),
            "settings": str(member.settings or preset.settings),
        },
        form="command" if member.settings else preset.form,
        shown={action: masked(hide(text), password) for action, text in commands.items()},
        start_timeout_s=start_timeout_s(target, trial.name),
        data_dir=str(member.data_dir),
        obstacle=trial.obstacle,
        restart_refusal=refusal,
    )
