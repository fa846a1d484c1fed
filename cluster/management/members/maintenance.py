"""The commands `restart`, `defrag` and `transfer` for a connected cluster, an external etcd.

Others depend on that cluster, so these commands are stricter than for own nodes. They run one at a
time. They take one member at a time and the leader last, whatever order the user has named. They
check the quorum before each member, and never kill one.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.client.patience import IDLE_MS
from conclave.cluster.engine.external.engine import ConnectedEngine
from conclave.cluster.engine.external.evidence import PolledMember
from conclave.cluster.engine.external.route import POLL_S
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.own import Fork
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.management import params as api
from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.members.gain import Gain
from conclave.cluster.management.members.requests import Requests
from conclave.cluster.management.members.transfers import Transfers
from conclave.cluster.management.members.upgrade import check_member, check_release
from conclave.cluster.management.rolling import Rolling
from conclave.cluster.model.errors import BadRequest, ClusterError, Unsafe, WaitTimeout
from conclave.cluster.model.params import Params
from conclave.cluster.model.state import State
from conclave.cluster.operations.turns import Turns
from conclave.cluster.process.attendant import STILL_RUNS
from conclave.cluster.process.outside_child import OutsideChild
from conclave.cluster.supervisor.supervisor import OUTSIDE_START_MS
from conclave.cluster.supervisor.table import Node
from conclave.progress import report
from conclave.wording import command_for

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


class ConnectedMaintenance:
    """Registers these commands."""

    def __init__(
        self,
        commands: Commands,
        engine: ConnectedEngine,
        tracker: Tracker,
        requests: Requests,
        transfers: Transfers,
        fork: Fork,
        turns: Turns,
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._engine = engine
        self._tracker = tracker
        self._requests = requests
        self._fork = fork
        self._turns = turns
        self._transfers = transfers
        commands.register(
            restart=partial(self._in_turn, "restart", self._restart),
            defrag=partial(self._in_turn, "defrag", self._defrag),
            transfer=partial(self._in_turn, "transfer", self._transfer),
        )

    async def _in_turn(
        self, name: str, handle: Callable[[Any], Awaitable[Result]], params: Params
    ) -> Result:
        async def work() -> Result:
            self._supervisor.check_stores_free()
            await self._tracker.refresh()
            return await handle(params)

        return await self._turns.run(name, work)

    def _check_responding(self, names: Iterable[str]) -> None:
        for name in names:
            if not (member := self._engine.view.member(name)).responds:
                raise Unsafe(
                    f"maintenance requires a response from {name} ({member.error})",
                    hint="conclave health",
                )

    def _rolling(self, params: api.RestartNodes | api.Defrag, done: str) -> Rolling:
        """What peers report is too late for a check of the quorum, and does not show the lag."""
        self._check_responding(node.name for node in self._supervisor.nodes.serving)
        return Rolling(self._commands, params, done)

    async def _transfer(self, params: api.Transfer) -> Result:
        """A transfer blocks writes until the new leader has caught up, or it times out."""
        supervisor = self._supervisor
        leader, health = supervisor.readiness.leadership.leader, supervisor.health.look()
        if leader is None or health["state"] == "unavailable":
            text = supervisor.with_obstacles("transfer requires a quorum")
            raise Unsafe(text, hint="conclave health")
        self._check_responding([leader])
        healthy = [
            each["name"]
            for each in health["members"]
            if each["state"] == "healthy" and each["voter"]
        ]
        chosen = [node.name for node in self._commands.select_nodes([params.to or "followers"])]
        if not (able := [name for name in chosen if name in healthy]):
            text = supervisor.with_obstacles("only a healthy voter can become the leader")
            raise Unsafe(text, hint="conclave health")
        to = ",".join(chosen) if params.to else able[0]
        return await self._transfers.transfer(msgspec.structs.replace(params, to=to))

    async def _defrag(self, params: api.Defrag) -> Result:
        rolling = self._rolling(params, "defragmented")
        end_s = None if params.timeout_ms is None else time.monotonic() + params.timeout_ms / 1e3
        gain = Gain(self._supervisor, self._requests, params.if_free)

        def left_s() -> float:
            return IDLE_MS["defrag"] / 1e3 if end_s is None else end_s - time.monotonic()

        async def defragment(node: Node) -> bool:
            if gain.skips_learner(node):
                return False
            self._check_responding([node.name])
            if await gain.is_too_small(node, Deadline(left_s() * 1e3, fixed=True)):
                return False
            await rolling.check(node)
            if await self._transfers.hand_over(node):
                await rolling.check(node)
            report(f"defragmenting {node.name}", 0)
            request = (await self._requests.client()).defragment
            await asyncio.to_thread(request, node.endpoint, left_s(), member_id=node.member_id)
            await gain.note_defragmented(node)
            await self._await_return(rolling, node)
            return True

        return await gain.reported(rolling.run(defragment))

    async def _restart(self, params: api.RestartNodes) -> Result:
        self._check_restart(params)
        rolling = self._rolling(params, "restarted")
        for subject in rolling.subjects:
            self._engine.process_of(subject.name)
        for subject in rolling.subjects:
            await check_member(self._requests, self._engine, subject.name)

        async def restart(node: Node) -> bool:
            nodes, was_down = self._supervisor.nodes, node.state is State.EXITED
            if not was_down:
                await self._engine.view.certificates.check_return(node.name)
                self._check_responding([node.name])
                await rolling.check(node)
                await rolling.hand_over(node, self._transfer)
            report(f"restarting {node.name}", 0)
            releases = self._engine.releases()
            await self._stop_and_start(node, was_down=was_down)
            if not was_down or nodes.voters_up + 1 >= nodes.quorum_needed:
                await self._await_return(rolling, node)
                await self._check_new_release(node.name, releases)
            return True

        return await rolling.run(restart)

    async def _check_new_release(self, name: str, before: list[str]) -> None:
        """Without a `version` command, only the restarted member shows its release. The others
        then stay as they are."""
        try:
            await check_release(
                self._requests, before, "it", self._engine.view.member(name).version
            )
        except ClusterError as error:
            error.message = error.message.replace("would run", "now runs", 1)
            error.hint = f"give {name} another release, and restart it; {error.hint}"
            raise

    def _check_restart(self, params: api.RestartNodes) -> None:
        if not params.rolling:
            raise BadRequest(
                "the members of an external etcd are restarted only one at a time",
                hint="run the command again with --rolling",
            )
        voters = self._supervisor.nodes.voters
        if voters <= 2 and not params.force:
            raise Unsafe(
                "a cluster of one or two voters loses quorum with any restart",
                hint="--force accepts the outage",
            )
        if voters > 2 and params.force:
            raise BadRequest(
                "--force is not allowed on an external etcd that can keep its quorum",
                hint="remove --force",
            )

    async def _stop_and_start(self, node: Node, *, was_down: bool) -> None:
        """If a command has stopped other members, start them again and fail."""
        view, serving = self._engine.view, self._supervisor.nodes.serving
        others = Bystanders([view.member(each.name) for each in serving if each is not node])
        failure = None
        try:
            async with self._attendant(node.name, is_down=was_down) as attendant:
                if not was_down:
                    attendant.begin()
                    await attendant.obeyed()
                    await self._stop(node, attendant, others)
                self._supervisor.events.append("node.starting", node.name)
                attendant.begin()
                await attendant.obeyed()
        except ClusterError as error:
            repair = f"{command_for(self._supervisor.config.name, 'repair')}; or " * was_down
            failure, error.hint = error, repair + WRONG_MEMBER
            await self._tracker.refresh()
        if hit := others.down(or_silent=failure is not None):
            failure = failure or ClusterError("it was restarted", hint=WRONG_MEMBER)
            results = await asyncio.gather(*map(self._start_again, hit))
            failure.message += f", but {', '.join(each.name for each in hit)} went down; "
            failure.message += "; ".join(results)
        if failure is not None:
            raise failure

    @asynccontextmanager
    async def _attendant(self, name: str, *, is_down: bool) -> AsyncIterator[OutsideChild]:
        """An attendant runs the commands, so the member starts again if the supervisor dies."""
        order = self._engine.order_for(name, self._engine.process_of(name))
        make_folder(Path(order.log_path).parent)
        payload = msgspec.msgpack.encode(msgspec.structs.replace(order, is_down=is_down))
        attendant = OutsideChild(await self._fork(name, payload), lambda: None)
        try:
            yield attendant
        finally:
            await attendant.leave()

    async def _stop(self, node: Node, attendant: OutsideChild, others: Bystanders) -> None:
        supervisor, member = self._supervisor, self._engine.view.member(node.name)
        began_s, restarts = time.monotonic(), member.restarts
        supervisor.events.append("node.stopping", node.name)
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
                raise ClusterError("it still responds after its 'stop' command")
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
                    except ClusterError as error:
                        if not error.message.endswith(STILL_RUNS) or time.monotonic() > end_s:
                            raise
                        await asyncio.sleep(POLL_S)
                    else:
                        self._supervisor.events.append("node.starting", name)
                        return f"{name} was started again"
        except ClusterError as error:
            return f"cannot start {name} again: {error.message}"
        return f"{name} responds again"

    async def _await_return(self, rolling: Rolling, node: Node) -> None:
        """Wait until a member has served a read again. The next command needs that too, so an
        interruption does not end the wait."""
        member, since_s = self._engine.view.member(node.name), time.monotonic()

        def serves() -> bool:
            return member.responds and bool(member.reads) and member.reads[-1].sent_s > since_s

        with suppress(WaitTimeout):
            await self._supervisor.until(lambda: serves() or node.removed, OUTSIDE_START_MS, "read")
        if not serves():
            text = f"it does not serve again after {OUTSIDE_START_MS / 1e3:g} s"
            raise WaitTimeout(self._supervisor.with_obstacles(text), hint="conclave health")
        await rolling.caught_up(node)
