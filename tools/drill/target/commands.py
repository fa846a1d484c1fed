"""Builds the commands for the members of a target (an etcd that others run) from its file. Pure.

A *preset* gives the usual commands for a unit of systemd, a container or a pod. Commands in the
file complete or replace them.
"""

from __future__ import annotations

import shlex
from typing import Final

from conclave.cluster.engine.external.machine import BY_OWNER
from conclave.cluster.process.shell import COMMAND_S
from conclave.cluster.process.shell import with_sudo as as_root
from conclave.tools.drill.target.file import LOCAL, Member, Target
from conclave.tools.drill.target.preset import (
    ACTIONS,
    Preset,
    container_preset,
    pod_preset,
    static_pod_preset,
    unit_preset,
)

SSH_OPTIONS: Final = (
    *("-o", "BatchMode=yes"),  # a question for a password would wait for ever
    *("-o", "ConnectTimeout=10"),
    *("-o", "ServerAliveInterval=5"),  # a lost connection ends after 15 s
)
BACKOFF_MAX_S: Final = 300.0
"""The kubelet waits 10 s, 20 s, 40 s and so on before it restarts a container again."""


def shell_of(member: Member) -> tuple[str, ...]:
    """Return the command that runs a text on the member's machine. The text is its last
    argument."""
    if member.via == LOCAL:
        return "/bin/sh", "-c"
    program, *words = shlex.split(member.via)
    return program, *SSH_OPTIONS, *words


def preset_of(target: Target, name: str) -> Preset:
    """Return the preset of a member. Without one, it has no commands."""
    member, place = target.members[name], target.kubernetes
    if member.unit:
        return unit_preset(member.unit)
    if member.container:
        return container_preset(member.container)
    if member.static_pod:
        return static_pod_preset(member.static_pod)
    if member.pod and place is not None:
        return pod_preset(member.pod, place.kubeconfig, place.context, place.namespace)
    return Preset({})


def own_commands(member: Member) -> dict[str, str]:
    """Return the commands that stand in the file."""
    own = {action: str(getattr(member, action)) for action in ("check", *ACTIONS)}
    return {action: text for action, text in own.items() if text}


def with_sudo(member: Member, text: str) -> str:
    """Return a command as it runs on the member's machine."""
    return as_root(text) if member.sudo else text


def commands_of(target: Target, name: str) -> dict[str, str]:
    """Return the commands for a member: action → text for /bin/sh. They include `check`."""
    member = target.members[name]
    found = preset_of(target, name).commands | own_commands(member)
    return {action: with_sudo(member, text) for action, text in found.items()}


def start_timeout_s(target: Target, name: str) -> float:
    """Return how long a member may take to run after `start`."""
    member = target.members[name]
    if member.start_timeout_ms is not None:
        return member.start_timeout_ms / 1e3
    by_itself = member.start in BY_OWNER or ((member.pod or member.static_pod) and not member.start)
    return BACKOFF_MAX_S + COMMAND_S if by_itself else COMMAND_S


def abilities_of(target: Target) -> dict[str, frozenset[str]]:
    """Return the actions that each member has commands for."""
    return {name: frozenset(commands_of(target, name)) for name in target.members}
