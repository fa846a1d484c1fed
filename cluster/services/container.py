"""Finds a running container, and the commands that control it, so that it can be a service.

An *engine* is docker or podman here. conclave runs the engine's own command, as the user would. It
creates, changes and removes no container. Both engines have the commands, options and fields that
are used here, except those of `info`. The program `docker` may be podman under another name, or
speak to podman's socket.

Sources: `docker container --help` and podman-container(1), with the pages of their commands.
"""

from __future__ import annotations

import asyncio
import re
import shlex
import shutil
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from conclave.cluster.host.places import parse_json
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.process.attendant import SINCE, Outside
from conclave.cluster.process.shell import CommandFailed, Shell
from conclave.cluster.services.published_port import first_port, unordered_ports
from conclave.cluster.settings.reach import ENGINE_NAMES

ENGINES = ("docker", "podman")
REFERENCE = re.compile(rf"(?:({'|'.join(ENGINES)}):)?([a-zA-Z0-9][a-zA-Z0-9_.-]*)")
"""A container as the user types it: `[ENGINE:]NAME`, or an ID instead of the name."""
INFO_TEMPLATES = (
    "{{.Host.Security.Rootless}}",
    "{{.SecurityOptions}} {{.OperatingSystem}} {{.DockerRootDir}}",
)
"""Format strings for `podman info` and `docker info`. Each program refuses the other's."""
INFO_S = 10.0
PAUSED = "'{{.State.Paused}}'"
INSPECT_BYTES_MAX = 1 << 20
NAMES_SHOWN = 8
STATES = {
    "paused": ("is paused", "{engine} container unpause {name}"),
    "restarting": ("keeps restarting", "{engine} container logs {name}"),
}
"""States in which a container does not serve: the reason, and the next command."""
START_HINT = "{engine} container start {name}"


class Container(msgspec.Struct, frozen=True):
    """A container that runs."""

    engine: str
    id: str
    name: str
    removed_at_end: bool
    """Its engine removes it when it ends (`--rm`)."""
    rootless: bool
    """Its connections to this machine come from a program of the engine, not from an address of its
    own."""
    port: int
    """The first port that it publishes on this machine; 0 = none."""
    unordered_ports: tuple[int, ...] = ()
    """All published ports, if their order is unknown. `port` is then a guess."""


class Engine(NamedTuple):
    """The properties of the engine behind the program `docker` or `podman`."""

    rootless: bool
    host_name: str
    """The name by which its containers must address this machine; "" = any address works."""


async def ask(shell: Shell, text: str, **options: Any) -> str:
    """Run a command of an engine, and return its answer without the warnings beside it.

    Raises:
        CommandFailed: with all that it has printed.
    """
    quiet = f'{{ said=$({text} 2>&1 >&3) || {{ code=$?; echo "$said"; exit $code; }}; }} 3>&1'
    return await shell.run(quiet, **options)


async def describe_engine(shell: Shell, program: str) -> Engine:
    """Ask an engine about itself.

    Raises:
        CommandFailed: it does not answer.
    """
    of_podman, of_docker = (f"{program} info --format {shlex.quote(t)}" for t in INFO_TEMPLATES)
    try:
        found = await ask(shell, of_podman, limit_s=INFO_S)
    except CommandFailed:
        found = await ask(shell, of_docker, limit_s=INFO_S)
    if "Docker Desktop" in found:
        return Engine(rootless=False, host_name=ENGINE_NAMES[0])
    rootless = found == "true" or "name=rootless" in found
    # With pasta, a container has this machine's main address as its own.
    is_podman = found == "true" or found.endswith("containers/storage")
    return Engine(rootless, ENGINE_NAMES[1] if rootless and is_podman else "")


async def name_of_this_machine(environment: Mapping[str, str]) -> str:
    """The `host_name` of the first engine that answers; "" also if none does."""
    for program in ENGINES:
        if shutil.which(program, path=environment.get("PATH")):
            with suppress(CommandFailed):
                return (await describe_engine(Shell(environment=environment), program)).host_name
    return ""


async def find_container(text: str, environment: Mapping[str, str]) -> Container:
    """Find a running container.

    Args:
        text: its name or ID, such as `shop-1` or `podman:shop-1`.

    Raises:
        BadRequest: there is none, or it does not run; with the next command.
    """
    read = REFERENCE.fullmatch(text)
    if read is None:
        raise BadRequest(f"{text!r} is not a valid container name", hint="docker container ls")
    wanted, name = read.groups()
    engines = installed_engines(environment, wanted)
    shell = Shell(environment=environment)
    answers = await asyncio.gather(*(_inspect(shell, engine, name) for engine in engines))
    found = {
        answer["Id"]: (engine, answer)  # `docker` may be another name of podman
        for engine, answer in reversed([*zip(engines, answers, strict=True)])
        if isinstance(answer, dict)
    }
    if not found:
        raise BadRequest("; ".join(map(str, answers)), hint=f"{engines[-1]} container ls --all")
    if len(found) > 1:
        raise BadRequest(
            f"{' and '.join(engines)} both have a container named {name}",
            hint=f"specify the engine: {engines[0]}:{name}",
        )
    ((engine, answer),) = found.values()
    return await _running(shell, engine, await _with_order(environment, engine, answer))


