"""The commands that find the traces of services, trace other programs, and set a trap."""

from __future__ import annotations

from itertools import chain

from msgspec.structs import replace

from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.services import (
    CloseTrace,
    Delivered,
    DeliverTrap,
    Named,
    OpenedTrace,
    OpenTrace,
    Released,
    ReleaseTrap,
    SetTrap,
    TracePaths,
    Traces,
    TrappedReplicas,
)
from conclave.cluster.model.digest import whole_hash
from conclave.cluster.model.errors import BadRequest, Conflict, NoSuchNode
from conclave.cluster.model.hints import command
from conclave.cluster.model.names import NAME, NODE_NAME
from conclave.cluster.model.point import Point, Trap, WritePattern

WORD_MAX = 4_096
"""Longer than the verb and the escaped key of any record."""


class TraceCommands:
    """Registers the commands."""

    def __init__(self, commands: Commands) -> None:
        self._services = commands.services
        self._engine = commands.engine
        self._taps = commands.services.taps
        commands.dispatcher.handle(Traces, self._paths)
        commands.dispatcher.handle(OpenTrace, self._open)
        commands.dispatcher.handle(CloseTrace, self._close)
        commands.dispatcher.handle(SetTrap, self._set_trap)
        commands.dispatcher.handle(ReleaseTrap, self._release_trap)
        commands.dispatcher.handle(DeliverTrap, self._deliver)

    async def _paths(self, params: Traces) -> TracePaths:
        words = (word.strip() for selector in params.services for word in selector.split(","))
        names = [name for word in words for name in self._services.select(word)]
        await self._taps.flush()
        for name in names:
            if name not in self._services and not self._has_trace(name):
                raise NoSuchNode(
                    f"service {name!r} not found",
                    hint=command("service.ls"),
                    data={"selector": name, "nodes": list(self._services.names)},
                )
        names = names or [*dict.fromkeys([*self._services.names, *self._taps.names])]
        return {
            "paths": {name: str(self._taps.path(name)) for name in names if self._has_trace(name)},
            "untraced": [name for name in names if not self._is_traced(name)],
        }

    def _has_trace(self, name: str) -> bool:
        """A service that was removed has a trace too."""
        valid = NAME.fullmatch(name) is not None
        return valid and (self._is_traced(name) or self._taps.path(name).exists())

    def _is_traced(self, name: str) -> bool:
        return self._services.is_traced(name) if name in self._services else name in self._taps

    async def _open(self, params: OpenTrace) -> OpenedTrace:
        name = self._checked(params.name)
        await self._taps.open(name, for_containers=params.containers)
        variables = self._taps.variables(name, in_container=params.containers)
        return {"name": name, "variables": variables, "path": str(self._taps.path(name))}

    async def _close(self, params: CloseTrace) -> Named:
        await self._taps.close(self._checked(params.name), also_for_containers=True)
        return {"name": params.name}

    async def _set_trap(self, params: SetTrap) -> TrappedReplicas:
        if self._engine.permission is not None:
            raise BadRequest(
                "traps are not supported on a target", hint=command("explore", help=True)
            )
        if max(map(len, chain((params.verb, params.key), *params.writes))) > WORD_MAX:
            raise BadRequest(f"a trap's verb and key must be at most {WORD_MAX} characters")
        if params.fault == "stale" and not (params.verb == "list" and params.version):
            raise BadRequest("a stale trap requires the verb 'list' and a version")
        replicas = self._services.select(params.service)
        if not all(map(self._is_traced, replicas)):
            raise NoSuchNode(
                f"traced service {params.service!r} not found", hint=command("service.ls")
            )
        trap = Trap(
            number=self._taps.trap.number + 1 if self._taps.trap else 1,
            point=Point(params.service, params.verb, params.key, params.occurrence),
            replicas=tuple(replicas),
            fault=params.fault,
            reject_ms=params.reject_ms,
            content=params.content,
            unlike=params.unlike and tuple(map(whole_hash, params.unlike)),
            changes=params.changes,
            version=params.version,
            writes=tuple(WritePattern(*each) for each in params.writes),
        )
        await self._taps.set_trap(trap)
        return {"replicas": replicas}

    async def _release_trap(self, _: ReleaseTrap) -> Released:
        if (trap := self._taps.trap) is not None:
            await self._taps.set_trap(replace(trap, released=True))
        return {"released": trap is not None}

    async def _deliver(self, _: DeliverTrap) -> Delivered:
        return {"delivered": await self._taps.proxy.deliver()}

    def _checked(self, name: str) -> str:
        """Return a name that belongs to no node, and to no program that conclave runs."""
        if not NAME.fullmatch(name) or NODE_NAME.fullmatch(name):
            raise BadRequest(
                f"{name!r} is not a valid trace name",
                hint="use a name like that of a service, such as shop",
            )
        services = self._services
        is_container = name in services and services[name].outside
        if not is_container and (name in services or name in services.groups):
            raise Conflict(f"service {name} already exists", hint="choose another name")
        return name
