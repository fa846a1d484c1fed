"""Records one run: the load, the supervisor's events, the logs and the services.

    with RecordedRun.on_cluster(drill, client, folder, values) as recorded:    # the load begins
        ...                                                                    # steps, or a program
        run = recorded.finish(result)
    report = judge_recorded(run, folder)

Drills, `DrillCluster.load` and the load on a foreign etcd are all recorded here.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple, Self

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import without_proxy
from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import Event, StatusDocument
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.node_choice import endpoints_of
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.settings.tls import files_of
from conclave.tools.check import HistoryWriter, Operation
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.probe import Probe, Recording
from conclave.tools.drill.report.document import ClusterBefore, Injection
from conclave.tools.drill.run.injections import clock_rates, injections
from conclave.tools.drill.run.secret import without_secrets, without_stored
from conclave.tools.drill.run.service_trace import TraceCopy
from conclave.tools.drill.run.services import budget_of, recording_promises, rows_of, service_run
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.measure.rollback import Rollback
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import write_drill
from conclave.tools.scenario.plan.step import At, Step
from conclave.tools.scenario.run.cluster_secrets import SecretWatch
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.run.done_step import DoneStep
from conclave.tools.scenario.run.secret import secrets_of
from conclave.tools.scenario.secret.hiding import Secrets
from conclave.tools.terminal.view.log_view import LogLine, Tail
from conclave.tools.version import version_document
from conclave.transport.tls import ClientFiles

LAST_LOOK_S = 30.0
"""Time limit of the final read. It is 1 s if the cluster was not steady at the beginning."""
AROUND_MS: Final = (200.0, 2_000.0)
"""Milliseconds before and after a fault."""
LINES_MAX: Final = 200
"""For each node."""


class Access(NamedTuple):
    """How the load reaches an etcd."""

    endpoints: Sequence[str]
    tls: ClientFiles | None = None
    token: str = ""
    login: tuple[str, str] | None = None


class Clock:
    """Converts times to the report's clock. The supervisor's clock is the host's monotonic clock
    too."""

    def __init__(self, client: ClusterClient, began_ns: int) -> None:
        self._began_ns = began_ns
        self.offset_ms = float(client.ping()["started_monotonic_ms"]) - began_ns / 1e6
        """Turns a time of the supervisor's events into one of the report."""

    def now_ms(self) -> float:
        """Return the milliseconds since the load began."""
        return (time.monotonic_ns() - self._began_ns) / 1e6

    def supervisor_ms(self) -> float:
        """Return the time on the clock of the supervisor's events."""
        return self.now_ms() - self.offset_ms

    def dated(self, events: Sequence[Event]) -> list[Event]:
        """Return the events with `at_ms`."""
        return [{**event, "at_ms": event["t_ms"] + self.offset_ms} for event in events]


@dataclass(slots=True)
class RunResult:
    """The executed steps, and how they ended."""

    done_steps: list[DoneStep] = field(default_factory=list)
    """What happened: each executed step with its nodes and times, also those of `always`."""
    done: list[Step] = field(default_factory=list)
    """The plan for a replay: the steps with all random choices written out. Empty if the steps
    ended early, or the drill is in Python."""
    failed: At | None = None
    """The step that failed, at its time in the report."""
    compactions: list[Operation] = field(default_factory=list)
    rollbacks: Sequence[Rollback] = ()
    reads: Sequence[Operation] = ()
    """As in `DataSteps`."""
    aborted: str = ""
    """Why the steps ended early; "" = they did not."""
    refused: bool = False
    """The abort does not depend on the machine's speed: the drill has a mistake, or the watchdog
    ended the steps."""
    exec_failed: str = ""
    down: Mapping[str, str] = field(default_factory=dict)
    """Services that did not answer after all faults had ended, each with the reason."""
    interruption: BaseException | None = None
    steady_ms: float = 0.0
    """When the cluster and the services were steady."""
    void: str = ""
    """Why no step was executed: the cluster or a service did not become steady."""
    slow: bool = False
    """The run is `void` only because of low speed: all nodes ran, and no service was in trouble."""


