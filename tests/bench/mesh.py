"""Measures a message between two members, through ZeroMQ and through a ring.

    python -m tests.bench.mesh [--rounds 3] [--json]

Two processes send a payload back and forth, so each result covers both directions. The two
transports are measured alternately, and the output shows the medians.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from statistics import median
from typing import Final, NamedTuple

from conclave.tools.bench.errors import BenchFailed
from conclave.transport.mesh.mesh import Channel, Mesh, MeshConfig
from conclave.transport.readable import readable

SCHEMA: Final = "conclave/mesh.v1"
_KIB: Final = 1 << 10
SIZES: Final = tuple(kib * _KIB for kib in (1, 4, 16, 32, 64, 256, 1024, 2048, 4096, 8192))
_FRAME_BYTES_MAX: Final = 16 << 20
"""Larger than in the product, for the largest payload."""
_BYTES: Final = 64 << 20
"""Bytes sent in each round of a size, but at most `_TRIPS_MAX` payloads."""
_TRIPS_MAX: Final = 300
_PATIENCE_S: Final = 10.0
_ASKING, _ECHOING = 1, 2


class Cost(NamedTuple):
    """One payload and its echo, in microseconds."""

    wall: float
    """The median of a round."""
    processor: float
    """Average processor time of the sending process, including its I/O thread."""


def measure_mesh(sizes: Sequence[int], *, shared_memory: bool) -> list[Cost]:
    """Measure payloads of each size on one of the two ways.

    Raises:
        BenchFailed: an echo did not arrive.
    """
    with tempfile.TemporaryDirectory(prefix="bench-mesh-") as directory:

        def mesh(member: int, peer: int) -> Mesh:
            made = Mesh(
                MeshConfig(
                    cluster_id=1,
                    member_id=member,
                    incarnation=member,
                    directory=directory,
                    shared_memory=shared_memory,
                    frame_bytes_max=_FRAME_BYTES_MAX,
                )
            )
            made.add_peer(peer)
            return made

        child = os.fork()
        if not child:
            try:
                _echo(mesh(_ECHOING, _ASKING))
            finally:
                os._exit(1)
        with _ended(child), closing(mesh(_ASKING, _ECHOING)) as asking:
            return [_measure(asking, size) for size in sizes]


@contextmanager
def _ended(child: int) -> Iterator[None]:
    try:
        yield
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def _echo(mesh: Mesh) -> None:
    while True:
        payload = _next(mesh)
        while not mesh.send(_ASKING, Channel.APPEND, payload):
            time.sleep(0.001)


def _measure(mesh: Mesh, size: int) -> Cost:
    payload = os.urandom(size)
    while not mesh.send(_ECHOING, Channel.APPEND, payload):  # until the processes are connected
        mesh.receive(1)
        time.sleep(0.001)
    _next(mesh)
    trips = min(_TRIPS_MAX, _BYTES // size)
    walls = []
    processor = time.process_time()
    for _ in range(trips):
        began = time.perf_counter()
        mesh.send(_ECHOING, Channel.APPEND, payload)
        _next(mesh)
        walls.append(time.perf_counter() - began)
    return Cost(median(walls) * 1e6, (time.process_time() - processor) / trips * 1e6)


def _next(mesh: Mesh) -> bytes:
    while not (received := mesh.receive(1)):
        if not readable(*mesh.filenos(), timeout_s=_PATIENCE_S):
            raise BenchFailed("a payload was lost on the way")
    return received[0].payload


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the measurement from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.mesh",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    ways = {"socket": False, "memory": True}
    rounds: dict[str, list[list[Cost]]] = {way: [] for way in ways}
    for _ in range(options.rounds):
        for way, shared_memory in ways.items():
            rounds[way].append(measure_mesh(SIZES, shared_memory=shared_memory))
    rows = [
        {
            "kib": size // _KIB,
            **{
                f"{way}_{what}_us": round(median(costs[at][number] for costs in rounds[way]), 1)
                for number, what in enumerate(Cost._fields)
                for way in ways
            },
        }
        for at, size in enumerate(SIZES)
    ]
    if options.json:
        print(json.dumps({"schema": SCHEMA, "rounds": options.rounds, "rows": rows}))
        return 0
    print(f"{'KiB':>6}" + "".join(f"{name[:-3]:>18}" for name in list(rows[0])[1:]) + "  µs")
    for row in rows:
        print(f"{row['kib']:>6}" + "".join(f"{value:>18,}" for value in list(row.values())[1:]))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
