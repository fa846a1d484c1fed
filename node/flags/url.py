"""Parses URLs as etcd does: a known scheme, with host and port or the path of a unix socket.

    http://127.0.0.1:2379    unix:///run/etcd.sock    unix://localhost:2379 (a file of that name)

Source: etcd client/pkg/types/urls.go (NewURLs), urlsmap.go (NewURLsMap), server/embed/config.go
(checkBindURLs).
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Literal
from urllib.parse import urlsplit

SCHEMES = ("http", "https", "unix", "unixs")
Traffic = Literal["grpc+http", "grpc", "http"]


@dataclass(frozen=True, slots=True, order=True)
class Url:
    """A URL. As in etcd, URLs are sorted by their text."""

    text: str
    scheme: str
    host: str
    """Without the brackets of IPv6; "" for a unix socket."""
    port: int
    """0 = the system chooses."""
    path: str = ""
    """The path of a unix socket; "" for TCP."""
    traffic: Traffic = "grpc+http"
    """What a listener for clients serves at this URL, in the words of etcd's log."""

    @property
    def secure(self) -> bool:
        """Whether the scheme uses TLS."""
        return self.scheme in ("https", "unixs")

    @property
    def unix(self) -> bool:
        """Whether it is a unix socket."""
        return self.scheme in ("unix", "unixs")

    @property
    def any_port(self) -> bool:
        """Whether the system chooses the port."""
        return not self.unix and not self.port

    @property
    def bind_host(self) -> str:
        """The address to bind. As in Go, localhost is 127.0.0.1."""
        return "127.0.0.1" if self.host == "localhost" else self.host

    @property
    def address(self) -> str:
        """host:port in Go's notation, or the path of a unix socket."""
        if self.unix:
            return self.path
        host = f"[{self.bind_host}]" if ":" in self.bind_host else self.bind_host
        return f"{host}:{self.port}"

    @property
    def bindable(self) -> bool:
        """Whether the host can be bound: an IP address, or localhost."""
        try:
            ipaddress.ip_address(self.bind_host)
        except ValueError:
            return self.unix
        return True

    def with_host(self, host: str) -> Url:
        """Return the URL with another host."""
        return replace(self, host=host.strip("[]")).with_port(self.port)

    def with_port(self, port: int) -> Url:
        """Return the URL with another port."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return replace(self, port=port, text=f"{self.scheme}://{host}:{port}")


def read_url(text: str) -> Url:
    """Parse one URL.

    Raises:
        ValueError: with etcd's text.
    """
    text = text.strip()
    parts = urlsplit(text)
    if parts.scheme not in SCHEMES:
        raise ValueError(f"URL scheme must be http, https, unix, or unixs: {text}")
    if parts.scheme in ("unix", "unixs"):
        if not parts.netloc + parts.path:
            raise ValueError(f"URL does not contain a unix socket path: {text}")
        return Url(text, parts.scheme, "", 0, parts.netloc + parts.path)
    try:
        host, port = parts.hostname or "", parts.port
    except ValueError:
        port = None
    if port is None:
        raise ValueError(f'URL address does not have the form "host:port": {text}')
    if parts.path:
        raise ValueError(f"URL must not contain a path: {text}")
    return Url(text, parts.scheme, host, port)


def read_urls(text: str) -> tuple[Url, ...]:
    """Parse a list with commas. The result is sorted and has no duplicates.

    Raises:
        ValueError: a URL is invalid.
    """
    return tuple(sorted({read_url(part) for part in text.split(",")}))


def read_members(text: str) -> dict[str, tuple[Url, ...]]:
    """Parse an initial cluster: `name=url` with commas. A name may occur several times.

    Raises:
        ValueError: a URL is invalid.
    """
    new_cluster: dict[str, list[Url]] = {}
    for part in filter(None, text.split(",")):
        name, _, url = part.partition("=")
        new_cluster.setdefault(name, []).append(read_url(url))
    return {name: tuple(sorted(urls)) for name, urls in new_cluster.items()}


def texts(urls: Iterable[Url]) -> tuple[str, ...]:
    return tuple(url.text for url in urls)