class RecordedRun:
    """The load runs while the context is entered. Events and logs count from the creation.

    Args:
        directory: gets the history of the load, and the trace of the services.
        status: the cluster's status; None = conclave does not run it.
        client: the supervisor's client, for events, logs and services.
        values: those of the cluster; None = there is no client.
    """

    probe: Probe
    clock: Clock
    """Exists if there is a client."""

    def __init__(
        self,
        drill: Drill,
        directory: Path,
        access: Access,
        status: StatusDocument | None,
        client: ClusterClient | None,
        values: ClusterValues | None,
    ) -> None:
        self._drill = drill
        self._directory = directory
        self._access = access
        self._status = status
        self._client = client
        self._values = values
        self._began = datetime.now(UTC)
        self._logs = Logs(client.logs(["all"])["paths"] if client else {})
        self._earlier = list(client.events()) if client else []
        """Events before the run. They show clock faults that are still active."""
        self._watch = SecretWatch(client, secrets_of(drill)) if client else None
        self._exits = ExitStack()

    @classmethod
    def on_cluster(
        cls, drill: Drill, client: ClusterClient, directory: Path, values: ClusterValues
    ) -> Self:
        """Prepare a run on all members of a cluster that a supervisor watches."""
        status = without_proxy(client.status())
        access = Access(
            endpoints_of(status), files_of(status), client.token()["token"], client.login()
        )
        return cls(drill, directory, access, status, client, values)

    def __enter__(self) -> Self:
        """Start the load.

        Raises:
            NoLoad: no endpoint answers.
        """
        drill, (endpoints, tls, token, login) = self._drill, self._access
        with ExitStack() as exits:
            if self._watch is not None:
                exits.callback(self._watch.close)
                self._watch.start()
            if self._values is not None:
                self._values.read()
            self.probe = exits.enter_context(
                Probe.start(
                    drill.workload, endpoints, self._directory, drill.seed, tls, token, login
                )
            )
            if self._client is not None:
                self.clock = Clock(self._client, self.probe.began_ns)
                exits.enter_context(
                    recording_promises(drill.services, self._client, drill.hold_fresh_ms)
                )
            self._exits = exits.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._exits.close()

    def finish(self, result: RunResult) -> Run:
        """Stop the load, read the final state, and return all that the verdict needs."""
        drill, status = self._drill, self._status
        recording = self.probe.stop(1.0 if result.void else self._patience_s())
        _record_own(recording, [*result.compactions, *result.reads])
        earlier, events = self._events()
        if self._watch is not None:
            self._watch.read_again()
        if self._values is not None:
            self._values.read(sum(bool(each.snapshot_ns) for each in result.rollbacks))
        members = [node["name"] for node in status["nodes"]] if status else []
        done = injections(result.done_steps, events, members)
        if status is not None and not capabilities_of(status).runs_members:
            # A target is an etcd that others run. Its faults are commands, which do not report
            # whether they impaired anything. So none of them is known to be idle.
            done = tuple(replace(each, idle=False) for each in done)
        run = Run(
            name=drill.name,
            title=drill.title,
            seed=drill.seed,
            engine="etcd" if status is None else engine_of(status),
            leader_loss="etcd" if status is None else leader_loss_of(status),
            nodes=len(self._access.endpoints if status is None else status["nodes"]),
            budget=drill.budget,
            steady=drill.steady,
            plan=write_drill(executed_drill(drill, result)),
            environment=environment(status),
            began=rfc3339(self._began),
            recording=recording,
            steady_ms=result.steady_ms,
            injections=done,
            events=tuple(events),
            logs=self._logs.around(done, recording.began_at_ms),
            clock_rates=clock_rates([*earlier, *events], recording.began_ns),
            aborted=result.aborted,
            refused=result.refused,
            void=result.void,
            slow=result.slow,
            services=self._services(earlier, events, result, recording),
            endpoints={node["client"]: node["name"] for node in status["nodes"]} if status else {},
            before=cluster_before(status) if status else None,
            exec_failed=result.exec_failed,
            rollbacks=tuple(result.rollbacks),
        )
        run = without_secrets(run, drill, self._secrets().hide)
        return run if self._values is None else without_stored(run, self._values.hide)

    def hide(self, text: str) -> str:
        """Return the output of a program without the secrets and values that are known so far."""
        text = self._secrets().hide(text)
        return text if self._values is None else self._values.hide(text)

    def _secrets(self) -> Secrets:
        return self._watch.secrets() if self._watch else secrets_of(self._drill)

    def _patience_s(self) -> float:
        """Return the time limit of the final read. It is short if a member of a target (an etcd
        that others run) is still down, because that member will not answer."""
        if self._client is None or not self._status or capabilities_of(self._status).runs_members:
            return LAST_LOOK_S
        nodes = self._client.status()["nodes"]
        return 5.0 if any(State(node["state"]) in DOWN for node in nodes) else LAST_LOOK_S

    def _events(self) -> tuple[list[Event], list[Event]]:
        """Return the events before the run, and those of the run, with `at_ms`."""
        if self._client is not None:
            seq = max((event["seq"] for event in self._earlier), default=0)
            with suppress(ClusterError):  # others may have stopped the cluster
                events = list(self._client.events(since=seq))
                return self.clock.dated(self._earlier), self.clock.dated(events)
        return [], []

    def _services(
        self,
        earlier: Sequence[Event],
        events: Sequence[Event],
        result: RunResult,
        recording: Recording,
    ) -> tuple[ServiceRun, ...]:
        plans, client, values = self._drill.services, self._client, self._values
        if client is None or values is None or not plans:
            return ()
        found, secrets = [], self._secrets()

        def hide(text: str) -> str:
            return values.hide(secrets.hide(text))

        rows = rows_of(plans, client.status())
        traces = TraceCopy(client, recording.began_at_ms, self.clock.offset_ms, earlier, values)
        traces.learn_values(list(rows))  # before any log is read
        for name, row in rows.items():
            run = service_run(
                client, row, events, self.clock.offset_ms, recording.began_at_ms, hide
            )
            found.append(
                replace(
                    run,
                    budget=budget_of(plans[name], row),
                    recovery_ms=self._drill.recovery_ms,
                    trace=traces.add(name, plans[name]),
                    down=hide(result.down.get(name, "")),
                    promises=PromiseRun()
                    if result.void
                    else replace(run.promises, since_ms=result.steady_ms),
                )
            )
        ids = {write[0] for each in found for write in each.promises.writes or ()}
        traces.save(self._directory, secrets.hide, ids)
        return tuple(found)


