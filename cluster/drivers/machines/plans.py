"""The command `plan`: the checks of an operation on a connected cluster, and its commands."""

from __future__ import annotations

from conclave.cluster.drivers.machines import scripts
from conclave.cluster.drivers.machines.driver import MachineDriver
from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.members.changes.commands import MemberCommands
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.members import Plan
from conclave.cluster.model.machine_plan import MachinePlan, PlannedStep


class Plans:
    """Registers the command."""

    def __init__(
        self,
        commands: Commands,
        engine: ConnectedEngine,
        driver: MachineDriver,
        members: MemberCommands,
    ) -> None:
        self._commands = commands
        self._engine = engine
        self._driver = driver
        self._members = members
        commands.dispatcher.handle(Plan, self._plan)

    async def _plan(self, params: Plan) -> MachinePlan:
        await self._driver.refresh()
        steps: list[PlannedStep] = []
        if params.command == "start":
            names = [node.name for node in self._commands.select_nodes(params.nodes)]
            self._commands.supervisor.check_stores_free()
            for name in filter(self._commands.gate.why_down, names):
                await self._commands.gate.check_start(name)
                steps.append(self._running(name, "start"))
        elif params.command == "replace":
            names = await self._members.check_replace(params.nodes)
            steps = [step for name in names for step in self._replacing(name)]
        else:
            names = list(self._engine.view.seen)
            for name in names:
                self._engine.check_repairable(name)
            steps = self._restoring(names, params.command)
        return {"command": params.command, "nodes": names, "steps": steps}

    def _replacing(self, name: str) -> list[PlannedStep]:
        member, _ = self._engine.view.seen.get(name, (None, None))
        url, seed = self._engine.peer_url(name), "a log with only the learner's ID"
        return [
            *([_request(f"member remove {member.id:x}")] if member else []),
            self._running(name, "stop"),
            _request(f"member add {name} --learner --peer-urls={url}"),
            self._on(name, *self._swapping(name, "replace", seed)),
            self._running(name, "start"),
            _request("member promote ID"),
        ]

    def _restoring(self, names: list[str], operation: str) -> list[PlannedStep]:
        """A recovery stops the members first, so that their logs are final."""
        texts = {name: self._swapping(name, operation, "its new store") for name in names}
        stops = [self._running(name, "stop") for name in names]
        sends = [self._on(name, texts[name][0]) for name in names]
        return [
            *([*stops, *sends] if operation == "recover" else [*sends, *stops]),
            *(self._on(name, *texts[name][1:]) for name in names),
            *(self._running(name, "start") for name in names),
        ]

    def _swapping(self, name: str, operation: str, store: str) -> list[str]:
        directory = self._driver.control(name).machine.data_dir
        return scripts.described(directory, f"{operation}-TIME", store)

    def _running(self, name: str, action: str) -> PlannedStep:
        return self._on(name, self._driver.control(name).machine.shown[action])

    def _on(self, name: str, *commands: str) -> PlannedStep:
        machine = self._driver.control(name).machine
        return {"node": name, "via": machine.via, "sudo": machine.sudo, "commands": [*commands]}


def _request(text: str) -> PlannedStep:
    return {"node": None, "via": "", "sudo": False, "commands": [text]}
