"""Builds the command of a *stand-in*: a program in the place of a Deployment's container."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.command import SHELL
from conclave.cluster.model.service_settings.settings import Check, ServiceSettings
from conclave.start import python_command

READY_PORT: Final = "podready"
"""The name of the port that opens when the pod is ready."""
READY_MS: Final = 60_000.0
OPTIONS: Final = "--options="
HAS_ARGUMENTS: Final = re.compile(r"\$\{?@")


class FileOptions(msgspec.Struct, frozen=True, omit_defaults=True):
    """The keys `files` and `unmounted` of a service."""

    files: dict[str, str] = {}
    unmounted: tuple[str, ...] = ()


def stand_in_command(
    deployment: str,
    command: Sequence[str],
    options: FileOptions,
    service: str = "",
    variables: Iterable[str] = (),
) -> list[str]:
    """Return the words that run a command with the container's arguments and surroundings.

    Args:
        variables: the names of those that override the manifest's.
    """
    own = [deployment, service, "=".join(variables)]
    if options != FileOptions():
        own.insert(0, OPTIONS + msgspec.json.encode(options).decode())
    return python_command("conclave.tools.kube.stand_in", *own, *command)


def as_stand_in(
    settings: ServiceSettings, deployment: str, options: FileOptions, variables: Iterable[str]
) -> ServiceSettings:
    """Return the settings of a service with the key `deployment`.

    Raises:
        BadRequest: it has no command, or one that cannot take arguments.
    """
    command = settings.run
    if not command:
        raise BadRequest(
            f"service {settings.name} has 'deployment', but no 'run'",
            hint="add the local program, such as 'run: bin/manager'",
        )
    if command[:2] == (SHELL, "-c") and len(command) == 3:
        command = with_arguments(command, settings.name)
    if settings.ready is None:
        ready = Check(url=f"tcp://127.0.0.1:{{port.{READY_PORT}}}")
        settings = replace(settings, ready=ready, ready_timeout_ms=READY_MS)
    run = stand_in_command(deployment, command, options, settings.name, variables)
    return replace(settings, run=tuple(run), ports=(*settings.ports, READY_PORT))


def in_pod_network(settings: ServiceSettings, variables: Iterable[str]) -> ServiceSettings:
    """Return the settings of a service without `deployment` that has to reach pods."""
    run = stand_in_command("", settings.run, FileOptions(), settings.name, variables)
    return replace(settings, run=tuple(run))


def with_arguments(command: Sequence[str], name: str) -> tuple[str, ...]:
    """Return a shell command that passes further words on to its program.

    Raises:
        BadRequest: the shell would run these words as a command, as it does after `;` or `&`.
    """
    text = command[2]
    if not HAS_ARGUMENTS.search(text):
        text = text.rstrip()
        if re.search(r"([;&)]|[;\n]\s*(done|fi|esac|\})|\s(#|\|\s).*)$", text):
            raise BadRequest(
                f"cannot append the container's arguments to the command {text!r}",
                hint='write "$@" where they belong',
            )
        text += ' "$@"'
    return SHELL, "-c", text, name