def installed_engines(environment: Mapping[str, str], wanted: str | None = None) -> list[str]:
    """The engines whose command is on PATH.

    Args:
        wanted: only this one.

    Raises:
        BadRequest: there is none.
    """
    names = [wanted] if wanted else ENGINES
    found = [name for name in names if shutil.which(name, path=environment.get("PATH"))]
    if not found:
        are = "are" if len(names) > 1 else "is"
        raise BadRequest(
            f"{' and '.join(names)} {are} not installed",
            hint="install one, or add its directory to PATH",
        )
    return found


async def _inspect(shell: Shell, engine: str, name: str) -> dict[str, Any] | str:
    """Return the output of `container inspect`, or a text that says why there is none."""
    try:
        text = f"{engine} container inspect {name}"
        (found,) = parse_json((await ask(shell, text, bytes_max=INSPECT_BYTES_MAX)).encode())
    except (CommandFailed, ValueError):
        try:
            listed = await ask(shell, f"{engine} container ls --all --format '{{{{.Names}}}}'")
        except CommandFailed as failure:
            return f"{engine} is not responding: {failure.reason}"
        names = listed.split()
        more = " …" if len(names) > NAMES_SHOWN else ""
        has = (
            f"its containers are {' '.join(names[:NAMES_SHOWN])}{more}"
            if names
            else "it has no containers"
        )
        return f"container {name} not found in {engine}: {has}"
    return dict(found)


async def _with_order(
    environment: Mapping[str, str], engine: str, found: dict[str, Any]
) -> dict[str, Any]:
    """Add podman's `CreateCommand`, which shows the order of the ports. The program `docker` does
    not get that field from podman's socket."""
    has_podman = shutil.which("podman", path=environment.get("PATH"))
    if engine != "podman" and has_podman and unordered_ports(found):
        same = await _inspect(Shell(environment=environment), "podman", found["Id"])
        if isinstance(same, dict):
            return found | {"Config": same.get("Config")}
    return found


async def _running(shell: Shell, engine: str, found: Mapping[str, Any]) -> Container:
    name, status = found["Name"].removeprefix("/"), found["State"]["Status"]
    if status != "running":
        reason, hint = STATES.get(status, (f"is not running ({status})", START_HINT))
        raise BadRequest(f"container {name} {reason}", hint=hint.format(engine=engine, name=name))
    try:
        rootless = (await describe_engine(shell, engine)).rootless
    except CommandFailed as failure:
        raise BadRequest(
            f"{engine} is not responding: {failure.reason}", hint=f"{engine} info"
        ) from failure
    return Container(
        engine=engine,
        id=found["Id"],
        name=name,
        removed_at_end=found["HostConfig"]["AutoRemove"],
        rootless=rootless,
        port=first_port(found),
        unordered_ports=unordered_ports(found),
    )


async def present_port(container: Container, environment: Mapping[str, str]) -> int:
    """The first published port now; 0 = unknown. docker chooses a random one at each start."""
    found = await _inspect(Shell(environment=environment), container.engine, container.name)
    if not isinstance(found, dict):
        return 0
    return first_port(await _with_order(environment, container.engine, found))


def commands_of(container: Container) -> Outside:
    """Return the shell commands that control a container.

    They use its name, not its ID, because `compose up` may replace it by a new one.
    """
    engine, name = f"{container.engine} container", container.name
    # The process ID is that of another machine if the engine runs there, such as docker's on macOS.
    check = f"""\
found=$({engine} inspect --format '{{{{.State.Pid}}}} {{{{.ID}}}}' {name} 2>/dev/null) || {{
{container.engine} info >/dev/null || exit 255
exit 1
}}
set -- $found
[ "$1" -gt 0 ] || exit 1
grep -qs "$2" "/proc/$1/cgroup" && echo "$1"
exit 0"""
    ends = not container.removed_at_end
    return Outside(
        check=check,
        start=f"{engine} start {name} >/dev/null" if ends else "",
        stop=f"{engine} stop {name}" if ends else "",
        # No other signal: docker would take it for a stop, and not start the container at boot.
        kill=f"{engine} kill {name}" if ends else "",
        pause=f"{engine} pause {name}",
        resume=f"{engine} unpause {name}",
        is_paused=f'[ "$({engine} inspect --format {PAUSED} {name} 2>/dev/null)" = true ]',
        wait=f"exec {engine} wait {name} 2>/dev/null",
        logs=f"exec {engine} logs --follow --since {SINCE} {name}",
        reason=f"{container.engine} removes it when it exits; run it without --rm, or pause it",
    )
