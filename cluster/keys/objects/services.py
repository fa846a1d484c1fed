"""The addresses of Services. The API server gives each to one Service, and a restore bypasses that.

It creates a missing IPAddress as soon as it sees the Service. It repairs its bitmap of node ports
only every three minutes, and could meanwhile give a restored port to a new Service.

Source: kubernetes pkg/registry/core/service, in ipallocator/controller, portallocator/controller
and allocator/bitmap.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from conclave.cluster.kubernetes.document import document_of, field_at
from conclave.cluster.kubernetes.protobuf import encode, unwrap_typed, wrap

NODE_PORTS: Final = ("ranges", "servicenodeports")
"""The key of the bitmap, after the prefix."""


class Addresses(NamedTuple):
    """Those of one Service."""

    ips: tuple[str, ...]
    node_ports: tuple[int, ...]

    def names(self) -> list[str]:
        ports = (f"node port {port}" for port in self.node_ports)
        return [*ports, *(f"cluster IP {ip}" for ip in self.ips)]


def addresses_of(value: bytes) -> Addresses:
    spec = field_at(document_of(value), "spec")
    ips = [field_at(spec, "clusterIP"), *_list(field_at(spec, "clusterIPs"))]
    ports = [field_at(each, "nodePort") for each in _list(field_at(spec, "ports"))]
    ports.append(field_at(spec, "healthCheckNodePort"))
    return Addresses(
        tuple({ip: 0 for ip in ips if isinstance(ip, str) and ip not in ("", "None")}),
        tuple({port: 0 for port in ports if isinstance(port, int) and port}),
    )


def clashes(
    wanted: Mapping[bytes, Addresses], present: Mapping[bytes, Addresses]
) -> Iterator[tuple[bytes, str, bytes]]:
    """Yield each wanted Service that cannot be written, an address, and the Service that has it.

    A Service that is written gives up its present addresses. One that is refused keeps them.
    """
    rest = dict(wanted)
    staying = [key for key in present if key not in wanted]
    while staying:
        taken = {name: key for key in staying for name in present[key].names()}
        staying = []
        for key, addresses in list(rest.items()):
            if name := next((each for each in addresses.names() if each in taken), None):
                del rest[key]
                staying += [key] if key in present else []
                yield key, name, taken[name]


def with_ports(allocation: bytes, ports: Iterable[int]) -> bytes:
    """A RangeAllocation that also has these ports. It is unchanged if it is unreadable."""
    with suppress(ValueError):
        api_version, kind, fields = unwrap_typed(allocation)
        first, last = map(int, fields.text(2).split("-"))
        bits = before = int.from_bytes(fields.raw(3), "big")
        for port in ports:
            bits |= 1 << port - first if first <= port <= last < 1 << 16 else 0
        if bits != before:
            data = bits.to_bytes((bits.bit_length() + 7) // 8, "big")
            message = encode({1: bytes(fields.raw(1)), 2: fields.text(2), 3: data})
            return wrap(api_version, kind, message)
    return allocation


def _list(value: object) -> list[object]:
    return value if isinstance(value, list) else []
