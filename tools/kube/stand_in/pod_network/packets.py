"""Reads and writes IPv4 packets. Pure. See RFC 791, 792, 768, 9293 and 1071.

The kernel adds the length and the checksum of the IP header when a raw socket sends a packet.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from socket import IPPROTO_ICMP, IPPROTO_TCP, IPPROTO_UDP, inet_aton, inet_ntoa
from typing import Final, NamedTuple

BYTES_MAX: Final = 65_535
HEADER_BYTES: Final = 20
"""Without options."""
CHECKSUM_AT: Final = {IPPROTO_TCP: 16, IPPROTO_UDP: 6}
SYN: Final = 0x02
RST: Final = 0x04
ACK: Final = 0x10
DESTINATION_UNREACHABLE: Final = 3


class Unreachable(IntEnum):
    """Codes of ICMP."""

    NETWORK = 0
    PORT = 3
    """The sender's kernel reports it as "connection refused"."""


class Flow(NamedTuple):
    """One direction of a connection. Protocols other than TCP and UDP have the port 0."""

    protocol: int
    source: str
    source_port: int
    target: str
    target_port: int

    def reverse(self) -> Flow:
        """Return the other direction."""
        return Flow(self.protocol, self.target, self.target_port, self.source, self.source_port)


def flow_of(packet: bytes) -> Flow | None:
    """Return the flow of a packet; None = it is incomplete."""
    if len(packet) < HEADER_BYTES:
        return None
    protocol, ports = packet[9], (0, 0)
    if protocol in CHECKSUM_AT:
        if len(packet) < _payload_at(packet) + CHECKSUM_AT[protocol] + 2:
            return None
        ports = struct.unpack_from("!HH", packet, _payload_at(packet))
    return Flow(protocol, inet_ntoa(packet[12:16]), ports[0], inet_ntoa(packet[16:20]), ports[1])


def handshake_flags(packet: bytes) -> int:
    """Return the flags SYN, RST and ACK of a TCP packet; 0 for other protocols."""
    return packet[_payload_at(packet) + 13] & (SYN | RST | ACK) if packet[9] == IPPROTO_TCP else 0


def with_flow(packet: bytes, flow: Flow) -> bytes:
    """Return a packet with these addresses and ports, and with a valid checksum.

    Even an unchanged packet needs that, because the kernel leaves the checksum to the device.
    """
    if flow.protocol not in CHECKSUM_AT:
        return packet
    begin, checksum_at = _payload_at(packet), CHECKSUM_AT[flow.protocol]
    addresses, payload = inet_aton(flow.source) + inet_aton(flow.target), bytearray(packet[begin:])
    struct.pack_into("!HH", payload, 0, flow.source_port, flow.target_port)
    struct.pack_into("!H", payload, checksum_at, 0)
    pseudo_header = addresses + struct.pack("!HH", flow.protocol, len(payload))
    struct.pack_into("!H", payload, checksum_at, _checksum(pseudo_header + payload))
    return packet[:12] + addresses + packet[HEADER_BYTES:begin] + payload


def refusal_of(packet: bytes, sender: str, code: Unreachable) -> bytes:
    """Return the ICMP message that tells a packet's source that it was not delivered."""
    quoted = packet[: _payload_at(packet) + 8]
    kind = bytes([DESTINATION_UNREACHABLE, code])
    message = kind + struct.pack("!H4x", _checksum(kind + quoted)) + quoted
    header = struct.pack("!B7xBB2x", 0x45, 64, IPPROTO_ICMP)  # version and length, TTL, protocol
    return header + inet_aton(sender) + packet[12:16] + message


def _payload_at(packet: bytes) -> int:
    return 4 * (packet[0] & 0x0F)


def _checksum(data: bytes) -> int:
    """The ones' complement sum of 16-bit words is the remainder of the whole number."""
    return 0xFFFF - int.from_bytes(data + bytes(len(data) % 2)) % 0xFFFF
