"""How to reach an external etcd. `ClusterConfig.target` holds the description as JSON.

The description is stored in `cluster.json`, so it has no secret. The launcher passes `Secrets` to
the supervisor in its environment.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import msgspec

from conclave.cluster.engine.external.machine import Machine
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import command
from conclave.cluster.model.names import NODES_MAX
from conclave.cluster.settings.config import ClusterConfig, Identity
from conclave.cluster.settings.tls import Credentials
from conclave.transport.tls import ClientFiles, ServerFiles

VARIABLE: Final = "CONCLAVE_TARGET_SECRETS"
NO_SERVER: Final = ServerFiles(cert_file="", key_file="")
ENDPOINT: Final = re.compile(
    r"(https?://)?((?:(?:[\w-]{1,63}\.)*[\w-]{1,63}\.?|\[[\da-fA-F:.]+\]):(\d{1,5}))/*", re.ASCII
)


class ExternalMember(msgspec.Struct, frozen=True, kw_only=True):
    name: str
    id: int
    endpoint: str
    """Where it has responded last; "" = nowhere."""
    learner: bool = False
    advertised: tuple[str, ...] = ()
    """Its client URLs in the member list, as endpoints."""
    peer_url: str = ""
    """Its peer URLs there, separated by commas."""
    version: str = ""
    """The release that it has reported last."""


class ExternalCluster(msgspec.Struct, frozen=True, kw_only=True):
    cluster_id: int = 0
    """0 = no member has responded yet."""
    members: tuple[ExternalMember, ...] = ()
    """As they were seen last."""
    endpoints: tuple[str, ...] = ()
    """Those that the user has named."""
    metrics_endpoints: tuple[str, ...] = ()
    tls: ClientFiles | None = None
    user: str = ""
    password_file: str = ""
    target_file: str = ""
    etcd_path: str = ""
    """The program that builds its stores, from the target file; "" = search for one."""
    peer_urls: dict[str, str] = {}
    """Of the members of the target file, by their names there. A new member with the same peer
    URL runs on the same machine, so it gets that name."""
    allows_maintenance: bool = False
    history: int = 0
    """It grows when a person accepts a loss of data, and when conclave gives the members new
    stores. The record of an earlier history then no longer counts."""

    def config(self, name: str) -> ClusterConfig:
        """The default settings of its supervisor."""
        return self.within(ClusterConfig(name=name, engine="etcd"))

    def within(self, config: ClusterConfig) -> ClusterConfig:
        """The settings of a supervisor, with this cluster in them."""
        nodes = min(max(1, len(self.members)), NODES_MAX)
        target = msgspec.json.encode(self).decode()
        return replace(config, nodes=nodes, target=target)

    def identity(self) -> Identity:
        return Identity(self.cluster_id, tuple((each.name, each.id) for each in self.members))

    def credentials(self) -> Credentials | None:
        """The certificate files for clients; None = no TLS."""
        return None if self.tls is None else Credentials(NO_SERVER, self.tls, None)


def described_in(config: ClusterConfig) -> ExternalCluster:
    """Raises `BadRequest` if the stored description is corrupt."""
    try:
        return msgspec.json.decode(config.target, type=ExternalCluster)
    except msgspec.MsgspecError as error:
        raise BadRequest(
            f"the stored connection {config.name!r} is corrupt: {error}",
            hint=command("connect", config.name, endpoints="URL"),
        ) from error


class Secrets(msgspec.Struct, frozen=True, kw_only=True):
    password: str = ""
    machines: dict[str, Machine] = {}
    """By the names in the target file. Variables may put secrets into their commands."""

    @contextmanager
    def passed(self) -> Iterator[None]:
        """Give them to a supervisor that is launched in the block."""
        os.environ[VARIABLE] = msgspec.json.encode(self).decode()
        try:
            yield
        finally:
            del os.environ[VARIABLE]

    @classmethod
    def take(cls) -> Secrets:
        """Remove them from the supervisor's environment, which its programs inherit."""
        return msgspec.json.decode(os.environ.pop(VARIABLE, "{}"), type=cls)


def endpoint_of(url: str, *, secure: bool = False) -> str:
    """A URL in the form of the status: `host:port` or `https://host:port`; "" = it is invalid.

    Args:
        secure: whether a URL without a scheme uses TLS.
    """
    found = ENDPOINT.fullmatch(url.strip())
    if found is None or not 0 < int(found[3]) < 1 << 16:
        return ""
    return ("https://" if found[1] == "https://" or (secure and not found[1]) else "") + found[2]
