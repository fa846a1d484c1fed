"""The first code of a forked child in a cluster of real etcds: runs an etcd or the relay.

The relay is the proxy that applies link faults. The parent is the zygote, which forks processes for
the supervisor and ends with it. An *order* tells the child what to run.

conclave's own nodes end when a pipe from the supervisor closes. An etcd watches no such pipe, so
the kernel kills it when the zygote ends. This also works for a paused etcd. But a kill of the
zygote ends all etcds, while conclave's own nodes survive it.
"""

from __future__ import annotations

import os
import signal
import traceback
from contextlib import suppress
from typing import NoReturn, TypeAlias

import msgspec

from conclave import syscalls
from conclave.cluster.engine.binary import etcd_environment
from conclave.cluster.process.child_main import CRASHED, Descriptor, exit_code_after, leave_parents
from conclave.transport.tls import ClientFiles

QUARANTINED = 71
"""As for conclave's own nodes."""


class MemberOrder(msgspec.Struct, frozen=True, tag="member"):
    """Run an etcd."""

    name: str
    command: list[str]
    directory: str
    """Working directory, which has the peers' sockets."""
    log_path: str
    refusal: str = ""
    """Why the member is quarantined instead; "" = it is not."""


class RelayOrder(msgspec.Struct, frozen=True, tag="relay"):
    """Run the relay."""

    routes_path: str
    """Shared document with the routes (`relay.Route`)."""
    faults_path: str
    """Shared document with the faults (`node.faults.schema.FaultSet`)."""
    directory: str
    log_path: str
    tls: ClientFiles | None


Order: TypeAlias = MemberOrder | RelayOrder
decode_order = msgspec.msgpack.Decoder(Order).decode


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The child's main function, like `cluster.process.child_main.enter`. The payload is an
    `Order`."""
    try:
        order = decode_order(payload)
        match order:
            case MemberOrder():
                leave_parents(f"etcd-{order.name}", order.log_path, lifeline, report)
                if order.refusal:
                    os.write(2, f"quarantined: {order.refusal}\n".encode())
                    os._exit(QUARANTINED)
                _exec_etcd(order)
            case RelayOrder():
                from conclave.cluster.traffic.relay import run

                leave_parents("conclave-relay", order.log_path, lifeline, report)
                os.chdir(order.directory)
                run(
                    order.routes_path,
                    order.faults_path,
                    order.tls,
                    lifeline.fileno(),
                    report.fileno(),
                )
    except BaseException as error:
        with suppress(OSError):
            os.write(2, traceback.format_exc().encode(errors="replace"))
        os._exit(exit_code_after(error))
    os._exit(CRASHED)


def _exec_etcd(order: MemberOrder) -> NoReturn:
    """Replace this process by etcd. The pipes close by themselves, as multiprocess marks them."""
    parent = os.getppid()
    syscalls.die_with_parent()
    if os.getppid() != parent:
        os._exit(CRASHED)  # the zygote had already ended
    os.chdir(order.directory)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execve(order.command[0], order.command, etcd_environment())  # noqa: S606
