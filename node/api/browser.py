"""Decides which web pages may use the client port of a member.

Any page in a developer's browser can send requests to this machine. Two checks block pages of other
sites:

    Origin: http://shop.example    the page belongs to another site    → refused
    Host: shop.example:2379        the name was bound to 127.0.0.1     → refused (DNS rebinding)

By default, only pages on loopback (`localhost`, 127.0.0.0/8, ::1) are allowed. Requests of other
programs are never refused. A browser is recognised by headers that it always adds and that its
pages cannot remove.

Source: Fetch standard, "append a request Origin header"; W3C Fetch Metadata.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address
from shlex import quote
from urllib.parse import urlsplit

from conclave.node.options.settings import LOOPBACK

LOCALHOST = "localhost"
HINT_OF_CLUSTER = "run `conclave down`, then `conclave up --cors {0}`"
HINT_OF_MEMBER = (
    "restart conclave-etcd with --cors {0}, with ETCD_CORS={0}, or, if it has a configuration "
    "file, with the key cors there"
)


class PageRules:
    """The rules of one member."""

    def __init__(self, origins: Collection[str], hosts: Collection[str], hint: str) -> None:
        """
        Args:
            origins: the allowed pages; `LOOPBACK` stands for all on loopback.
            hosts: names of this member that the user trusts, besides those of `origins`.
            hint: how to allow the origin `{0}`.
        """
        self._on_loopback = LOOPBACK in origins
        self._origins = frozenset(origin.lower() for origin in origins) - {LOOPBACK}
        self._hosts = {*hosts, *(host_of(urlsplit(origin).netloc) for origin in self._origins)}
        self._hint = hint

    def admits(self, origin: str) -> bool:
        """Whether pages of an origin may send requests and read the answers."""
        try:
            parts = urlsplit(origin.lower())
            host = parts.hostname or ""
        except ValueError:
            return False
        return origin.lower() in self._origins or (
            self._on_loopback and parts.scheme in ("http", "https") and is_loopback(host)
        )

    def refusal(self, headers: Mapping[str, str], *, secure: bool) -> str:
        """The reason to refuse a request; "" = it is allowed.

        `secure`: the request came over TLS, whose certificate has verified the host name.
        """
        origin = headers.get("origin")
        if origin is not None and not self.admits(origin):
            return (
                f"requests from origin {origin} are not allowed\n\n"
                f"To allow them, {self._hint.format(_option(origin))}\n"
            )
        host = host_of(headers.get("host", ""))
        if secure or not is_browser(headers) or is_address(host) or is_local_name(host):
            return ""
        if host in self._hosts:
            return ""
        return (
            f"host name {host} is not allowed in browser requests: "
            "any website can point its name at this machine (DNS rebinding)"
            "\n\n"
            f"Use http://{LOCALHOST} or an IP address, with the same port.\n"
        )


def is_browser(headers: Mapping[str, str]) -> bool:
    """Whether a browser sent a request. `sec-fetch-mode` and `Mozilla` do not show that: Node's
    fetch sends the first, PowerShell the second."""
    return (
        "origin" in headers
        or "sec-fetch-site" in headers
        or "Gecko" in headers.get("user-agent", "")
    )


def host_of(authority: str) -> str:
    """The host in `host:port` or `[::1]:port`."""
    if authority.startswith("["):
        return authority[1:].partition("]")[0].lower()
    return authority.partition(":")[0].lower()


def is_address(host: str) -> bool:
    """Whether a host is an IP address, which DNS cannot redirect."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def is_local_name(host: str) -> bool:
    """Whether browsers resolve this name to loopback without DNS (RFC 6761)."""
    name = host.removesuffix(".")
    return name == LOCALHOST or name.endswith(f".{LOCALHOST}")


def is_loopback(host: str) -> bool:
    """Whether a host is this machine, by name or address."""
    if not is_address(host):
        return is_local_name(host)
    address = ip_address(host)
    return address.is_loopback or address.is_unspecified


def _option(origin: str) -> str:
    """The value of --cors that allows an origin. `null` (a local file, a sandbox) needs `*`."""
    return quote("*" if origin == "null" else origin)
