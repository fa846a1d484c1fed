"""Restarts one member of a connected cluster. It is never killed.

An attendant runs the commands, so the member starts again even if the supervisor dies. A mistake in
the target file may stop another member instead, which is then started again too.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.evidence import PolledMember
from conclave.cluster.engine.external.route import POLL_S
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.own import Fork
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.hints import Hint
from conclave.cluster.process.outside_child import OutsideChild
from conclave.cluster.supervisor.supervisor import Supervisor

EXIT_MS: Final = 30_000
"""Time for a member to exit after its `stop` command has returned."""
NOTICE_MS: Final = 5_000
"""Time for the polls to notice that exit."""
POLLS_MS: Final = 2_500
"""The same, while another member is down and waits for its start."""
EXIT: Final = "waiting for its exit after the 'stop' command"
WRONG_MEMBER: Final = "check that its commands in the target file act on the member at its endpoint"


class Bystanders:
    """The members that were running when the restart of another one began."""

    def __init__(self, members: Iterable[PolledMember]) -> None:
        self._members = [each for each in members if each.responds]
        self._down: set[int] = set()

    def down(self, *, or_silent: bool = False) -> list[PolledMember]:
        """Those whose port was closed at any call. Behind a tunnel, a member is only silent."""
        silent = (each for each in self._members if not each.responds)
        self._down |= {each.id for each in silent if each.is_port_closed or or_silent}
        return [each for each in self._members if each.id in self._down]


class Restarts:
    """The restarts of one cluster."""

    def __init__(
        self, supervisor: Supervisor, engine: ConnectedEngine, tracker: Tracker, fork: Fork
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._tracker = tracker
        self._fork = fork

    async def restart(self, name: str, check_process: Callable[[], Awaitable[None]]) -> None:
        """Return when a member that responds has a new process, which has passed a check.

        Raises:
            ClusterError: a command has failed, or has stopped other members.
        """
        view, serving = self._engine.view, self._supervisor.nodes.serving
        others = Bystanders([view.member(each.name) for each in serving if each.name != name])
        failure = None
        try:
            async with self._attendant(name, is_down=False) as attendant:
                attendant.begin()
                await attendant.obeyed()
                await self._stop(name, attendant, others)
                self._supervisor.note_external_start(name)
                attendant.begin()
                await attendant.obeyed()
            await check_process()
        except ClusterError as error:
            failure = error
            await self._tracker.refresh()
        if hit := others.down(or_silent=failure is not None):
            failure = failure or ClusterError("it was restarted")
            failure.advice = failure.advice or Hint(WRONG_MEMBER)
            results = await asyncio.gather(*map(self._start_again, hit))
            failure.message += f", but {', '.join(each.name for each in hit)} went down; "
            failure.message += "; ".join(results)
        if failure is not None:
            raise failure

    @asynccontextmanager
    async def _attendant(self, name: str, *, is_down: bool) -> AsyncIterator[OutsideChild]:
        order = self._engine.order_for(name, self._engine.process_of(name))
        make_folder(Path(order.log_path).parent)
        payload = msgspec.msgpack.encode(msgspec.structs.replace(order, is_down=is_down))
        attendant = OutsideChild(await self._fork(name, payload), lambda: None)
        try:
            yield attendant
        finally:
            await attendant.leave()

    async def _stop(self, name: str, attendant: OutsideChild, others: Bystanders) -> None:
        supervisor, member = self._supervisor, self._engine.view.member(name)
        began_s, restarts = time.monotonic(), member.restarts
        supervisor.events.append("node.stopping", name)
        attendant.signal(signal.SIGTERM)
        await attendant.obeyed()
        ended = asyncio.create_task(attendant.ended())

        def has_left() -> bool:
            return member.changed_s > began_s or member.restarts > restarts

        def has_exited() -> bool:
            # Its owner may start a new process before any `check` has seen the exit.
            return ended.done() or (member.responds and has_left())

        try:
            await supervisor.until(lambda: bool(others.down()) or has_exited(), EXIT_MS, EXIT)
            with suppress(WaitTimeout):
                await supervisor.until(has_left, POLLS_MS if others.down() else NOTICE_MS, "exit")
            if not has_left():
                raise ClusterError("it still responds after its 'stop' command", hint=WRONG_MEMBER)
            await supervisor.until(has_exited, EXIT_MS, EXIT)
        finally:
            ended.cancel()

    async def _start_again(self, member: PolledMember) -> str:
        """Start a member with its own command, once its `check` finds no process. It may still be
        shutting down. Returns the result as a sentence."""
        name, end_s = member.name, time.monotonic() + EXIT_MS / 1e3
        try:
            async with self._attendant(name, is_down=True) as attendant:
                while not member.responds:
                    attendant.begin()
                    try:
                        await attendant.obeyed()
                    except ClusterError:
                        if not attendant.still_runs or time.monotonic() > end_s:
                            raise
                        await asyncio.sleep(POLL_S)
                    else:
                        self._supervisor.events.append("node.starting", name)
                        return f"{name} was started again"
        except ClusterError as error:
            return f"cannot start {name} again: {error.message}"
        return f"{name} responds again"
