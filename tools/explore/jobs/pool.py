"""The jobs of a search. Each works on a thread of its own, and one thread commands them all.

Jobs are threads because a step may be a function of the user's test. The work itself is done by
other processes: the servers, the services and the commands.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from threading import Event
from typing import Any, TypeAlias, TypeVar

from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.waits import JOBS_POLL_S
from conclave.tools.explore.run.control import RunControl
from conclave.tools.explore.run.hidden import hidden_run
from conclave.tools.explore.run.kinds import RunKind
from conclave.tools.scenario.run.secret import secrets_of

Perform: TypeAlias = Callable[[Backend, RunKind, RunControl], RunResult]
Some = TypeVar("Some")


@dataclass(eq=False)
class Job:
    """A back end, and its last work: the start of its server, or a run."""

    backend: Backend
    exits: ExitStack = field(default_factory=ExitStack)
    work: Future[Any] | None = None
    control: RunControl = field(default_factory=RunControl)
    is_admitted: bool = False
    """Whether it may perform runs with a fault."""
    is_doubted: bool = False
    """A run with `checks_job` has failed in it, so it has to be admitted for all runs."""

    @property
    def is_busy(self) -> bool:
        """Whether its thread is at work."""
        return self.work is not None and not self.work.done()

    def result(self) -> Any:
        """Wait for the result of its last work, or raise that work's exception."""
        return self.work.result() if self.work else None


class Pool:
    """The jobs. The first one performs the clean runs, and all that have to run alone."""

    def __init__(self, backend: Backend, perform: Perform, machine: Machine) -> None:
        self.jobs = [Job(backend, is_admitted=True)]
        self.machine = machine
        self._perform = perform
        self._removals: list[Future[None]] = []
        self._news = Event()

    @property
    def is_busy(self) -> bool:
        """Whether any job is at work, or is being removed."""
        return any(it.is_busy for it in self.jobs) or not all(it.done() for it in self._removals)

    def add(self) -> Job:
        """Add a job, and begin to start its server."""
        with ExitStack() as exits:
            backend = self.jobs[0].backend.sibling(exits.enter_context(open_workspace()))
            job = Job(backend, exits.pop_all(), is_admitted=not backend.reuses_cluster)
        self.jobs.append(job)
        job.work = self._spawn(backend.start)
        return job

    def submit(self, job: Job, kind: RunKind, **means: Any) -> Future[Any]:
        """Begin a run in a job that is not busy. The future gets the `RunResult` of its kind.

        Args:
            means: those of `RunControl`.
        """
        job.control = control = RunControl(load=self.machine.load, **means)
        secrets = secrets_of(job.backend.scenario.drill)  # each job has its own `${TMPDIR}`
        perform = partial(self._perform, job.backend, kind, control)
        job.work = work = self._spawn(lambda: hidden_run(perform(), secrets))
        work.add_done_callback(lambda _: control.end())
        return work

    def wait(self) -> None:
        """Wait a moment, or until some work ends."""
        if not self._news.wait(JOBS_POLL_S):
            self.machine.sample()
        self._news.clear()

    def result(self, work: Future[Some], meanwhile: Callable[[], None] = lambda: None) -> Some:
        """Wait for the result of some work, or raise its exception."""
        while not work.done():
            self.wait()
            meanwhile()
        return work.result()

    def remove(self, job: Job) -> None:
        """Begin to end a job's work, and to delete its server and its workspace."""

        def end() -> None:
            job.control.end()
            while job.is_busy:
                job.backend.interrupt_start()
                wait([job.work] if job.work else [], JOBS_POLL_S)
            with job.exits:
                job.backend.close()

        self.jobs.remove(job)
        self._removals.append(self._spawn(end))

    def close(self) -> None:
        """Remove all jobs. Each wait of their work has a limit."""
        for job in list(self.jobs):
            self.remove(job)
        while self.is_busy:
            self.wait()
        for removal in self._removals:
            removal.result()

    def _spawn(self, act: Callable[[], Some]) -> Future[Some]:
        work = Clock().spawn(act)
        work.add_done_callback(lambda _: self._news.set())
        return work
