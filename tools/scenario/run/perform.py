"""Executes steps on a cluster, and returns them with every random choice written out.

    repeat: 2, steps: [{kill: any}, {sleep: 1s}]   ──►   kill n3, sleep 1s, kill n1, sleep 1s

A replay executes the returned steps. `stop` may be called from any thread: it wakes sleeping steps,
and no new step begins.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from functools import partial
from random import Random
from threading import Event, Thread
from typing import Any, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.contents import COUNT_NOTHING
from conclave.cluster.client.etcd_access import open_client
from conclave.cluster.client.interruption import Interrupter
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, WaitTimeout
from conclave.cluster.model.hints import command
from conclave.cluster.model.node_choice import endpoints_of
from conclave.cluster.model.request_id import new_request_id
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.check import Operation
from conclave.tools.check.history import COMPACTED as COMPACTED_ERROR
from conclave.tools.check.history import Compact as Compaction
from conclave.tools.check.history import CompactResponse, Outcome
from conclave.tools.scenario.errors import ExecFailed, ExecKilled, ExecNotRun, StepFailed
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.step import (
    COMMAND_MS,
    COMPACTED,
    NEW_LEADER,
    At,
    Command,
    Compact,
    DataStep,
    Every,
    Exec,
    Expect,
    Kill,
    Parallel,
    Pause,
    Repeat,
    Shell,
    Sleep,
    Step,
    Stop,
    Wait,
    step_name,
)
from conclave.tools.scenario.run.data_steps import DataSteps
from conclave.tools.scenario.run.done_step import DoneStep, done_step, states_in, text_of
from conclave.tools.scenario.run.environment import exec_variables
from conclave.tools.scenario.run.execute import execute_step, last_line, repeat_pauses
from conclave.tools.scenario.run.selectors import candidates, has_choices, resolve_choices
from conclave.wording import format_duration

LEAVE_S = 10.0
"""After an interrupt, faults and parallel branches may finish their current call for this long."""
COMPACTION_IDS = 1 << 40
"""IDs of compactions in the history. The IDs of the load are lower."""
LIFETIME_MIN_MS = 1_000.0
SEEDS = 1 << 62
T = TypeVar("T")


SERVED_S = 60.0
"""A step waits this long for clients to be served after the previous fault."""
POLL_MS = 20.0
PING_S = 2.0
"""A sleeping step notices after this time that the cluster has ended."""
STOPPED = "the drill was stopped by an interrupt, an abort condition or a failed parallel step"


def all_running(status: StatusDocument) -> bool:
    """Return whether all nodes run without a fault."""
    return all(node["state"] == "running" and not node["faults"] for node in status["nodes"])


def _is_compacted(client: EtcdClient, revision: int) -> bool:
    request = rpc.RangeRequest(key=b"\0", revision=revision, count_only=True, serializable=True)
    try:
        client.range(request)
    except ClientError as error:
        return COMPACTED_ERROR in str(error)
    return revision < 1  # a new store has no history


class Stopped(ClusterError):
    """The drill was interrupted."""


class Performer:
    """Executes steps one after the other.

    Args:
        now_ms: the clock of the report.
        on_progress: receives a line of text for each executed step.
        lifetime_ms: the longest duration of the drill. Then, the supervisor ends its faults.
        clients_served: returns whether clients are served as before the first fault. Its argument
            is how many seconds the next fault has waited. This keeps the costs of two faults apart.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        now_ms: Callable[[], float],
        on_progress: Callable[[str], None],
        lifetime_ms: float,
        clients_served: Callable[[float], bool] = lambda _: True,
    ) -> None:
        self._cluster = cluster
        self.now_ms = now_ms
        self._on_progress = on_progress
        self._began_s = time.monotonic()
        self._deadline_s = self._began_s + lifetime_ms / 1e3
        self._clients_served = clients_served
        self._terms = [0]
        """The term before each fault."""
        self._stopped = Event()
        self._interrupter = Interrupter()
        self.done_steps: list[DoneStep] = []
        self.compactions: list[Operation] = []
        """Compactions, which the checks have to know."""
        self.data = DataSteps(cluster)
        self.failed_step: At | None = None
        """The step that failed first, at its time in the report."""

    @property
    def lifetime_ms(self) -> float:
        """The duration of a fault that begins now and has none of its own."""
        return max(LIFETIME_MIN_MS, (self._deadline_s - time.monotonic()) * 1e3)

    def stop(self) -> None:
        """Interrupt all steps. A rolling command stops after its current node."""
        self._stopped.set()
        self._interrupter.interrupt()

    def proceed(self) -> None:
        """Check that no interruption was asked for.

        Raises:
            Stopped: `stop` was called.
        """
        if self._stopped.is_set():
            raise Stopped(STOPPED)

    def perform(self, steps: Iterable[Step], random: Random) -> list[Step]:
        """Execute steps in order, and return them as they were executed.

        A step that fails is kept in `failed_step`.

        Raises:
            StepFailed: a step failed.
            ExecFailed: a command failed.
            Stopped: `stop` was called.
        """
        return [done for step in steps for done in self._step(step, random)]

    def _step(self, step: Step, random: Random) -> list[Step]:
        self.proceed()
        match step:
            case Sleep():
                self.sleep(step.for_ms)
            case Wait():
                with self._name_step(step):
                    self._wait(step)
            case Compact():
                with self._name_step(step):
                    self.compact()
            case Shell():
                self._exec(step)
            case Repeat():
                return [
                    done for _ in range(step.times) for done in self.perform(step.steps, random)
                ]
            case At():
                passed_ms = (time.monotonic() - self._began_s) * 1e3
                self.sleep(step.at_ms - passed_ms)
                return [At(at_ms=step.at_ms, steps=tuple(self.perform(step.steps, random)))]
            case Every():
                return self._every(step, random)
            case Parallel():
                return [self._parallel(step, random)]
            case _:
                return [self._command(step, random)]
        return [step]

    @contextmanager
    def _name_step(self, step: Step) -> Iterator[None]:
        """Add the step to the message of an error, and keep it for a replay."""
        at_ms = self.now_ms()
        try:
            yield
        except Stopped:
            raise
        except ClusterError as error:
            self.failed_step = self.failed_step or At(at_ms=at_ms, steps=(step,))
            text = f"{describe_step(step)}: {error.message}"
            raise StepFailed(text, hint=error.advice, data=error.data) from error

    def _command(self, step: Step, random: Random) -> Step:
        """Execute one management command, with its random choices resolved."""
        with self._name_step(step):
            if isinstance(step, Command) and step.harmful:
                self._await_served()
            status = self._cluster.status()
            settled = (
                resolve_choices(step, candidates(status), random) if has_choices(step) else step
            )
            if isinstance(settled, Command):
                self.record(settled, partial(self._call_with_effect, settled, status), status)
            return settled

    def _await_served(self) -> None:
        """Wait until clients can write again after the previous fault.

        If nodes are down or a fault is active, the next fault is meant to overlap, and does not
        wait.

        Raises:
            StepFailed: clients cannot write, although the cluster has no fault.
        """
        began_s = time.monotonic()
        while not self._clients_served(waited_s := time.monotonic() - began_s):
            if not all_running(self._cluster.status()):
                return
            if waited_s > SERVED_S:
                raise StepFailed(
                    f"clients still cannot write {waited_s:.0f} s after the previous fault"
                )
            self.sleep(POLL_MS)

    def record(
        self, step: Command, call: Callable[[], dict[str, Any]], status: StatusDocument
    ) -> dict[str, Any]:
        """Make the call for a step, record the step, and return the answer.

        Args:
            status: the cluster just before the step.
        """
        states, term = states_in(status), status["term"]
        if step.harmful:  # now, because a parallel branch may wait for the new leader
            self._terms.append(term)

        def call_and_note() -> dict[str, Any]:
            at_ms = self.now_ms()
            try:
                with new_request_id() as request:
                    answer = self._interrupter.run(call)
            except ClusterError as error:
                if not self._stopped.is_set():
                    raise
                if error.data.get("done"):
                    self._note(done_step(step, error.data, at_ms, self.now_ms(), request, states))
                raise Stopped(STOPPED) from error
            done = done_step(step, answer, at_ms, self.now_ms(), request, states)
            if step.harmful and not done.is_fault:
                self._terms.remove(term)
            self._note(done)
            return answer

        must_end = step.harmful or isinstance(step, DataStep)
        return self._in_threads([call_and_note])[0] if must_end else call_and_note()

    def _call_with_effect(self, step: Command, status: StatusDocument) -> dict[str, Any]:
        answer = self._call(step)
        if isinstance(step, DataStep) and not answer.get("done"):
            raise BadRequest("the cluster has not lost its majority", hint="use 'replace' instead")
        if step.must_change and not (answer.get("done") or answer.get("skipped")):
            rows = states_in(status)
            states = ", ".join(
                f"{name} is {rows.get(name, 'unchanged')}" for name in answer["resolved"]
            )
            raise BadRequest(
                f"the step had no effect: {states or 'no node matches'}",
                hint="add a 'start' or 'wait' step before this step",
            )
        return answer

    def _call(self, step: Command) -> dict[str, Any]:
        if isinstance(step, DataStep):
            return self.data.execute(step)
        for _ in range(step.attempts - 1):
            with suppress(ClusterError):
                self._cluster.wait("leader", timeout_ms=round(COMMAND_MS))
                return self._cluster.call(step_name(step), **step.params(self.lifetime_ms))
        return self._cluster.call(step_name(step), **step.params(self.lifetime_ms))

    def _note(self, done: DoneStep) -> None:
        """Record an executed step. Without an effect, a repair is left out, and so is a step that
        would abort a replay."""
        needs_effect = isinstance(done.step, Kill | Stop | Pause) or (
            isinstance(done.step, Command) and not done.step.harmful
        )
        if done.nodes or done.faults or not needs_effect:
            self.done_steps.append(done)
            self._on_progress(text_of(done))

    def _wait(self, step: Wait) -> None:
        until, timeout_ms = step.until, round(step.timeout_ms)
        if until == COMPACTED:
            self._await_compacted(timeout_ms)
            return
        if until == NEW_LEADER:
            try:
                waited = self._cluster.wait(f"term>{self._terms[-1]}", timeout_ms=timeout_ms)
            except WaitTimeout as error:
                text = f"no new leader was elected within {format_duration(timeout_ms)}"
                raise WaitTimeout(text, hint=error.advice, data=error.data) from error
            until, timeout_ms = "ready", timeout_ms - round(waited["waited_ms"])
        self._cluster.wait(until, timeout_ms=max(1, timeout_ms), for_ms=round(step.for_ms))

    def compact(self) -> int:
        """Compact the store up to its newest revision, and return it. A leader that is killed
        meanwhile may leave the request unanswered."""
        at_ms, status = self.now_ms(), self._cluster.status()
        answer: CompactResponse | None = None
        try:
            with open_client(
                status, endpoints_of(status), token=self._cluster.token()["token"]
            ) as client:
                revision = client.range(COUNT_NOTHING).header.revision
                start_ns = time.monotonic_ns()
                with suppress(ClientError):
                    answer = CompactResponse(client.compact(revision).header.revision)
        except ClientError as error:
            raise StepFailed(str(error), hint=command("status")) from error
        end_ns = time.monotonic_ns() if answer is not None else None
        outcome: Outcome = "ok" if answer is not None else "unknown"
        asked = Compaction(revision)
        number = COMPACTION_IDS + len(self.compactions)
        self.compactions.append(
            Operation(number, "drill", "", start_ns, start_ns, end_ns, outcome, asked, answer)
        )
        self._note(done_step(Compact(), {"resolved": []}, at_ms, self.now_ms()))
        return int(revision)

    def _await_compacted(self, timeout_ms: float) -> None:
        """Wait until each member refuses to read the revision before the last compaction.

        Raises:
            StepFailed: a member has not compacted in time.
        """
        last = self.compactions[-1].request if self.compactions else None
        if not isinstance(last, Compaction):
            raise StepFailed(
                "no earlier step has run a compaction", hint="add a 'compact' step before this step"
            )
        status, deadline_s = self._cluster.status(), time.monotonic() + timeout_ms / 1e3
        for endpoint in endpoints_of(status):
            with open_client(status, [endpoint], token=self._cluster.token()["token"]) as client:
                while not _is_compacted(client, last.revision - 1):
                    if time.monotonic() > deadline_s:
                        text = f"the member at {endpoint} has not compacted its history"
                        raise StepFailed(text, hint=command("status"))
                    self.sleep(POLL_MS)

    def _exec(self, step: Shell) -> None:
        at_ms = self.now_ms()
        self._on_progress(describe_step(step))
        try:
            output, failed = self._output_of(step)
        except ExecFailed as error:
            if self._stopped.is_set():
                raise Stopped(STOPPED) from error
            self.failed_step = self.failed_step or At(at_ms=at_ms, steps=(step,))
            if isinstance(error, ExecNotRun):
                text = f"{step.command}: the command could not be run: {error.message}"
                raise StepFailed(text, hint="check its name, path and permissions") from error
            raise ExecFailed(f"{step.command}: {error.message}") from error
        if output:
            self._on_progress(output)
        answer = {"resolved": [], "output": output, "failed": failed}
        self.done_steps.append(done_step(step, answer, at_ms, self.now_ms()))

    def _output_of(self, step: Shell) -> tuple[str, bool]:
        """Run the command of `exec` or `test` once, and that of `expect` until it succeeds. Return
        its last line, and whether it has failed as it is allowed to."""
        end_s, pauses_s = time.monotonic() + step.timeout_ms / 1e3, repeat_pauses()
        left_s, environment = step.timeout_ms / 1e3, exec_variables(self._cluster.status())
        failure: ExecFailed | None = None
        while True:
            try:
                output = execute_step(step, environment, left_s, self._stopped.is_set)
                return last_line(output), False
            except ExecKilled as error:
                failure = failure or error  # an earlier attempt says more
            except ExecFailed as error:
                if isinstance(step, Exec) and step.allow_failure:
                    return f"{error.message.splitlines()[-1]} (allowed to fail)", True
                failure = error
            if not isinstance(step, Expect):
                raise failure
            self.sleep(1e3 * min(next(pauses_s), end_s - time.monotonic()))
            if (left_s := round(end_s - time.monotonic(), 1)) <= 0:
                raise type(failure)(
                    f"did not succeed within {step.timeout_ms / 1e3:g} s: {failure.message}"
                )

    def _every(self, step: Every, random: Random) -> list[Step]:
        """Repeat the steps until the time is over. The random pauses become `sleep` steps."""
        end_s = time.monotonic() + step.for_ms / 1e3
        done: list[Step] = []
        while True:
            pause_ms = float(round(random.uniform(step.least_ms, step.most_ms)))
            if time.monotonic() + pause_ms / 1e3 >= end_s:
                return done
            self.sleep(pause_ms)
            done += [Sleep(for_ms=pause_ms), *self.perform(step.steps, random)]

    def _parallel(self, step: Parallel, random: Random) -> Parallel:
        """Execute each branch in a thread. Each has its own seed, so that timing does not affect
        choices."""
        seeds = [random.randrange(SEEDS) for _ in step.branches]

        def follow(branch: tuple[Step, ...], seed: int) -> tuple[Step, ...]:
            try:
                return tuple(self.perform(branch, Random(seed)))  # noqa: S311
            except Exception:
                self.stop()
                raise

        branches = zip(step.branches, seeds, strict=True)
        return Parallel(branches=tuple(self._in_threads([partial(follow, *b) for b in branches])))

    def _in_threads(self, works: Sequence[Callable[[], T]]) -> list[T]:
        """Do each work in a thread, and return the results.

        An interrupt waits for calls that have begun. Otherwise the undo could overtake a fault, and
        the report would lack it.
        """
        ends: list[Future[T]] = [Future() for _ in works]

        def do(work: Callable[[], T], end: Future[T]) -> None:
            try:
                end.set_result(work())
            except Exception as error:  # raised again by the calling thread
                end.set_exception(error)

        try:
            for each in zip(works, ends, strict=True):
                Thread(target=do, args=each, daemon=True).start()
            wait(ends)
        except BaseException:
            self.stop()
            wait(ends, LEAVE_S)
            raise
        failed = [error for end in ends if (error := end.exception()) is not None]
        if failed:
            raise min(failed, key=lambda error: isinstance(error, Stopped))
        return [end.result() for end in ends]

    def sleep(self, for_ms: float) -> None:
        """Sleep as long as the cluster runs."""
        end_s = time.monotonic() + for_ms / 1e3
        while (left_s := end_s - time.monotonic()) > 0:
            if self._stopped.wait(min(left_s, PING_S)):
                raise Stopped(STOPPED)
            if left_s > PING_S:
                with suppress(WaitTimeout):  # the supervisor is busy
                    self._cluster.ping()
