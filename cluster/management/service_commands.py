"""The commands that add and remove services (programs of the user), and read the results of their
probes and checks."""

from __future__ import annotations

from typing import cast

from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.services import (
    AddedService,
    AddService,
    Named,
    RecordService,
    RemoveService,
    Replica,
    ServiceAnswers,
    ServicePromises,
    TracedReplicas,
    TraceService,
)
from conclave.cluster.model.document import AnswersDocument, PromisesDocument
from conclave.cluster.model.errors import BadRequest, NoSuchNode
from conclave.cluster.model.hints import command
from conclave.cluster.services.group import Group
from conclave.cluster.services.service import Service


class ServiceCommands:
    """Registers the commands."""

    def __init__(self, commands: Commands) -> None:
        self._services = commands.services
        self._engine = commands.engine
        commands.dispatcher.handle(AddService, self._add)
        commands.dispatcher.handle(RemoveService, self._remove)
        commands.dispatcher.handle(ServiceAnswers, self._answers)
        commands.dispatcher.handle(RecordService, self._record)
        commands.dispatcher.handle(ServicePromises, self._promises)
        commands.dispatcher.handle(TraceService, self._trace)

    async def _add(self, params: AddService) -> AddedService:
        if (permission := self._engine.permission) is not None:
            permission.check_service(params.settings.name)
            if params.settings.fresh is not None:  # the supervisor itself writes this key
                permission.check_keys(params.settings.fresh.key.encode())
        group = await self._services.add(params.settings, params.environment, start=params.start)
        replicas = [_facts(service) for service in group.replicas]
        if group.plural or not replicas:
            return {"name": group.name, "port": 0, "pid": None, "replicas": replicas}
        return cast("AddedService", replicas[0])

    async def _remove(self, params: RemoveService) -> Named:
        await self._services.remove(self._group(params.name))
        return {"name": params.name}

    async def _answers(self, params: ServiceAnswers) -> AnswersDocument:
        return {"answers": self._group(params.name).answers(params.since_ms)}

    async def _record(self, params: RecordService) -> Named:
        group = self._group(params.name)
        if params.for_ms:
            await group.record(params.for_ms, params.hold_fresh_ms)
        else:
            await group.stop_recording()
        return {"name": params.name}

    async def _promises(self, params: ServicePromises) -> PromisesDocument:
        return await self._group(params.name).promises(params.since_ms, final=params.final)

    async def _trace(self, params: TraceService) -> TracedReplicas:
        names = self._services.select(params.name)
        replicas = [self._services[each] for each in names if each in self._services]
        changed = [
            each
            for each in replicas or self._group(params.name).replicas
            if not each.outside and each.settings.trace != params.trace
        ]
        for service in changed:
            await self._services.set_trace(service, params.trace)
        return {"changed": [each.name for each in changed]}

    def _group(self, name: str) -> Group:
        groups = self._services.groups
        if name in groups:
            return groups[name]
        for group in groups.values():
            if name in group.names:
                raise BadRequest(
                    f"{name} is a replica of {group.name}",
                    hint=f"use the group's name: {group.name}",
                )
        raise NoSuchNode(
            f"service {name!r} not found",
            hint=command("service.ls"),
            data={"selector": name, "nodes": list(self._services.names)},
        )


def _facts(service: Service) -> Replica:
    return {"name": service.name, "port": service.port, "pid": service.pid}
