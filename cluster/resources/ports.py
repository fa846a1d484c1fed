"""Chooses the client ports, stores them, and reserves them while the cluster runs.

Node n3 has the third port, even after other nodes were added and removed, so a replaced node keeps
its endpoint.

Candidates are below the kernel's range for outgoing connections, starting with etcd's own 2379,
22379, 32379. A plain `bind` claims a port and fails if any process has it. Then the socket is
opened for sharing (SO_REUSEPORT) and kept, but never listens. So no other program can take the port
of a dead node, clients are refused at once, and the node itself can bind.

The order matters: with SO_REUSEPORT first, two supervisors of one user could take the same port.
SO_REUSEADDR is only the second try, for connections in TIME_WAIT from an earlier run. Linux
remembers it for a port that was free, and lets every later socket with this option bind unchecked.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TypeAlias
from zlib import crc32

from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.model.errors import Conflict, PortHeld
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.settings.config import ANY_PORTS
from conclave.transport.tcp_socket import ANY_ADDRESS, tcp_socket

OTHER_PORTS = Hint("use other ports: ", command("up", ports="BASE"))
BASES = (2379, 22379, 32379, 12379)
"""Ports of nodes 1 to 4. Later nodes have the same ports plus 100, 200, …"""
BLOCKS_MAX = 40
BLOCK_STRIDE = 10
PORT_MAX = 65_535
OFFSETS = (1, 8, 16, *range(100, 1_000, 100))
"""Distance from a member's client port to its peer port."""
SERVICE_PORTS = range(8100, 9000)
"""Ports for services, below those that the kernel uses for outgoing connections."""
Addresses: TypeAlias = tuple[str, ...]
EPHEMERAL_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")


