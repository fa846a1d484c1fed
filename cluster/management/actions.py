"""Lists the actions that a cluster permits, for user interfaces that show buttons.

This module has no rule about permissions. It runs the checks that the commands run themselves.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from conclave.cluster.management.boundary import Boundary
from conclave.cluster.management.fault_commands import FaultCommands
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.faults import Slow
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import (
    CLIENT,
    ActionsDocument,
    FaultDocument,
    Refusal,
    StatusDocument,
)
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.external import check_may_drill, check_may_write, no_logs
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import DOWN, LIVE, State
from conclave.cluster.process.process import Process
from conclave.cluster.supervisor.table import Node

RUNNING: Final = frozenset({State.RUNNING})
STATES: Final[Mapping[str, Collection[State]]] = {
    "kill": LIVE,
    "pause": RUNNING,
    "resume": {State.PAUSED},
    "restart": RUNNING,
    "stop": LIVE - {State.STOPPING},
    "start": DOWN,
    "transfer": RUNNING,
}
"""The commands for a process → the states in which they change something."""
REPAIRS: Final = frozenset({"resume", "start"})
"""A target's plan need not list them."""
SLOW: Final[Mapping[str, Slow]] = {
    "slow.disk": Slow(nodes=(), fsync_ms=1),
    "slow.cpu": Slow(nodes=(), cpu=0.5),
    "slow.clock": Slow(nodes=(), clock_rate=0.5),
}
"""An example of each fault of `slow`."""


class Actions:
    """The actions of one cluster."""

    def __init__(self, commands: Commands, faults: FaultCommands) -> None:
        self._commands = commands
        self._faults = faults
        self._boundary = Boundary.of(commands.supervisor.config)

    def document(self, status: StatusDocument) -> ActionsDocument:
        """The actions at the moment of a status."""
        commands = self._commands
        checks: dict[str, Callable[[], object]] = {
            "write": partial(check_may_write, status),
            "drill": partial(check_may_drill, status),
            "link": partial(commands.dispatcher.check_permitted, "link"),
            "heal": partial(commands.dispatcher.check_permitted, "heal"),
            "logs": partial(_check_has_logs, status),
        }
        isolated = isolated_nodes([each["name"] for each in status["nodes"]], status["faults"])
        processes = [*commands.supervisor.nodes, *commands.services]
        return {
            "refused": {
                name: why for name, check in checks.items() if (why := self._refusal(check))
            },
            "subjects": {
                **{each.name: self._of_process(each, status, isolated) for each in processes},
                CLIENT: self._of_links(CLIENT),
            },
            "isolated": isolated,
            "start": str(self._boundary.named(command("up"))),
        }

    def _of_process(
        self, process: Process, status: StatusDocument, isolated: Collection[str]
    ) -> dict[str, bool]:
        found = {
            method: process.state in states
            for method, states in STATES.items()
            if not self._refusal(partial(self._check_command, method, process))
        }
        if isinstance(process, Node) and "transfer" in found:
            found["transfer"] &= not process.learner and status["leader"] not in (
                None,
                process.name,
            )
        else:
            found.pop("transfer", None)
        if capabilities_of(status).plans_changes:  # a plan or `--rolling` is more than a click
            found.pop("restart", None)
            found.pop("start", None)
        for name, example in SLOW.items():
            if not self._refusal(partial(self._faults.check_slow, example, process)):
                found[name] = True
        found |= self._of_links(process.name)
        if isinstance(process, Node) and "link" in found and len(status["nodes"]) > 1:
            found["isolate"] = process.name not in isolated
        return found

    def _of_links(self, name: str) -> dict[str, bool]:
        return {} if self._refusal(partial(self._faults.check_cut, name)) else {"link": True}

    def _check_command(self, method: str, process: Process) -> None:
        self._commands.dispatcher.check_permitted(method)
        if isinstance(process, Node) and method not in REPAIRS:
            self._commands.check_permitted(method, [process.name])

    def _refusal(self, check: Callable[[], object]) -> Refusal | None:
        """Why a check fails; None = it passes."""
        try:
            check()
        except ClusterError as error:
            message, hint = error.message, error.advice
        except OSError as error:  # the check of a service's links needs a socket
            message, hint = str(error), command("doctor")
        else:
            return None
        return {"message": message, "hint": str(self._boundary.named(hint))}


def _check_has_logs(status: StatusDocument) -> None:
    if capabilities_of(status).follows_members:
        raise no_logs([])


def isolated_nodes(nodes: Sequence[str], faults: Sequence[FaultDocument]) -> dict[str, list[int]]:
    """Return `ActionsDocument.isolated`."""
    cuts = [each for each in faults if each.get("cuts")]
    targets = {each["target"] for each in cuts}

    def links(name: str, peers: Collection[str]) -> set[str]:
        return {link for peer in peers for link in (f"{name}:{peer}", f"{peer}:{name}")} - {
            f"{name}:{name}"
        }

    isolated = [name for name in nodes if len(nodes) > 1 and links(name, nodes) <= targets]
    # The others stay isolated when one rejoins, unless none would be left to join.
    rest = [name for name in nodes if name not in isolated] or nodes
    return {
        name: [each["id"] for each in cuts if each["target"] in links(name, rest)]
        for name in isolated
    }
