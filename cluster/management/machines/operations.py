"""Builds the commands and the steps that differ on a connected cluster, for the supervisor."""

from __future__ import annotations

from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.own import Fork
from conclave.cluster.management.commands import Commands
from conclave.cluster.management.machines.members import MachineSteps
from conclave.cluster.management.machines.plans import Plans
from conclave.cluster.management.machines.starts import Starts
from conclave.cluster.management.machines.stores import MachinePlacement
from conclave.cluster.management.members.commands import MemberCommands
from conclave.cluster.management.members.maintenance import ConnectedMaintenance
from conclave.cluster.management.members.requests import Requests
from conclave.cluster.management.members.transfers import Transfers
from conclave.cluster.management.registry import NodeRegistry
from conclave.cluster.operations.turns import Turns
from conclave.cluster.settings.config import ClusterPaths


class ConnectedOperations:
    """Registers `start`, `restart`, `defrag` and `transfer`."""

    def __init__(
        self,
        commands: Commands,
        tracker: Tracker,
        requests: Requests,
        transfers: Transfers,
        fork: Fork,
        turns: Turns,
    ) -> None:
        engine = commands.engine
        assert isinstance(engine, ConnectedEngine)
        self._commands, self._engine, self._tracker = commands, engine, tracker
        ConnectedMaintenance(commands, engine, tracker, requests, transfers, fork, turns)
        self._starts = starts = Starts(commands, engine, tracker, requests, turns)
        self.member_steps = MachineSteps(commands.supervisor, engine, tracker, starts, transfers)

    def placement(self, registry: NodeRegistry, paths: ClusterPaths) -> MachinePlacement:
        """The steps of a recovery and a restore."""
        parts = self._commands.supervisor, self._engine, self._tracker, self._starts
        return MachinePlacement(*parts, registry, paths)

    def register_plan(self, members: MemberCommands) -> None:
        """`plan` needs the commands, which need the steps."""
        Plans(self._commands, self._engine, self._tracker, self._starts, members)