def block(number: int, nodes: int) -> list[int]:
    """The ports of a block, one per node: 0 → 2379, 22379, 32379; 1 → 2389, 22389, …"""
    return [BASES[n % 4] + 100 * (n // 4) + BLOCK_STRIDE * number for n in range(nodes)]


def ephemeral_floor(text: str) -> int:
    """The lowest port that the kernel uses for outgoing connections."""
    return int(text.split()[0])


class Reservation:
    """Ports that are reserved until `close`."""

    def __init__(
        self, host: str, ports: list[int], sockets: list[socket.socket], addresses: Addresses
    ) -> None:
        self.host = host
        self.ports = ports
        self._sockets = sockets
        self._addresses = addresses

    def extend(self, base: int) -> int:
        """Reserve one more port in the same pattern; returns it.

        Raises:
            Conflict: none is free.
        """
        number = len(self.ports)
        for step in range(BLOCKS_MAX):
            port = base + number + step if base else block(step, number + 1)[number]
            if port > PORT_MAX or port in self.ports:
                continue
            try:
                self._sockets += _claim(self._addresses, port)
            except _PortTaken:
                continue
            self.ports.append(port)
            return port
        raise Conflict(f"no free port for another node on {self.host}", hint=command("doctor"))

    def close(self) -> None:
        """Release the ports."""
        _close(self._sockets)


class _PortTaken(Exception):
    """Another process uses a port. Which one is looked up only for a message, because that reads
    the descriptors of all processes."""

    def __init__(self, address: str, port: int) -> None:
        super().__init__(address, port)
        self.address = address
        self.port = port


class PortClaims:
    """Ports that programs of this supervisor will listen on.

    A program needs a while to listen on its port, and supervisors that start programs at the same
    time would choose the same one. So each port is also a name in the kernel (an abstract unix
    socket), which disappears with the supervisor.
    """

    def __init__(self, cluster: str = "default") -> None:
        self._held: dict[int, socket.socket] = {}
        first = 0 if cluster == "default" else crc32(os.fsencode(cluster)) % len(SERVICE_PORTS)
        self.candidates = [*SERVICE_PORTS[first:], *SERVICE_PORTS[:first]]
        """The ports to try, in order. Each cluster begins at another one, because a stopped cluster
        claims nothing, and its services will need their ports again."""

    def take(self, port: int) -> bool:
        """Claim a port; False = it belongs to a program of this or another supervisor."""
        if port in self._held:
            return False
        name = socket.socket(socket.AF_UNIX)
        try:
            name.bind(f"\0conclave-port-{port}")
        except OSError:
            name.close()
            return False
        self._held[port] = name
        return True

    def release(self, port: int) -> None:
        """Give a port back."""
        if port in self._held:
            self._held.pop(port).close()


def reserve_port(host: str, port: int) -> None:
    """Check that no program uses a port.

    Raises:
        PortHeld: another program does; with its name.
    """
    try:
        reserve(host, [port]).close()
    except PortHeld as error:
        hint = "stop that program, or choose another port (0 picks a free one)"
        raise PortHeld(error.message, hint=hint, data=error.data) from error


def free_port(host: str, wanted: int, ports: PortClaims) -> int:
    """Claim the wanted port; 0 = the first free candidate.

    Raises:
        PortHeld: another process has the wanted port.
        Conflict: another service has claimed it, or none is free.
    """
    for port in (wanted,) if wanted else ports.candidates:
        if not ports.take(port):
            continue
        try:
            reserve_port(host, port)
        except PortHeld:
            ports.release(port)
            if wanted:
                raise
        else:
            return port
    which = f"port {wanted} belongs to another service" if wanted else "no port is free"
    raise Conflict(f"{which} on {host}", hint="give the service another port")


def reserve(host: str, ports: list[int], addresses: Addresses = ()) -> Reservation:
    """Reserve exactly these ports, all or none.

    Args:
        addresses: where each port must be free; () = `host`.

    Raises:
        PortHeld: another process uses one of them.
    """
    try:
        return _reserve(host, ports, addresses)
    except _PortTaken as taken:
        raise _describe_holder(taken.address, taken.port) from taken


def _reserve(host: str, ports: list[int], addresses: Addresses = ()) -> Reservation:
    addresses, reserved = addresses or (host,), list[int]()
    sockets: list[socket.socket] = []
    try:
        for port in ports:
            sockets += (bound := _claim(addresses, port))
            reserved.append(int(bound[0].getsockname()[1]))  # port 0 = any free one
    except _PortTaken:
        _close(sockets)
        raise
    return Reservation(host, reserved, sockets, addresses)


def reserve_block(host: str, nodes: int, floor: int, addresses: Addresses = ()) -> Reservation:
    """Reserve the first block that is free and below `floor`.

    Raises:
        Conflict: there is none.
    """
    for ports in _candidates(nodes, floor):
        with suppress(_PortTaken):
            return _reserve(host, ports, addresses)
    raise Conflict(
        f"cannot find {nodes} free ports below {floor} on {host}",
        hint=command("up", ports="BASE"),
        data={"settings": ["port_base"]},
    )


def remember(path: Path, ports: list[int]) -> None:
    """Write `ports.json`, so that the endpoints stay the same after a restart."""
    write_json(path, {"ports": ports})


def recall(path: Path) -> list[int] | None:
    """The ports of an earlier run; None = there was none.

    Raises:
        Conflict: the file is damaged.
    """
    try:
        found = read_json(path)["ports"]
        if not found or not all(type(port) is int and 0 < port < 1 << 16 for port in found):
            raise ValueError(f"{found!r} is not a list of ports")
        return list(found)
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError) as error:
        raise Conflict(f"{path} is corrupt: {error}", hint=f"remove {path}") from error


def choose(
    path: Path,
    host: str,
    nodes: int,
    base: int,
    kept: Path | None = None,
    addresses: Addresses = (),
) -> Reservation:
    """Reserve the client ports and store them.

    Args:
        base: first port of a consecutive block; 0 = the stored ports, or the first free block if
            there are none; ANY_PORTS = the first free block.
        kept: file with ports that have another use.
        addresses: where the nodes listen; () = `host`.

    Raises:
        PortHeld: a stored or requested port is in use. No other port is chosen, because clients
            know the endpoints.
        Conflict: no block is free, or a requested port does not exist or has another use.
    """
    if base > 0:
        asked = range(base, base + nodes)
        if asked[-1] > PORT_MAX:
            raise Conflict(
                f"--ports {base}: {nodes} nodes need ports {base} to {asked[-1]}, but the highest "
                f"port is {PORT_MAX}",
                hint="use a lower port",
            )
        if kept is not None and not set(asked).isdisjoint(recall(kept) or ()):
            raise Conflict(
                f"the nodes already use a port from {base} to {asked[-1]} for peer traffic",
                hint=OTHER_PORTS,
                data={"settings": ["port_base"]},
            )
        held = reserve(host, list(asked), addresses)
    elif base != ANY_PORTS and (ports := recall(path)) is not None:
        return reserve(host, ports, addresses)
    else:
        floor = ephemeral_floor(EPHEMERAL_RANGE.read_text())
        held = reserve_block(host, nodes, floor, addresses)
    remember(path, held.ports)
    return held


def choose_peer_ports(path: Path, clients: Reservation) -> Reservation:
    """Reserve the peer ports of etcd members and store them: the stored ones, or free ones near the
    client ports (2380 for 2379, as in etcd).

    Raises:
        PortHeld: a stored port is in use.
        Conflict: none are free.
    """
    if (ports := recall(path)) is not None:
        return reserve(clients.host, ports)
    for offset in OFFSETS:
        beside = [port + offset for port in clients.ports]
        if set(beside).isdisjoint(clients.ports) and max(beside) <= PORT_MAX:
            with suppress(_PortTaken):
                held = _reserve(clients.host, beside)
                remember(path, held.ports)
                return held
    raise Conflict(f"no free peer ports near {clients.ports[0]}", hint=command("up", ports="BASE"))


def _candidates(nodes: int, floor: int) -> Iterator[list[int]]:
    for number in range(BLOCKS_MAX):
        ports = block(number, nodes)
        if max(ports) < floor:
            yield ports
    # Containers may set a low floor. Then use consecutive ports from 1024 on.
    for first in range(1024, floor - nodes, 10 * nodes):
        yield [first + n for n in range(nodes)]


def _claim(addresses: Addresses, port: int) -> list[socket.socket]:
    """Bind a port at each address: at all, or at none."""
    sockets: list[socket.socket] = []
    if ANY_ADDRESS[0] in addresses:  # it includes the others of IPv4
        addresses = tuple(each for each in addresses if ":" in each or each in ANY_ADDRESS)
    try:
        for address in addresses:
            sockets.append(_bind(address, port))
            port = sockets[0].getsockname()[1]  # the kernel's choice for port 0
    except BaseException:
        _close(sockets)
        raise
    return sockets


def _close(sockets: list[socket.socket]) -> None:
    for held in sockets:
        held.close()


def _bind(address: str, port: int) -> socket.socket:
    held = tcp_socket(address)
    try:
        try:
            held.bind((address, port))
        except OSError:
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            held.bind((address, port))
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    except OSError as error:
        held.close()
        if error.errno not in (errno.EADDRINUSE, errno.EACCES):
            raise
        raise _PortTaken(address, port) from error
    return held


def _describe_holder(host: str, port: int) -> PortHeld:
    # Imported here: only a refused start needs it.
    import psutil

    data: dict[str, object] = {"port": port}
    text = f"port {port} on {host} is already in use"
    for connection in psutil.net_connections("tcp"):
        if connection.laddr and connection.laddr[1] == port and connection.pid:
            try:
                program = psutil.Process(connection.pid).name()
            except psutil.NoSuchProcess:
                continue
            data |= {"pid": connection.pid, "program": program}
            text += f" by pid {connection.pid} ({program})"
            break
    return PortHeld(text, hint=either("stop that program", OTHER_PORTS), data=data)
