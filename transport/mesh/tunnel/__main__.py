"""The child process of the tunnel. Its standard input is the control socket of `process`.

The main thread accepts and dials connections, and performs their handshakes one step at a time.
The `Pump` thread carries the established ones. OpenSSL releases the interpreter lock while it
computes, so a handshake does not hold up their data.

Source: etcd server/embed/config_logging.go (the line about a rejected connection).
"""

from __future__ import annotations

import asyncio
import os
import socket
import sys
import time
import traceback
from collections.abc import Callable, Coroutine
from contextlib import ExitStack, suppress
from functools import partial
from threading import Thread
from typing import Any, Final

import msgspec

from conclave import syscalls
from conclave.transport.guest_network import is_own_address
from conclave.transport.mesh.route import socket_target, split_tls
from conclave.transport.mesh.tunnel.handshake import Certificates, Handshake, Rejected
from conclave.transport.mesh.tunnel.hidden_socket import path_of
from conclave.transport.mesh.tunnel.process import MESSAGE_BYTES_MAX, STARTED, Dial, Line, Serve
from conclave.transport.mesh.tunnel.pump import Pump
from conclave.transport.tls.peer_files import PeerFiles

HANDSHAKE_SECONDS: Final = 10.0
"""Time limit of a handshake, as in etcd."""
HANDSHAKES_MAX: Final = 128
"""Unfinished handshakes per listener. The oldest one makes room for a new one, so that silent
connections cannot lock out a peer."""
ACCEPT_SECONDS: Final = 0.002
"""Pause after each accepted connection. It limits the CPU time that strangers can use."""
LINKS_MAX: Final = 1_024
"""With so many established connections, no further one is accepted."""
RETRY_SECONDS: Final = 0.002
RETRY_SECONDS_MAX: Final = 0.2
"""The pause after a failed dial doubles up to this limit, like that of ZeroMQ."""
REJECTED_SECONDS: Final = 0.5
"""The pause after a dial whose handshake has failed."""
LOG_SECONDS: Final = 5.0
LOG_LINES_MAX: Final = 10
"""Warnings per `LOG_SECONDS`. Each has another error."""
ERROR_LENGTH_MAX: Final = 1_000

Task = asyncio.Task[None]


class MemberLog:
    """Sends lines to the member, and drops them while it does not read."""

    def __init__(self, control: socket.socket, clock: Callable[[], float] = time.monotonic) -> None:
        self._control = control
        self._clock = clock
        self._until = 0.0
        self._logged: set[tuple[str, str]] = set()
        self._suppressed = 0

    def write(self, level: str, message: str, facts: dict[str, object]) -> None:
        with suppress(OSError):
            self._control.send(msgspec.json.encode(Line(level, message, facts)))

    def warn(self, message: str, facts: dict[str, object], error: str) -> None:
        """Write a warning at a bounded rate. The next one counts those that were left out."""
        if (now := self._clock()) >= self._until:
            self._until = now + LOG_SECONDS
            self._logged.clear()
        if (message, error) in self._logged or len(self._logged) >= LOG_LINES_MAX:
            self._suppressed += 1
            return
        self._logged.add((message, error))
        counted = {"suppressed": self._suppressed} if self._suppressed else {}
        self._suppressed = 0
        self.write("warn", message, {**facts, "error": error[:ERROR_LENGTH_MAX], **counted})


