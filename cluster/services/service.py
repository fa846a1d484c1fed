"""One service (a program of the user): its process, its ports, and its entry in the status."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, cast

from conclave.cluster.model.document import NamedPort, ServiceDocument
from conclave.cluster.model.service_settings.settings import REPLICA, ServiceSettings
from conclave.cluster.process.process import Process
from conclave.cluster.process.usage import Usage
from conclave.cluster.services.container import Container
from conclave.node.faults.service_sockets import processes_below


@dataclass(slots=True, kw_only=True)
class Service(Process):
    """One service or replica. The supervisor's child is a runner (`cluster.process.runner`), which
    starts the program, or for a container an attendant (`cluster.process.attendant`)."""

    settings: ServiceSettings
    port: int
    ports: dict[str, NamedPort] = field(default_factory=dict)
    replica: int = 1
    """Its number among the replicas of its declaration."""
    program: int | None = None
    """The pid of the program."""
    checking: asyncio.Task[None] | None = None
    """Waits until the program is ready."""
    log_offset: int = 0
    """Size of the log when the program was started."""
    caller: Mapping[str, str] = field(default_factory=dict)
    """The environment of the command that added it. It may have secrets, so it is not stored."""
    unready: str = "not checked yet"
    """Why its last `ready` check failed."""
    container: Container | None = None
    """The service's container; None = it is a program, or was not started yet."""

    recalled: bool = False
    """It is from an earlier run of the cluster, and starts with the cluster."""
    owner_paused: bool = False
    """Its container was paused by another program or user, not by conclave."""

    @property
    def by_owner(self) -> bool:
        """Whether it is a container that was paused or has ended without an order of conclave."""
        ended = not self.live and self.exit is not None and not self.exit["expected"]
        return self.outside and (self.owner_paused or ended)

    @property
    def outside(self) -> bool:
        """Whether it is a container."""
        return bool(self.settings.container)

    @property
    def places(self) -> dict[str, int]:
        """The values of its placeholders other than `{port}`, such as `{replica}`."""
        places = {REPLICA: self.replica}
        for name, port in self.ports.items():
            places |= {f"{{port.{name}}}": port["listen"], f"{{announce.{name}}}": port["announce"]}
        return places

    @property
    def pid(self) -> int | None:
        """The process of the program."""
        return self.program

    def send(self, number: signal.Signals) -> bool:
        """Send a signal to all processes of the service; False if there are none."""
        return self.child is not None and self.child.forward(number)

    def processes(self) -> list[int]:
        """The program and all that it has started."""
        if self.outside:
            return [self.program, *processes_below(self.program)] if self.program else []
        # The first one is the runner.
        return processes_below(self.child.pid)[1:] if self.child is not None else []

    def document(self, now_ms: float, usage: Usage, figures: Mapping[str, Any]) -> ServiceDocument:
        """The service in the status document, with the `figures` of its probes."""
        own = {
            "name": self.name,
            "state": self.state.value,
            "pid": self.pid,
            "port": self.port,
            "uptime_ms": round(now_ms - self.started_ms, 3) if self.live else None,
            "restarts": self.restarts,
            "cpu_percent": usage.cpu_percent,
            "rss_bytes": usage.rss_bytes,
            "exit": self.exit,
            "by_owner": self.by_owner,
        }
        return cast(
            ServiceDocument, own | ({"ports": self.ports} if self.ports else {}) | dict(figures)
        )
