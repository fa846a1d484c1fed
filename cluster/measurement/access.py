"""What a diagnosis needs to reach the members of a cluster."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from conclave.transport.tls import ClientFiles


@dataclass(frozen=True, slots=True)
class Access:
    tls: ClientFiles | None
    token: Callable[[], str]
    """Returns the present token of an etcd user; "" = none."""
    metrics_endpoints: tuple[str, ...] = ()
    name: str = ""
    """The name of the cluster; "" = it has only endpoints."""
    endpoints: tuple[str, ...] = ()
    endpoint_errors: tuple[str, ...] = ()
    lacks_login: bool = False
    """These three are as in `Measurements`."""
