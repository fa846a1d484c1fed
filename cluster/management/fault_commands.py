"""The commands that inject, list and heal faults: partition, link, slow, failpoint, heal, faults.

A *link* is one direction between two nodes, services or clients, such as `n1:n2`. The parameter
`ways` holds texts that name links (`cluster.model.link_selector`).

The commands change the active faults (`cluster.faults.active`), which are published to the nodes.
So no command waits for a node, and all of them work while nodes are paused or down.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TypeVar

import msgspec

from conclave.cluster.faults.fault import (
    BLOCKED,
    UNNUMBERED,
    CpuFault,
    InjectedFault,
    NewFault,
    members_of,
)
from conclave.cluster.management.profile import profile_of
from conclave.cluster.management.service_links import (
    check_answer,
    check_links,
    cut_services,
    wrong_answers,
)
from conclave.cluster.members.commands import Commands
from conclave.cluster.members.parts import Part
from conclave.cluster.methods.faults import Failpoint, Heal, Link, ListFaults, Partition, Slow
from conclave.cluster.methods.method import Params
from conclave.cluster.model.document import (
    CLIENT,
    FaultDocument,
    FaultsChanged,
    FaultsDocument,
    faults_document,
)
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.model.link_selector import (
    LinkDirection,
    between,
    bridge,
    is_link,
    part,
    quorum_left,
    resolve_links,
    ring,
)
from conclave.cluster.process.process import P, Process
from conclave.cluster.supervisor.table import Node
from conclave.node.faults.failpoint_list import POINTS
from conclave.node.faults.schema import (
    CLIENTS,
    DOWN,
    ClockFault,
    DiskFault,
    LinkFault,
    PointFault,
)
from conclave.transport.impaired_stream import HIDDEN, tcp_part
from conclave.transport.local_socket import kernel_answers
from conclave.transport.mesh.fault import Impairment

SHAPES = {"ring": ring, "bridge": bridge}
OPTIONS = {"duplicate": "dup"}
"""Options of `link` whose name differs from the parameter."""
NO_QUORUM = Hint("quorum is lost: no write can commit until ", command("heal"))
Asked = TypeVar("Asked", bound=Params)


class FaultCommands:
    """The fault commands of one cluster."""

    def __init__(self, commands: Commands) -> None:
        """Register the commands."""
        self._supervisor = commands.supervisor
        self._services = commands.services
        self._faults = commands.supervisor.faults
        self._parts = commands.parts
        self._commands = commands
        commands.dispatcher.handle(Partition, self._timed(self._partition))
        commands.dispatcher.handle(Link, self._timed(self._link))
        commands.dispatcher.handle(Slow, self._timed(self._slow))
        commands.dispatcher.handle(Failpoint, self._timed(self._failpoint))
        commands.dispatcher.handle(Heal, self._timed(self._heal))
        commands.dispatcher.handle(ListFaults, self._list)

    def _timed(
        self, act: Callable[[Asked], FaultsChanged | Awaitable[FaultsChanged]]
    ) -> Callable[[Asked], Awaitable[FaultsChanged]]:
        async def run(params: Asked) -> FaultsChanged:
            began_ms = self._supervisor.events.now_ms()
            result = act(params)
            answer = await result if isinstance(result, Awaitable) else result
            try:
                await self._commands.engine.settled()
            except ClusterError:
                self._faults.clear([fault["id"] for fault in answer["faults"]])
                raise
            answer["ms"] = round(self._supervisor.events.now_ms() - began_ms, 3)
            return answer

        return run

    async def _list(self, _: ListFaults) -> FaultsDocument:
        now_ms = round(self._supervisor.events.now_ms(), 3)
        return faults_document(self._faults.documents(), now_ms)

    # Links.

    async def _partition(self, params: Partition) -> FaultsChanged:
        if (params.shape is None) == (not params.groups):
            raise BadRequest(
                "specify either groups of nodes or a shape",
                hint=either(command("partition", "minority"), "ring"),
            )
        parts, rest = self._parts.split([each for group in params.groups for each in group])
        if parts:
            return await self._cut_parts(params, parts, rest)
        nodes, random = self._commands.candidates(), self._commands.random
        if params.shape is not None:
            if params.one_way:
                raise BadRequest(
                    f"a {params.shape} partition always cuts both directions",
                    hint="remove --one-way",
                )
            return self._block_links(params, params.shape, SHAPES[params.shape](nodes, random))
        groups = [self._with_replicas(group) for group in params.groups]
        sides = part(groups, nodes, random, self._clients)
        links = [
            link for link in between(sides, ()) if not params.one_way or link.sender in sides[0]
        ]
        links, ways = cut_services(links, self._services, {node.name for node in nodes})
        named = [name for side in sides[: len(params.groups)] for name in side]
        self._commands.check_hit("partition", (n for n in named if n in self._supervisor.nodes))
        answer = self._block_links(params, "/".join(map(" ".join, params.groups)), links, named)
        if ways:
            answer["warning"] = "; ".join(filter(None, [answer.get("warning"), ways]))
        return answer

    async def _cut_parts(
        self, params: Partition, parts: Sequence[Part], others: Sequence[str]
    ) -> FaultsChanged:
        """Cut parts off. A part is unreachable as soon as its own messages are lost."""
        if others:
            raise BadRequest(
                f"{parts[0].name} can only be partitioned from Kubernetes, not from {others[0]}",
                hint="run a separate partition command for each of them",
            )
        if params.one_way:
            parts = self._parts.split(params.groups[0])[0]
        names = [each.name for each in parts]
        return changed(" ".join(names), names, await self._parts.cut(parts, params.for_ms))

    def _with_replicas(self, selectors: Sequence[str]) -> list[str]:
        """Replace each selector of services, such as a group's name, by the services' names."""
        words = [word.strip() for selector in selectors for word in selector.split(",")]
        return [name for word in words for name in self._services.select(word)]

    def _block_links(
        self,
        params: Partition,
        selector: str,
        links: Sequence[LinkDirection],
        resolved: Iterable[str] | None = None,
    ) -> FaultsChanged:
        made = self._faults.set([self._link_fault(link, BLOCKED) for link in links], params.for_ms)
        return self._with_quorum_warning(changed(selector, resolved or self._ends(made), made))

    def check_cut(self, name: str) -> None:
        """Raise `BadRequest` unless the links of a node, a service or `client` can be cut."""
        self._commands.dispatcher.check_permitted("link")
        node = self._supervisor.nodes.names[0]
        _, fault = self._link_fault(LinkDirection(name, node), BLOCKED)
        self._commands.engine.check_supported(fault)

    def _link(self, params: Link) -> FaultsChanged:
        links = self._resolve_links(params.ways)
        tcp = self._commands.engine.peers_use_tcp
        wanted = [self._link_fault(link, impairment_of(params, link, tcp)) for link in links]
        if params.answer is not None:
            wanted = wrong_answers(wanted, params.answer)
        made = self._faults.set(wanted, params.for_ms)
        return self._with_quorum_warning(changed(" ".join(params.ways), self._ends(made), made))

    @property
    def _clients(self) -> list[str]:
        """The names other than nodes that an end of a link can have: `client`, and services."""
        return [CLIENT, *self._services.selectors]

    def _resolve_links(self, ways: Sequence[str]) -> list[LinkDirection]:
        nodes, random = self._commands.candidates(), self._commands.random
        links = (
            LinkDirection(sender, to)
            for link in resolve_links(ways, nodes, random, self._clients)
            for sender in self._services.select(link.sender)
            for to in self._services.select(link.to)
        )
        return list(dict.fromkeys(links))

    def _link_fault(self, link: LinkDirection, impairment: Impairment) -> NewFault:
        nodes = self._supervisor.nodes
        ends = link.sender, link.to
        sender, to = (nodes[end].member_id if end in nodes else CLIENTS for end in ends)
        service = next((end for end in ends if end not in nodes and end != CLIENT), "")
        source = self._services.source_of(service) if service else ""
        if service and not source:
            check_links(self._services[service])
        if service and not source and not kernel_answers():
            raise BadRequest(
                f"cannot identify connections from {link.client}: the kernel does not support "
                "sock_diag",
                hint="use 'client' to select all clients, as in client-n2",
            )
        return str(link), LinkFault(
            id=UNNUMBERED,
            sender=sender,
            to=to,
            impairment=impairment,
            service=DOWN if service else 0,
            source=source,
        )

    def _ends(self, faults: Sequence[FaultDocument]) -> list[str]:
        """The nodes, services and parts of faults, in this order."""
        ends = {end for fault in faults for end in fault["target"].split(":")}
        parts = sorted(end for end in ends if self._parts.find(end))
        names = (*self._supervisor.nodes.names, *self._services.names, *parts)
        return [name for name in names if name in ends]

    def _with_quorum_warning(self, answer: FaultsChanged) -> FaultsChanged:
        """Add a warning if, with all active faults, no node could lead."""
        nodes = self._supervisor.nodes
        voters = [node.name for node in nodes.serving if not node.learner]
        links = (entry.fault for entry in self._faults if isinstance(entry.fault, LinkFault))
        cut = {
            LinkDirection(nodes.name_of(link.sender) or CLIENT, nodes.name_of(link.to) or CLIENT)
            for link in links
            if (link.impairment.blocked or link.impairment.loss == 1) and not link.impairment.count
        }
        if not quorum_left(voters, nodes.quorum_needed, cut):
            answer["warning"] = str(NO_QUORUM.on(self._supervisor.config.name))
        return answer

    # Nodes.

    def _slow(self, params: Slow) -> FaultsChanged:
        processes = found(params.nodes, self._commands.select(params.nodes, words=False))
        wanted = [(each.name, fault) for each in processes for fault in slow_faults(params, each)]
        made = self._faults.set(wanted, params.for_ms)
        return changed(" ".join(params.nodes), [each.name for each in processes], made)

    def check_slow(self, params: Slow, process: Process) -> None:
        """Raise `BadRequest` unless a node or a service can be slowed in this way."""
        self._commands.dispatcher.check_permitted("slow")
        for fault in slow_faults(params, process):
            self._commands.engine.check_supported(fault)

    def _failpoint(self, params: Failpoint) -> FaultsChanged:
        check_point(params)
        wanted: list[NewFault] = [
            (
                node.name,
                PointFault(
                    id=UNNUMBERED,
                    member=node.member_id,
                    point=params.point,
                    action=params.action,
                    sleep_ms=params.sleep_ms,
                    count=params.count,
                ),
            )
            for node in found(params.nodes, self._commands.select_nodes(params.nodes))
        ]
        made = self._faults.set(wanted, params.for_ms)
        return changed(" ".join(params.nodes), [name for name, _ in wanted], made)

    # Healing.

    async def _heal(self, params: Heal) -> FaultsChanged:
        named = [*params.ways, *params.nodes, *map(str, params.faults)]
        parts, nodes = self._parts.split(params.nodes)
        like_links, ways = self._parts.split(params.ways)  # the caller takes `fake-1` for a link
        parts += like_links
        ids = {entry.fault.id for entry in self._faults}
        if named:
            others = msgspec.structs.replace(params, nodes=tuple(nodes), ways=tuple(ways))
            ids = self._faults_to_heal(others) | {*self._parts.fault_ids(parts)}
        over = self._faults.clear(sorted(ids))
        for fault in over:
            if fault["kind"] == "pause":
                (process,) = self._commands.select([fault["target"]])
                self._commands.keeper_of(process).resume(process)
        await self._parts.heal(parts if named else self._parts.all())
        await self._parts.reconnect()
        resolved = [*(each.name for each in parts), *self._ends(over)]
        return changed(" ".join(named) or "all", dict.fromkeys(resolved), over)

    def _faults_to_heal(self, params: Heal) -> set[int]:
        """IDs of the faults that the parameters name."""
        chosen, clients = set(params.faults), self._clients
        # The caller does not know the services' names, and may take `my-service` for a link.
        ways = [way for way in params.ways if way not in clients]
        ways += [name for name in params.nodes if is_link(name, clients)]
        if ways:
            links = set(map(str, self._resolve_links(ways)))
            chosen |= {entry.fault.id for entry in self._faults if entry.target in links}
        names = {name for name in (*params.ways, *params.nodes) if name in clients}
        names |= {*self._with_replicas([*names])}
        chosen |= {entry.fault.id for entry in self._faults if names & {*entry.target.split(":")}}
        if rest := [name for name in params.nodes if name not in ways and name not in names]:
            members = {node.member_id for node in found(rest, self._commands.select_nodes(rest))}
            chosen |= {e.fault.id for e in self._faults if members & members_of(e.fault)}
        return chosen


def found(selectors: Sequence[str], processes: Sequence[P]) -> Sequence[P]:
    """The processes that selectors match.

    Raises:
        NoSuchNode: there are none.
    """
    if not processes:
        text = " ".join(selectors)
        raise NoSuchNode(f"no node matches {text!r}", hint=command("status"))
    return processes


def impairment_of(params: Link, link: LinkDirection, peers_use_tcp: bool = False) -> Impairment:
    """The impairment that a `link` command requests for one link.

    On a TCP connection, a profile leaves out the faults that TCP hides.

    Raises:
        BadRequest: there is none, or one has no effect on a connection of clients.
    """
    given = {name: getattr(params, name) for name in Impairment.__struct_fields__}
    if params.answer is not None:
        check_answer(params, link)
        return Impairment(count=params.count)
    found = profile_of(params.profile, link) if params.profile else Impairment()
    if link.client and (hidden := next((name for name in HIDDEN if given[name]), None)):
        raise BadRequest(
            f"--{OPTIONS.get(hidden, hidden)} has no effect between {link.client} and a node: "
            f"TCP {HIDDEN[hidden]}",
            hint="use --block, --delay, --jitter, --loss or --rate",
        )
    if link.client or peers_use_tcp:
        found = tcp_part(found)
    found = msgspec.structs.replace(found, **{n: value for n, value in given.items() if value})
    if found == Impairment(count=params.count):
        raise BadRequest(
            "specify at least one fault for the link",
            hint="for example --block, --delay 20ms, --loss 5% or --profile wan",
        )
    return found


def slow_faults(params: Slow, process: Process) -> list[InjectedFault]:
    """The faults that a `slow` command requests for a node or a service.

    Raises:
        BadRequest: it asks for more than a limit of a service's processor.
    """
    member = process.member_id if isinstance(process, Node) else CLIENTS
    if process.outside:
        raise BadRequest(
            f"{process.name} is managed by another program, so only its links can be slowed",
            hint=command("link", f"{process.name}-leader", delay="200ms"),
        )
    check_slow(params, process.name if member == CLIENTS else None)
    found = list[InjectedFault]()
    if params.cpu is not None:
        found.append(CpuFault(id=UNNUMBERED, member=member, share=params.cpu))
    if params.fsync_ms or params.disk:
        trouble = params.disk or ""
        disk = DiskFault(id=UNNUMBERED, member=member, delay_ms=params.fsync_ms, trouble=trouble)
        found.append(disk)
    if params.clock_ms or params.clock_rate != 1:
        offset_ms, rate = params.clock_ms, params.clock_rate
        found.append(ClockFault(id=UNNUMBERED, member=member, offset_ms=offset_ms, rate=rate))
    return found


def check_slow(params: Slow, service: str | None) -> None:
    """Check that a `slow` command has an effect. `service` is its name; None = it is for a node.

    Raises:
        BadRequest: it has none.
    """
    of_nodes = params.fsync_ms or params.disk or params.clock_ms or params.clock_rate != 1
    if of_nodes and service:
        raise BadRequest(
            f"{service} is a service: only its CPU can be limited, because it uses the machine's "
            "disk and clock",
            hint=command("slow", service, cpu="20%"),
        )
    if not of_nodes and params.cpu is None:
        raise BadRequest(
            "specify what to slow down", hint="for example --cpu 20%, --fsync 50ms or --clock 5s"
        )


def check_point(params: Failpoint) -> None:
    """Check that a failpoint exists and supports the requested action.

    Raises:
        BadRequest: it does not.
    """
    if params.point not in POINTS:
        from conclave.spelling import meant

        near = meant(params.point, POINTS)
        raise BadRequest(
            f"unknown failpoint {params.point!r}" + (f"; did you mean {near}?" if near else ""),
            hint=command("failpoint", "ls"),
        )
    if (params.action == "sleep") == (not params.sleep_ms):
        raise BadRequest(
            "the sleep action requires a duration, and other actions take none",
            hint="for example sleep(200ms)",
        )


def changed(
    selector: str, resolved: Iterable[str], faults: Sequence[FaultDocument]
) -> FaultsChanged:
    """The answer of a fault command, without its duration."""
    return {"selector": selector, "resolved": list(resolved), "faults": list(faults), "ms": 0.0}
