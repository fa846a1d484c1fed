"""Builds the driver of a cluster, with the gate and the steps that belong to it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from conclave.cluster.drivers.local.driver import LocalDriver
from conclave.cluster.drivers.local.provisioner import NodeProvisioner, Retirement
from conclave.cluster.engine.own import Engine, Fork
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.members.changes.commands import MemberCommands
from conclave.cluster.members.changes.controller import Steps
from conclave.cluster.members.commands import Commands
from conclave.cluster.members.driver import Driver
from conclave.cluster.members.gate import Gate
from conclave.cluster.operations.requests import Requests
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores.placement import NodePlacement, Placement
from conclave.cluster.supervisor.supervisor import Supervisor

if TYPE_CHECKING:
    from conclave.cluster.engine.external.tracker import Tracker


class Drive(NamedTuple):
    """All that differs between the kinds of clusters for a command on members."""

    driver: Driver
    gate: Gate
    steps: Steps
    placement: Placement
    register: Callable[[Commands, MemberCommands], object] = lambda *_: None
    """Adds the commands that only this kind has."""


def drive(
    supervisor: Supervisor,
    engine: Engine,
    tracker: Tracker | None,
    registry: NodeRegistry,
    requests: Requests,
    retirement: Retirement,
    fork: Fork,
    paths: ClusterPaths,
) -> Drive:
    """The modules for an external etcd load only for one."""
    if tracker is not None:
        return _of_machines(supervisor, engine, tracker, registry, requests, fork, paths)
    if supervisor.config.capabilities.runs_members:
        driver: Driver = LocalDriver(supervisor, engine, registry, paths)
    else:
        from conclave.cluster.drivers.target import TargetDriver
        from conclave.cluster.engine.target import TargetEngine

        assert isinstance(engine, TargetEngine)
        driver = TargetDriver(supervisor, engine, paths)
    gate = Gate(supervisor, driver)
    steps = Steps(gate, NodeProvisioner(supervisor, registry, retirement), requests)
    return Drive(driver, gate, steps, NodePlacement(supervisor, registry, paths))


def _of_machines(
    supervisor: Supervisor,
    engine: Engine,
    tracker: Tracker,
    registry: NodeRegistry,
    requests: Requests,
    fork: Fork,
    paths: ClusterPaths,
) -> Drive:
    from conclave.cluster.drivers.machines.driver import MachineDriver
    from conclave.cluster.drivers.machines.placement import MachinePlacement
    from conclave.cluster.drivers.machines.plans import Plans
    from conclave.cluster.drivers.machines.provisioner import MachineProvisioner
    from conclave.cluster.engine.external.engine import ConnectedEngine

    assert isinstance(engine, ConnectedEngine)
    driver = MachineDriver(supervisor, engine, tracker, requests, fork, paths)
    gate = Gate(supervisor, driver)
    return Drive(
        driver,
        gate,
        Steps(gate, MachineProvisioner(supervisor, engine, driver), requests),
        MachinePlacement(supervisor, engine, tracker, gate, driver, registry, paths),
        lambda commands, members: Plans(commands, engine, driver, members),
    )
