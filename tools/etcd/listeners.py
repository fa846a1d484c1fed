"""Binds the sockets of `conclave-etcd`, before the member's data is touched.

For port 0, the system chooses a port, as test fixtures request. The settings are then updated, so
that the log and the member list have the chosen port.

Source: etcd client/pkg/transport/unix_listener.go, server/embed/etcd.go (configureClientListeners).
"""

from __future__ import annotations

import errno
import os
import socket
import stat
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import NamedTuple

from conclave.node.flags.url import Url
from conclave.node.peers.host_names import look_up
from conclave.tools.etcd.settings import Settings
from conclave.transport.tcp_socket import ANY_ADDRESS

BACKLOG = 512


class Listener(NamedTuple):
    """A listening socket for clients."""

    socket: socket.socket
    url: Url
    metrics_only: bool
    """Whether it only serves metrics and health checks."""
    after_users: bool
    """Whether its clients wait until authentication is enabled."""
    tls_optional: bool
    """Whether a URL with TLS has the same address as `url`, which has none."""


class Listeners:
    """All sockets of a member. Close them when the member has ended."""

    def __init__(self, settings: Settings, former_peer_port: int) -> None:
        """Bind the sockets. For peer port 0, `former_peer_port` is used again if it is free,
        because other members may remember it; 0 = there was none.

        Raises:
            OSError: with Go's text; an address is in use, or not of this host.
        """
        with ExitStack() as undo:
            self.clients: list[Listener] = []
            self.peers: list[tuple[socket.socket, Url]] = []
            """They do not listen yet, so that a member that starts too need not wait for them."""
            undo.callback(self.close)
            clients = self._bind_clients(settings.client_urls, settings, metrics_only=False)
            metrics = self._bind_clients(settings.metrics_urls, settings, metrics_only=True)
            for url in settings.peer_listen_urls:
                self._bind_peer(url, settings, former_peer_port)
            undo.pop_all()
        peers = tuple(url for _, url in self.peers)
        self.settings = _with_ports(settings, peers, clients, metrics)
        """The settings with the ports that the system chose."""

    def close(self) -> None:
        """Close all sockets, and delete their files."""
        for bound, url in [*self.peers, *((each.socket, each.url) for each in self.clients)]:
            bound.close()
            if url.unix:
                with suppress(OSError):
                    os.unlink(url.path)

    def _bind_clients(
        self, urls: Sequence[Url], settings: Settings, *, metrics_only: bool
    ) -> tuple[Url, ...]:
        """Bind the URLs, and return them with their ports. As in etcd, a URL with TLS shares the
        socket of a URL without TLS at its address."""
        fixed = [url for url in urls if not url.any_port]
        shared = {url.address for url in fixed if url.secure}
        shared &= {url.address for url in fixed if not url.secure}
        served = []
        for url in urls:
            if url.secure and url.address in shared:
                served.append(url)
                continue
            bound = bind(url)
            served.append(_as_bound(url, bound))
            waits = url in settings.closed_without_users
            self.clients.append(
                Listener(bound, served[-1], metrics_only, waits, url.address in shared)
            )
        return tuple(served)

    def _bind_peer(self, url: Url, settings: Settings, former_port: int) -> None:
        for each in _narrowed(url, settings):
            if not each.any_port and any(each.address == had.address for _, had in self.peers):
                continue
            bound = None
            if each.any_port and former_port and not self.peers:
                with suppress(OSError):
                    bound = bind(each.with_port(former_port), listen=False)
            bound = bound or bind(each, listen=False)
            self.peers.append((bound, _as_bound(each, bound)))


def bind(url: Url, *, listen: bool = True) -> socket.socket:
    """Bind a socket. If it listens, clients that connect early wait in its queue.

    Raises:
        OSError: with Go's text; the address is in use, or not of this host.
    """
    family = socket.AF_INET6 if ":" in url.bind_host else socket.AF_INET
    bound = socket.socket(socket.AF_UNIX if url.unix else family, socket.SOCK_STREAM)
    try:
        if url.unix:
            _remove_stale(url.path)
            bound.bind(url.path)
        else:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            bound.bind((url.bind_host, url.port))
        if listen:
            bound.listen(BACKLOG)
        bound.setblocking(False)
    except OSError as error:
        bound.close()
        reason = (error.strerror or str(error)).lower()
        network = "unix" if url.unix else "tcp"
        what = f"listen {network} {url.address}: bind: {reason}"
        raise OSError(error.errno or errno.EINVAL, what) from error
    return bound


def _remove_stale(path: str) -> None:
    """Delete the socket file of a process that has ended. Unlike etcd, keep other files, and
    sockets that are in use."""
    try:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            return
    except FileNotFoundError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)  # a socket with a full queue is in use as well
        if probe.connect_ex(path) == errno.ECONNREFUSED:
            os.unlink(path)


def _narrowed(url: Url, settings: Settings) -> Iterator[Url]:
    """Yield the URLs to bind for a peer URL. Without TLS, 0.0.0.0 means loopback and the advertised
    addresses, unless peers may be in other containers."""
    if url.secure or url.host not in ANY_ADDRESS or settings.peers_on_network:
        yield url
        return
    yield url.with_host("127.0.0.1")
    for advertised in settings.peer_urls:
        if advertised.scheme == "http" and url.port and advertised.port == url.port:
            host = "::1" if advertised.host == "::" else advertised.bind_host
            if address := look_up(host, on_network=False):
                yield url.with_host(address)


def _as_bound(url: Url, bound: socket.socket) -> Url:
    return url if url.unix or url.port else url.with_port(bound.getsockname()[1])


def _with_ports(
    settings: Settings, peers: tuple[Url, ...], clients: tuple[Url, ...], metrics: tuple[Url, ...]
) -> Settings:
    def advertised(url: Url) -> Url:
        """Return the URL to advertise, with the chosen port of a listener with the same scheme."""
        if url.unix or url.port:
            return url
        like = [
            each.port
            for asked, each in zip(settings.client_urls, clients, strict=True)
            if not (asked.unix or asked.port) and asked.secure == url.secure
        ]
        return url.with_port(like[0]) if like else url

    return replace(
        settings,
        client_urls=clients,
        metrics_urls=metrics,
        advertised_urls=tuple(map(advertised, settings.advertised_urls)),
        peer_listen_urls=peers,
    )
