"""Checks and builds the link faults that involve services, the programs of the user.

A link fault needs connections that a member or the supervisor can attribute to a service. A *wrong
answer* (`conclave link --answer`) is an injected error of etcd in reply to a client's write.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from secrets import token_hex

import psutil
from msgspec.structs import replace

from conclave.cluster.faults.fault import NewFault
from conclave.cluster.methods.faults import Link
from conclave.cluster.model.document import NOT_CUT, WrongAnswer
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.link_selector import LinkDirection
from conclave.cluster.model.state import State
from conclave.cluster.services.service import Service
from conclave.cluster.services.services import Services
from conclave.node.faults.schema import CLIENTS, LinkFault
from conclave.node.faults.tickets import TICKETS_MAX

SERVING = frozenset({State.RUNNING, State.PAUSED})
WAYS_SHOWN = 6


def check_links(service: Service) -> None:
    """Check that members can distinguish the connections of a service from those of other clients.

    Raises:
        BadRequest: they cannot.
    """
    container = service.container
    if container is not None and container.rootless:
        raise BadRequest(
            f"cannot identify connections from container {container.name}: {container.engine} is "
            "rootless",
            hint="use 'client' to select all clients, as in client-n2",
        )
    if container is not None and service.state in SERVING and not service.pid:
        raise BadRequest(
            f"cannot identify connections from container {container.name}: its processes are not "
            "visible from this host",
            hint="use 'client' to select all clients, as in client-n2, "
            f"or run conclave on the host of {container.engine}",
        )


def cut_services(
    links: Iterable[LinkDirection], services: Services, nodes: Container[str]
) -> tuple[list[LinkDirection], str]:
    """Return the links of a partition that can be cut, and a warning that names the services
    that still reach each other; "" = no warning.

    The supervisor can cut only the connections that it relays: those to the announced ports of a
    service (`cluster.services.relay`).
    """
    cut, ways = list[LinkDirection](), list[str]()
    for link in links:
        if link.sender not in services or link.to not in services:
            cut += [link] if link.sender in nodes or link.to in nodes else []
            continue
        sender, to = services[link.sender], services[link.to]
        relayed = (sender.ports or to.ports) and not (sender.outside or to.outside)
        cut += [link] if relayed else []
        if not relayed or not to.ports:
            ways.append(f"{sender.name} still reaches {to.name}")
        elif ports := _direct_ports(sender, to):
            ways.append(
                f"{sender.name} still reaches {to.name} at port {', '.join(map(str, ports))}"
            )
    if not ways:
        return cut, ""
    shown = ", ".join(ways[:WAYS_SHOWN]) + (" …" if len(ways) > WAYS_SHOWN else "")
    return (
        cut,
        f"{NOT_CUT}{shown}; a partition cuts only the announced ports of services (key 'ports')",
    )


def _direct_ports(sender: Service, to: Service) -> list[int]:
    """Return the ports of `to` that `sender` reaches without the relay: listening ports that are
    not declared in `ports`, and declared ones to which `sender` has connected directly."""
    named = {port["listen"] for port in to.ports.values()}
    sockets, own, others = psutil.net_connections("tcp"), to.processes(), sender.processes()
    listening = {
        each.laddr[1]
        for each in sockets
        if each.pid in own and each.laddr and each.status == psutil.CONN_LISTEN
    }
    connected = {each.raddr[1] for each in sockets if each.pid in others and each.raddr}
    return sorted(listening - named | named & connected)


def check_answer(params: Link, link: LinkDirection) -> None:
    """Check that a link can have wrong answers.

    Raises:
        BadRequest: it joins two nodes, or the command has other impairments too.
    """
    if not link.client:
        raise BadRequest(
            f"--answer requires a client at one end, but {link} has none",
            hint=Hint("for example: ", command("link", "shop-all", answer="lost", count=1)),
        )
    alone = Link(ways=params.ways, answer=params.answer, count=params.count, for_ms=params.for_ms)
    if any(getattr(params, name) != getattr(alone, name) for name in Link.__struct_fields__):
        raise BadRequest(
            "--answer can only be combined with --count and --for",
            hint="use one command for each fault",
        )
    if params.count > TICKETS_MAX:
        raise BadRequest(
            f"--count with --answer is limited to {TICKETS_MAX} writes",
            hint="use --for instead of --count",
        )


def wrong_answers(links: Sequence[NewFault], answer: WrongAnswer) -> list[NewFault]:
    """Return one fault for each pair of a client and a member, directed from client to member.

    All faults share one `--count`, through a common name of tickets (`node.faults.tickets`).
    """
    tickets, faults = token_hex(8), dict[str, LinkFault]()
    for target, fault in links:
        assert isinstance(fault, LinkFault)
        ends = target.split(":")[:: 1 if fault.sender == CLIENTS else -1]
        member = fault.sender or fault.to
        faults[":".join(ends)] = replace(
            fault, sender=CLIENTS, to=member, answer=answer, tickets=tickets
        )
    return list(faults.items())
