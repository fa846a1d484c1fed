"""The first code of the proxy's process, which the zygote forks."""

from __future__ import annotations

import os
import traceback
from typing import NoReturn

import msgspec

from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.traffic.plan import Order


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The proxy's main function, like `cluster.process.child_main.enter`, for an `Order`."""
    try:
        order = msgspec.msgpack.decode(payload, type=Order)
        leave_parents("conclave-proxy", order.log_path, lifeline, report)
        # Imported here: the supervisor needs only the name of this function.
        from conclave.cluster.traffic.proxy import run

        run(order, lifeline.fileno(), report.fileno())
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)