def _record_own(recording: Recording, operations: Iterable[Operation]) -> None:
    """Add the drill's own requests to the history, because the checks have to know them."""
    with open(recording.history, "ab") as file:
        writer = HistoryWriter(file, new=False)
        for operation in operations:
            writer.write(operation)


def executed_drill(drill: Drill, result: RunResult) -> Drill:
    """Return the drill with all choices written out. For an aborted drill or one in Python, the
    steps are those that were executed, the failed one included, with their times."""
    steps = tuple(result.done)
    if not steps:
        timed = [At(at_ms=done.at_ms, steps=(done.step,)) for done in result.done_steps]
        timed += [result.failed] if result.failed is not None else []
        timed.sort(key=lambda each: each.at_ms)
        steps = tuple(
            At(at_ms=round(each.at_ms - timed[0].at_ms), steps=each.steps) for each in timed
        )
    known = {name: getattr(drill, name) for name in Drill.__struct_fields__}
    return Drill(**{**known, "repeat": 1, "steps": steps or drill.steps})


class Logs:
    """Follows the log files of all nodes, from now on."""

    def __init__(self, paths: Mapping[str, str]) -> None:
        self._tails = {node: Tail(node, Path(path), from_end=True) for node, path in paths.items()}

    def around(
        self, injections: Iterable[Injection], began_at_ms: float
    ) -> dict[str, tuple[str, ...]]:
        """Return the lines written around faults, by node.

        Args:
            began_at_ms: when the load began, in milliseconds since the epoch.
        """
        faults = [began_at_ms + each.at_ms for each in injections if each.harmful]
        lines_of = {
            node: tuple(line.text for line in tail.poll() if _near(line, faults))[:LINES_MAX]
            for node, tail in self._tails.items()
        }
        return {node: lines for node, lines in lines_of.items() if lines}


def _near(line: LogLine, faults: Iterable[float]) -> bool:
    at_ms = line.moment.timestamp() * 1e3
    return any(-AROUND_MS[0] <= at_ms - fault <= AROUND_MS[1] for fault in faults)


def environment(status: StatusDocument | None) -> dict[str, Any]:
    """Return the versions, the CPU count, the load and the settings of the cluster."""
    facts: dict[str, Any] = dict(version_document())
    del facts["schema"]
    facts["processors"] = os.cpu_count()
    facts["load"] = round(os.getloadavg()[0], 2)
    if status is not None:
        if "etcd_version" in status:
            facts["etcd"] = status["etcd_version"]
        facts |= {f"--{name}": value for name, value in status["settings"].items()}
    return facts


def cluster_before(status: StatusDocument) -> ClusterBefore:
    """Return what a replay needs to know about the start of a run."""
    members = {node["name"]: node["id"] for node in status["nodes"]}
    return ClusterBefore(
        members=members, leader=status["leader"], term=status["term"], name=status["cluster"]
    )


def engine_of(status: StatusDocument) -> Literal["conclave", "etcd"]:
    """Return the engine of the nodes."""
    return "etcd" if status["engine"] == "etcd" else "conclave"


def leader_loss_of(status: StatusDocument) -> Literal["fast", "etcd"]:
    """Return how the members replace a dead leader."""
    return "fast" if status["settings"]["leader-loss"] == "fast" else "etcd"
