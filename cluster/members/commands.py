"""Runs the commands of the management socket on the nodes and services that they select.

A *selector* names nodes or services (programs of the user): `n2`, `leader`, `down`. Selectors are
resolved once, when the command acts, and the answer names what they matched. A *wave* is a group of
processes on which a command acts at the same time. A *subject* is a node, a service, or a part of a
service (`cluster.members.parts`). A command *hits* a node if it keeps the node
from serving clients, as `kill` does. Hits are checked on a *target*, an external etcd.

If the client disconnects, what the command has started continues. A command that acts on one node
at a time leaves the remaining nodes alone.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from random import Random
from typing import Any

from conclave.cluster.engine.own import Engine, OwnEngine
from conclave.cluster.members.gate import Gate
from conclave.cluster.members.parts import Part, Parts
from conclave.cluster.methods.dispatcher import Dispatcher
from conclave.cluster.methods.method import Method
from conclave.cluster.methods.nodes import OnNodes
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    NoSuchNode,
    PartlyDone,
    Stopping,
)
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.model.selector import Candidate, resolve_all
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.process.process import Process, Processes, in_waves
from conclave.cluster.services.service import Service
from conclave.cluster.services.services import Services
from conclave.cluster.supervisor.status import next_command
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.raft.ready import Role

Subject = Process | Part
Action = Callable[[Any], Awaitable[bool]]
"""Acts on one subject, and returns whether it has changed something."""
Order = Callable[[Sequence[Subject]], Iterable[Sequence[Subject]]]
"""Divides subjects into waves. A generator can choose each wave when the one before has ended."""
INTERRUPTED = "because the command was interrupted"
OF_BOTH = {"down": DOWN, "paused": frozenset({State.PAUSED})}
"""The selectors that match services as well as nodes → the states that they match."""
OPTIONS_OF_NODES = {
    "power_loss": "--power-loss",
    "lose_disk": "--lose-disk",
    "rolling": "--rolling",
    "gap_ms": "--gap",
}
"""Parameters that services do not have → options of the command line."""


def together(subjects: Sequence[Subject]) -> list[Sequence[Subject]]:
    """Put all subjects into one wave, so that a command acts on them at the same time."""
    return [subjects]


class Commands:
    """The commands of one cluster. Several may run at the same time."""

    def __init__(
        self,
        supervisor: Supervisor,
        services: Services,
        random: Random,
        gate: Gate,
        engine: Engine | None = None,
    ) -> None:
        """`engine` is that of the nodes; None = conclave's own."""
        self.engine = engine or OwnEngine()
        self.gate = gate
        self.supervisor = supervisor
        self.services = services
        self.parts = Parts(services, supervisor.faults)
        self.random = random
        config = supervisor.config
        self.dispatcher = Dispatcher(config.name, config.capabilities, self._explain)
        self._hit: list[str] = []
        """The nodes that running commands hit. These nodes may still look healthy."""

    def _explain(self, method: str, error: NoSuchNode) -> None:
        """Raise a better error if the missing node is a service, or a part of one."""
        name = str(error.data.get("selector"))
        if name in self.services:
            text = f"{name} is a service, but {method} requires a node"
        elif "nodes" in error.data and (part := self.parts.find(name)):
            text = f"{name} is run by service {part.service.name}, but {method} requires a node"
        else:
            return
        raise NoSuchNode(text, hint=command("status"), data=error.data) from error

    # Selection.

    def candidates(self) -> list[Candidate]:
        """All nodes, as selectors see them."""
        pages = {node.name: node.page.status() for node in self.supervisor.nodes}
        commit = max((page.commit for page in pages.values() if page), default=0)
        return [
            Candidate(
                node.name,
                node.state,
                leads=node.name == self.supervisor.readiness.leadership.leader,
                learner=node.learner,
                lag=max(0, commit - page.applied) if (page := pages[node.name]) else 0,
                started=node.started_ms,
            )
            for node in self.supervisor.nodes
        ]

    def select(self, selectors: Sequence[str], *, words: bool = True) -> list[Process]:
        """The nodes and services that selectors name, nodes first.

        Args:
            words: whether `down` and `paused` match services too.

        Raises:
            NoSuchNode, BadRequest: as `cluster.model.selector.resolve_all`.
        """
        typed = [part.strip() for selector in selectors for part in selector.split(",")]
        parts = [name for part in typed for name in self.services.select(part)]
        states = {state for part in parts if words for state in OF_BOTH.get(part, ())}
        services = [
            service
            for service in self.services
            if service.name in parts or (service.state in states and not service.by_owner)
        ]
        if not self.services.selectors.isdisjoint(typed):
            selectors = [part for part in parts if part not in self.services]
            if not selectors:
                return list(services)
        return [*self.select_nodes(selectors), *services]

    def select_nodes(self, selectors: Sequence[str]) -> list[Node]:
        """The nodes that selectors name.

        Raises:
            NoSuchNode, BadRequest: as `cluster.model.selector.resolve_all`.
        """
        names = resolve_all(selectors, self.candidates(), self.random)
        return [self.supervisor.nodes[name] for name in names]

    def subjects(self, params: OnNodes, selectors: Sequence[str]) -> list[Subject]:
        """The parts, nodes and services that selectors of a command name, in this order.

        Raises:
            BadRequest: an option that only nodes have was given for a service.
            NoSuchNode: as `select`.
        """
        parts, rest = self.parts.split(selectors)
        processes = self.select(rest, words=not node_option(params)) if rest or not parts else []
        check_node_options(params, [each.name for each in processes if isinstance(each, Service)])
        return [*parts, *processes]

    def keeper_of(self, process: Process) -> Processes[Any]:
        """Return the manager of a process: `services` or `supervisor`."""
        return self.services if isinstance(process, Service) else self.supervisor

    # Actions.

    async def on_each(
        self,
        params: OnNodes,
        act: Action,
        order: Order = together,
        patience_s: float | None = None,
        *,
        harmful: bool = False,
        subjects: Sequence[Subject] | None = None,
    ) -> Affected:
        """Run an action on every selected subject.

        Args:
            harmful: the action keeps nodes from serving clients.
            order: by default, all subjects are in one wave.
            patience_s: as `in_waves`.
            subjects: those of `params`, if the caller has selected them already.

        Raises:
            BadRequest: an option that only nodes have was given for a service.
            PartlyDone: it failed for some of them.
            ClusterError: it failed for all of them.
        """
        subjects = self.subjects(params, params.nodes) if subjects is None else subjects
        hit = [each.name for each in subjects if harmful and isinstance(each, Node)]
        if harmful:
            assert isinstance(params, Method)
            method = params.declaration.name
            for wave in order(subjects):
                self.check_hit(method, (each.name for each in wave if isinstance(each, Node)))
        with self.hitting(hit):
            answer = await self._run(params, act, order(subjects), patience_s)
        for process in subjects if harmful else ():
            if isinstance(process, Node) and process.outside:
                self._note_silence(process)
                self.engine.on_hit(process)
                if any("leader" in selector.split(",") for selector in params.nodes):
                    check_led(process)
        return answer

    def _note_silence(self, node: Node) -> None:
        """Record since when an external member has not responded. The shell command that hit it
        began before that moment, and returned after it."""
        page = node.page.status()
        if page is not None and node.state not in (State.STARTING, State.RUNNING):
            silent_ms = (time.monotonic_ns() - page.updated_at_ns) / 1e6
            since_ms = round(self.supervisor.events.now_ms() - silent_ms, 3)
            self.supervisor.events.append("node.silent", node.name, since_ms=since_ms)

    def check_permitted(self, command: str, names: Collection[str]) -> None:
        """Check that the user has agreed to a command on these members of a target.

        Raises:
            Unsafe: it was not in the plan.
        """
        if self.engine.permission is not None:
            self.engine.permission.check_fault(command, names)

    def check_hit(self, command: str, names: Iterable[str]) -> None:
        """Check that a command may hit these nodes, together with those that other commands hit.

        Raises:
            Unsafe: it may not.
        """
        if hit := sorted(names):
            self.check_permitted(command, hit)
            self.engine.check_hit(self.supervisor.nodes, {*hit, *self._hit})

    @contextmanager
    def hitting(self, names: Sequence[str]) -> Iterator[None]:
        """Count nodes as hit during the block, for the `check_hit` of other commands."""
        self._hit += names
        try:
            yield
        finally:
            for name in names:
                self._hit.remove(name)

    async def on_each_node(
        self, params: OnNodes, act: Callable[[Node], Awaitable[bool]]
    ) -> Affected:
        """Run an action on one selected node after the other.

        Raises:
            PartlyDone, ClusterError: as `on_each`.
        """
        # Nodes that are down go first, because the quorum may need them.
        nodes = sorted(self.select_nodes(params.nodes), key=lambda node: node.live)

        async def act_unless_interrupted(node: Node) -> bool:
            if node is not nodes[0] and caller_has_left():
                raise ClusterError(f"skipped, {INTERRUPTED}")
            return await act(node)

        return await self._run(params, act_unless_interrupted, [[node] for node in nodes])

    async def _run(
        self,
        params: OnNodes,
        act: Action,
        waves: Iterable[Sequence[Subject]],
        patience_s: float | None = None,
    ) -> Affected:
        began_ms = self.supervisor.events.now_ms()
        in_order, outcomes = list[Subject](), dict[str, bool | ClusterError]()

        async def run(subject: Subject) -> None:
            in_order.append(subject)
            try:
                outcomes[subject.name] = await act(subject)
            except Stopping:
                raise  # concerns the whole cluster, not this subject
            except ClusterError as error:
                outcomes[subject.name] = error

        await in_waves(waves, run, patience_s)
        names = [subject.name for subject in in_order]
        failures = dict[str, ClusterError]()
        for subject in in_order:
            if isinstance(failure := outcomes[subject.name], ClusterError):
                # Only now, because the next command may depend on how many have failed.
                failure.advice = failure.advice or self._next_command(subject)
                failures[subject.name] = failure
        answer: Affected = {
            "selector": " ".join(params.nodes),
            "resolved": names,
            "done": [name for name in names if outcomes[name] is True],
            "unchanged": [name for name in names if outcomes[name] is False],
            "failed": {name: reason_of(error) for name, error in failures.items()},
            "ms": round(self.supervisor.events.now_ms() - began_ms, 3),
        }
        if failures:
            raise self._failure(answer, failures)
        return answer

    def _next_command(self, subject: Subject) -> Hint:
        if isinstance(subject, Node):
            return Hint(next_command(self.supervisor, subject) or "")
        return (subject.service if isinstance(subject, Part) else subject).next_command

    def _failure(self, answer: Affected, failures: Mapping[str, ClusterError]) -> ClusterError:
        """The error of a command that failed for some or all processes. If it failed for all nodes
        with the same class of error, that class."""
        text = "; ".join(f"{name}: {reason}" for name, reason in answer["failed"].items())
        hint = next(iter(failures.values())).advice
        kinds = {type(error) for error in failures.values()}
        if kinds == {NoSuchNode} and all(map(self.parts.find, failures)) and not answer["done"]:
            return next(iter(failures.values()))  # as for a selector that matches no node
        if len(failures) < len(answer["resolved"]) or any(n in self.services for n in failures):
            kinds = {PartlyDone}
        kind = kinds.pop() if len(kinds) == 1 else ClusterError
        return kind(
            text,
            hint=hint or either(command("logs", *failures), command("doctor")),
            data={**answer},
        )


def node_option(params: OnNodes) -> str:
    """The first given parameter that services do not have; "" = none."""
    return next((each for each in OPTIONS_OF_NODES if getattr(params, each, None)), "")


def check_node_options(params: OnNodes, services: Sequence[str]) -> None:
    """Check that these services have all given parameters.

    Raises:
        BadRequest: only nodes have one of them.
    """
    option = node_option(params)
    if option and services:
        raise BadRequest(
            f"{OPTIONS_OF_NODES[option]} applies only to nodes, but {services[0]} is a service",
            hint=f"run one command for {services[0]} without {OPTIONS_OF_NODES[option]}, and one "
            "for the nodes",
        )


def check_led(node: Node) -> None:
    """Check that a member that was selected as `leader` still led when it was hit.

    The shell commands for an external member take time, in which the leader may change. The
    member's last status page shows its role.

    Raises:
        Conflict: another member led.
    """
    page = node.page.status()
    if page is not None and page.role != Role.LEADER:
        raise Conflict(
            f"{node.name} was no longer the leader when the command ran",
            hint="run the drill again",
        )


def reason_of(error: ClusterError) -> str:
    """Why a command failed, with the last lines of the log if the error has them."""
    return "\n".join([error.message, *error.data.get("log", ())])
