"""The commands that find the traces of services, and trace other programs."""

from __future__ import annotations

from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.params import CloseTrace, OpenTrace, Traces
from conclave.cluster.model.errors import BadRequest, Conflict, NoSuchNode
from conclave.cluster.model.names import NAME, NODE_NAME


class TraceCommands:
    """Registers the commands."""

    def __init__(self, commands: Commands) -> None:
        self._services = commands.services
        self._taps = commands.services.taps
        commands.register(traces=self._paths, trace_open=self._open, trace_close=self._close)

    async def _paths(self, params: Traces) -> Result:
        words = (word.strip() for selector in params.services for word in selector.split(","))
        names = [name for word in words for name in self._services.select(word)]
        await self._taps.flush()
        for name in names:
            if name not in self._services and not self._has_trace(name):
                raise NoSuchNode(
                    f"there is no service {name!r}",
                    hint="conclave service ls",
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

    async def _open(self, params: OpenTrace) -> Result:
        name = self._checked(params.name)
        await self._taps.open(name, for_containers=params.containers)
        variables = self._taps.variables(name, in_container=params.containers)
        return {"name": name, "variables": variables, "path": str(self._taps.path(name))}

    async def _close(self, params: CloseTrace) -> Result:
        await self._taps.close(self._checked(params.name), also_for_containers=True)
        return {"name": params.name}

    def _checked(self, name: str) -> str:
        """Return a name that belongs to no node, and to no program that conclave runs."""
        if not NAME.fullmatch(name) or NODE_NAME.fullmatch(name):
            raise BadRequest(
                f"{name!r} is not a valid name for a trace",
                hint="use a name like that of a service, such as shop",
            )
        services = self._services
        is_container = name in services and services[name].outside
        if not is_container and (name in services or name in services.groups):
            raise Conflict(f"there is a service {name} already", hint="choose another name")
        return name
