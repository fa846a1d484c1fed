"""The two servers whose requests a search explores, as plans and reports need them.
`backend/` runs them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from conclave.tools.explore.model.waits import (
    API_SERVER_WRITE_S,
    CONTROLLER_LONG_WAIT_S,
    CONTROLLER_STOP_MS,
    ETCD_WRITE_S,
    LONG_WAIT_S,
    START_S,
    STOP_MS,
)

SLOW_HINT: Final = f"a start of more than {START_S:g} s needs a 'ready' check with a 'timeout'"


@dataclass(frozen=True, kw_only=True)
class Server:
    """The properties of etcd or of Kubernetes."""

    name: str
    subject: str
    """Its name as the subject of a sentence."""
    hint: str
    test_hint: str
    """How a program and a test have to find it."""
    repeat_hint: str
    """How to write a step that can be repeated."""
    has_controllers: bool
    """Whether its clients react to events by writing objects, which a search compares."""
    long_wait_s: float
    late_write_s: float
    stop_ms: int
    start_s: float
    job_bytes: int
    """The time and the memory that one more job needs, roughly."""


ETCD: Final = Server(
    name="etcd",
    subject="etcd",
    hint="the program must connect to $ETCDCTL_ENDPOINTS, and the scenario must wait for its"
    f" requests; {SLOW_HINT}",
    test_hint="the test must connect to $ETCDCTL_ENDPOINTS instead of starting its own etcd",
    repeat_hint="let it succeed if its work is already done",
    has_controllers=False,
    long_wait_s=LONG_WAIT_S,
    late_write_s=ETCD_WRITE_S,
    stop_ms=STOP_MS,
    start_s=0.0,
    job_bytes=150 << 20,
)
API_SERVER: Final = Server(
    name="Kubernetes",
    subject="the API server",
    hint=f"the program must read $KUBECONFIG, as it does outside a cluster; {SLOW_HINT}",
    test_hint="the test must read $KUBECONFIG instead of using its own or a fake API server",
    repeat_hint="let it skip finished work, as 'kubectl apply' and 'delete --ignore-not-found' do",
    has_controllers=True,
    long_wait_s=CONTROLLER_LONG_WAIT_S,
    late_write_s=API_SERVER_WRITE_S,
    stop_ms=CONTROLLER_STOP_MS,
    start_s=20.0,
    job_bytes=700 << 20,
)