class Connector:
    """Establishes connections, and hands them to the pump."""

    def __init__(self, control: socket.socket, files: PeerFiles, pump: Pump) -> None:
        self._control = control
        self._log = MemberLog(control)
        self._certificates = Certificates(files, self._log.warn)
        self._pump = pump
        self._events = asyncio.new_event_loop()
        self._tasks: set[Task] = set()
        self._destinations: dict[str, Task] = {}
        self._retry_seconds: dict[str, float] = {}

    def run(self) -> None:
        """Follow the member's orders until it ends."""
        self._events.add_reader(self._control, self._take_order)
        self._log.write("debug", STARTED, {"pid": os.getpid()})
        self._events.run_forever()

    def _take_order(self) -> None:
        try:
            message, descriptors, _, _ = socket.recv_fds(self._control, MESSAGE_BYTES_MAX, 2)
        except ConnectionError:
            message = b""
        if not message:
            os._exit(0)
        order: Serve | Dial = msgspec.json.decode(message, type=Serve | Dial)
        if isinstance(order, Serve):
            admit = partial(self._admit, path_of(descriptors[1]), order.only_this_host)
            self._spawn(self._accept_forever(descriptors[0], admit))
        elif descriptors:
            dial = partial(self._dial, order.address)
            accepting = self._accept_forever(descriptors[0], dial)
            self._destinations[order.address] = self._spawn(accepting)
        elif order.address in self._destinations:
            self._destinations.pop(order.address).cancel()
            self._retry_seconds.pop(order.address, None)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> Task:
        task = self._events.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _accept_forever(
        self, descriptor: int, establish: Callable[[socket.socket], Coroutine[Any, Any, None]]
    ) -> None:
        unfinished: list[Task] = []
        with socket.socket(fileno=descriptor) as listener:
            listener.setblocking(False)
            while True:
                try:
                    accepted, _ = await self._events.sock_accept(listener)
                except OSError:  # no descriptor is free, or the client has gone
                    await asyncio.sleep(RETRY_SECONDS_MAX)
                    continue
                unfinished = [task for task in unfinished if not task.done()]
                if len(unfinished) >= HANDSHAKES_MAX:
                    unfinished.pop(0).cancel()
                unfinished.append(self._spawn(establish(accepted)))
                await asyncio.sleep(ACCEPT_SECONDS)

    async def _admit(self, inner_path: str, only_this_host: bool, outer: socket.socket) -> None:
        """Connect a peer to the member, if its certificate is accepted."""
        handshake = Handshake(outer, self._certificates)
        with ExitStack() as undo, suppress(OSError):
            undo.enter_context(outer)
            host, port = outer.getpeername()[:2] if outer.family != socket.AF_UNIX else ("", 0)
            host = host.removeprefix("::ffff:")
            try:
                if host and only_this_host and not is_own_address(host):
                    raise Rejected("all members must run on one machine")
                if self._pump.links >= LINKS_MAX:
                    raise Rejected("too many connections")
                async with asyncio.timeout(HANDSHAKE_SECONDS):
                    await handshake.accept(host)
                    inner = undo.enter_context(socket.socket(socket.AF_UNIX))
                    inner.setblocking(False)
                    inner.connect(inner_path)
                    await handshake.admit()
            except (Rejected, TimeoutError) as error:
                remote = f"[{host}]:{port}" if ":" in host else f"{host}:{port}" if host else "@"
                facts = {"remote-addr": remote, **handshake.names()}
                reason = str(error) or "tls: handshake timed out"
                self._log.warn("rejected connection on peer endpoint", facts, reason)
                await handshake.linger()
                return
            self._pump.add(inner, handshake.session)
            undo.pop_all()

    async def _dial(self, address: str, inner: socket.socket) -> None:
        """Connect the member to a peer. After a failure, `inner` stays open for a while, because
        ZeroMQ reconnects as soon as it closes."""
        name, beneath = split_tls(address)
        family, target = socket_target(beneath)
        with ExitStack() as undo:
            undo.enter_context(inner)
            try:
                outer = undo.enter_context(socket.socket(family))
                outer.setblocking(False)
                handshake = Handshake(outer, self._certificates)
                async with asyncio.timeout(HANDSHAKE_SECONDS):
                    await self._events.sock_connect(outer, target)
                    await handshake.connect(name)
            except Rejected as error:
                facts: dict[str, object] = {"address": beneath, "server-name": name}
                self._log.warn("failed to connect to peer", facts, str(error))
                await asyncio.sleep(REJECTED_SECONDS)
            except OSError:  # the peer is down
                pause = self._retry_seconds.get(address, RETRY_SECONDS)
                self._retry_seconds[address] = min(2 * pause, RETRY_SECONDS_MAX)
                await asyncio.sleep(pause)
            else:
                self._retry_seconds.pop(address, None)
                self._pump.add(inner, handshake.session)
                undo.pop_all()


def run_or_exit(work: Callable[[], None]) -> None:
    """Run the work of a thread. If it fails, the process exits, and so does the member."""
    try:
        work()
    except BaseException:
        traceback.print_exc()
    os._exit(1)


def main() -> None:
    syscalls.die_with_parent()  # also while this process is paused
    sys.setswitchinterval(0.0005)
    control = socket.socket(fileno=0)
    control.setblocking(False)
    pump = Pump()
    Thread(target=run_or_exit, args=(pump.run,), daemon=True).start()
    run_or_exit(Connector(control, msgspec.json.decode(sys.argv[1], type=PeerFiles), pump).run)


if __name__ == "__main__":
    main()
