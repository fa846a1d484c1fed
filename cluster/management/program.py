"""The programs that nodes can run: conclave's own, a real etcd, or an etcd that others run.

A `Program` has the main function of a node's process, the client for the members, and the `Engine`,
which holds the other differences. The rest of the supervisor is the same for all three.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from conclave.cluster.engine.own import Engine, OwnEngine
from conclave.cluster.process.child_main import enter
from conclave.cluster.process.zygote import EntryPoint
from conclave.cluster.resources.ports import Reservation
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths
from conclave.transport.tls import ClientFiles

if TYPE_CHECKING:
    from conclave.cluster.operations.member_client import Members


@dataclass(frozen=True, slots=True)
class Program:
    """The parts of the supervisor that depend on the program that the nodes run."""

    enter: EntryPoint
    engine: Callable[[ClusterConfig, ClusterPaths, Reservation, ClientFiles | None], Engine]
    """Create the engine of one cluster.

    Raises:
        ClusterError: it cannot run here.
    """
    members: Callable[[ClientFiles | None, str, tuple[str, str] | None], Members]
    """Create the client for the members, from certificate files (None = no TLS), a token and the
    login of a target."""
    conclave: tuple[str, ...] = ()
    """The command line that runs the program `conclave`, as the launcher has passed it."""


def load_members(tls: ClientFiles | None, token: str, login: tuple[str, str] | None) -> Members:
    """Create the usual client for members. Its first import takes longer than that of the
    supervisor, so call this in a thread."""
    from conclave.cluster.operations.member_client import Members

    return Members(tls, token, login)


def etcd_program() -> Program:
    """A real etcd."""
    from conclave.cluster.engine.child_main import enter as enter_etcd
    from conclave.cluster.engine.etcd import EtcdEngine

    return Program(enter_etcd, EtcdEngine, load_members)


def external_program(config: ClusterConfig) -> Program:
    """An external etcd: a connected cluster, or the target of a drill."""
    from conclave.cluster.engine.external.engine import ConnectedEngine
    from conclave.cluster.engine.target import TargetEngine
    from conclave.cluster.process.attendant import enter as attend

    return Program(attend, ConnectedEngine if config.is_connected else TargetEngine, load_members)


NODE = Program(enter, lambda *_: OwnEngine(), load_members)
"""conclave's own nodes."""
