"""Ports for a test's own cluster, which it still finds free after it was down for a moment.

The usual ones (2379, 22379, …) go to whichever cluster of another test comes first meanwhile.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import cycle, islice

PORTS = range(10_000, 20_000, 16)
"""Away from those that are taken by default, and from those that the kernel hands out."""
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
OWN = PORTS[WORKER :: int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))]
"""The blocks of this pytest worker. No other worker takes one while its cluster is down."""
BLOCKS: Iterator[int] = islice(cycle(OWN), os.getpid() * 37 % len(OWN), None)
"""Each process begins elsewhere."""


def free_block(size: int) -> int:
    """The first port of a block that is free and was not returned before."""
    for base in BLOCKS:
        with ExitStack() as stack, suppress(OSError):
            for port in range(base, base + size):
                stack.enter_context(socket.socket()).bind(("127.0.0.1", port))
            break
    return base
