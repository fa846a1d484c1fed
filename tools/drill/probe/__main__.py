"""The probe: the process whose clients put load on the cluster during a drill, and record it.

It reads the requests of the drill's process from its input and answers on its output (`message`).
When its input closes, it stops the load, deletes its keys and ends.
"""

from __future__ import annotations

import asyncio
import gc
import os
import sys
from contextlib import suppress
from time import monotonic_ns, time_ns
from typing import IO, Final

import uvloop

from conclave.node.client.async_connection import parse_endpoints
from conclave.node.client.connection import ClientError
from conclave.tools.drill.errors import NoLoad
from conclave.tools.drill.probe.clients import Clients
from conclave.tools.drill.probe.machine import MachineLoad
from conclave.tools.drill.probe.message import (
    AskLive,
    Recording,
    Reply,
    Started,
    StartLoad,
    Trouble,
    decode_order,
    decode_question,
    encode,
)
from conclave.tools.drill.probe.recorder import Recorder

FLUSH_S: Final = 0.5
"""A killed probe loses this much of the history."""
GENERATION: Final = 50_000
"""Objects between two garbage collections. The probe creates few reference cycles."""


async def serve(order: StartLoad, file: IO[bytes]) -> None:
    """Run the load, and answer requests until it is stopped.

    Raises:
        NoLoad: no endpoint answers.
        CancelledError: the drill's process has ended.
    """
    recorder = Recorder(file)
    endpoints = parse_endpoints(order.endpoints, order.tls, order.token)
    clients = Clients(order.workload, endpoints, recorder, order.seed, order.login)
    questions = await _open_requests()
    try:
        await _serve(order, clients, recorder, questions, file)
    except asyncio.CancelledError:
        await clients.abandon()
        raise


async def _serve(
    order: StartLoad,
    clients: Clients,
    recorder: Recorder,
    questions: asyncio.StreamReader,
    file: IO[bytes],
) -> None:
    began_ns = await clients.start()
    began_at_ms = (time_ns() - (monotonic_ns() - began_ns)) / 1e6
    gc.collect()
    gc.freeze()
    gc.set_threshold(GENERATION)
    _reply(Started(began_ns=began_ns, began_at_ms=began_at_ms))
    machine = MachineLoad()
    flushing = asyncio.create_task(_flush(file, machine))
    while isinstance(question := decode_question.decode(await questions.readline()), AskLive):
        if question.halt:
            clients.stop_load()
        _reply(recorder.live())
    ended_ns = monotonic_ns()
    known, missing = await clients.finish(question.patience_s)
    flushing.cancel()
    file.flush()
    recording = Recording(
        history=order.history,
        began_ns=began_ns,
        ended_ns=ended_ns,
        began_at_ms=began_at_ms,
        interval_ms=1e3 * (order.workload.writers + 1) / (order.workload.rate or 1.0),
        settled=known,
        note="; ".join(missing),
        busiest=machine.busiest,
        endpoints=len(order.endpoints),
    )
    _reply(recording)


class Owner(asyncio.StreamReaderProtocol):
    """Cancels the work when the input closes."""

    def __init__(self, reader: asyncio.StreamReader, work: asyncio.Task[object] | None) -> None:
        super().__init__(reader)
        self._work = work

    def eof_received(self) -> bool:
        """The drill's process closed the input, or has died."""
        if self._work is not None:
            self._work.cancel()
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        """Treat a reset like the end of the input: a process that dies with an unread answer
        resets the connection."""
        if exc is not None:
            self.eof_received()


async def _open_requests() -> asyncio.StreamReader:
    reader = asyncio.StreamReader()
    owner = Owner(reader, asyncio.current_task())
    await asyncio.get_running_loop().connect_read_pipe(lambda: owner, sys.stdin)
    return reader


async def _flush(file: IO[bytes], machine: MachineLoad) -> None:
    while True:
        await asyncio.sleep(FLUSH_S)
        file.flush()
        machine.look()


def _reply(reply: Reply) -> None:
    with suppress(ConnectionError):  # `Owner` notices it too
        os.write(sys.stdout.fileno(), encode(reply) + b"\n")


def main() -> None:
    """Read the first message, and run the load."""
    order = decode_order(sys.stdin.buffer.readline())
    try:
        with (
            open(order.history, "wb") as file,
            asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
        ):
            runner.run(serve(order, file))
    except asyncio.CancelledError:
        return
    except (NoLoad, ClientError, OSError) as error:
        _reply(Trouble(str(error)))


if __name__ == "__main__":
    main()
