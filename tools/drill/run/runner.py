"""Runs one drill, from the check for a steady cluster to the report.

1. Wait until the cluster is steady. If it is not, no step runs and the outcome is void.
2. Execute the steps, wait until their timed faults have ended, and execute the clean-up steps under
   the drill's key `always`.
3. Wait until the cluster has recovered, read the final state, and judge the run.

`always` also runs after a failure, Ctrl-C and SIGTERM. If this process is killed, a second one, the
guardian (`undo`), runs it. A drill that is interrupted in its steps is still measured. After any
other interrupt, the caller writes a report without measurements (`batch`).

A *target* is an etcd that others run. An *objection* is the reason for which its supervisor ends
the drill.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from math import inf
from pathlib import Path
from random import Random
from threading import Lock
from types import MappingProxyType

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import Event, StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode, NotRunning, Unsafe
from conclave.cluster.model.external import objection_of
from conclave.cluster.model.hints import command
from conclave.tools.drill.errors import NotSteady
from conclave.tools.drill.judge.judge import INTERRUPTED
from conclave.tools.drill.judge.measure import CALM_WRITES, STALL_MS, USUAL_FACTOR
from conclave.tools.drill.judge.untested import NO_FAULT
from conclave.tools.drill.plan.program import programs_of
from conclave.tools.drill.probe import Live, Probe
from conclave.tools.drill.report.document import Report, TargetState
from conclave.tools.drill.run.cluster import is_temporary
from conclave.tools.drill.run.injections import timed_faults_left_ms
from conclave.tools.drill.run.kubernetes import as_started, control_plane, discover_kinds, plane_of
from conclave.tools.drill.run.leases import await_restored_leases
from conclave.tools.drill.run.preflight import check_running
from conclave.tools.drill.run.recorded_run import Access, Clock, RecordedRun, RunResult
from conclave.tools.drill.run.rejudge import judge_recorded, with_exit
from conclave.tools.drill.run.script import Script, act_out, explain_error
from conclave.tools.drill.run.service_health import (
    ended_service,
    service_trouble,
    silent_services,
    unsteady_service,
)
from conclave.tools.drill.run.services import running_services
from conclave.tools.drill.run.undo import Guardian, undo
from conclave.tools.drill.run.watchdog import Watchdog
from conclave.tools.drill.usage.command_file import cluster_of_run, read_command
from conclave.tools.drill.usage.watch import UsageWatch
from conclave.tools.kube.control_plane.plane import part_names
from conclave.tools.scenario.errors import ExecFailed, ExecNotRun, StepFailed
from conclave.tools.scenario.plan.drill import Drill, Steady, Workload
from conclave.tools.scenario.plan.position import Locate, nowhere
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.plan.step import (
    Repeat,
    Sleep,
    Step,
    Wait,
    longest_ms,
    path_of,
    single_steps,
)
from conclave.tools.scenario.run.cluster_secrets import secrets_now
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.run.consent import NO_CONSENT, Consent
from conclave.tools.scenario.run.environment import exec_variables
from conclave.tools.scenario.run.images import images_of, offering
from conclave.tools.scenario.run.manifests import installing, read_manifests, stand_in_notes
from conclave.tools.scenario.run.perform import Performer, all_running
from conclave.tools.scenario.run.secret import hiding_secrets, secrets_of
from conclave.tools.terminal.view.health_view import state_text
from conclave.transport.tls import ClientFiles
from conclave.wording import format_compared, format_measured

POLL_S = 0.25
USUAL_S = 10.0
"""For this long, a fault waits until clients are served as fast as before the first fault. After
that, it only waits until they are served at all."""
SILENCE_MAX_MS = 200.0
"""Writes count as stalled after this time without an answer."""
RECOVERY_MS = 60_000
MARGIN_MS = 10_000.0
"""Faults outlive the longest possible duration of their drill by this time."""
SCRIPT_MS = 600_000.0
"""The longest duration of a drill in Python. Then, its faults end."""
NO_STEP = (
    "the drill was not tested: --endpoints runs none of its steps; use --target for its faults, or "
    f"{command('check', endpoints=True)} for the load alone"
)
NOT_STEADY = "the cluster was not steady"
NO_SERVICES: Mapping[str, ServicePlan] = MappingProxyType({})
OnProgress = Callable[[float, str], None]
"""Receives progress: a time in the report, and a text."""


def run_drill(
    drill: Drill,
    client: ClusterClient,
    directory: Path,
    on_progress: OnProgress,
    target_state: Callable[[], TargetState] | None = None,
    command_file: Path | None = None,
    *,
    consent: Consent = NO_CONSENT,
    locate: Locate = nowhere,
) -> tuple[Report, BaseException | None]:
    """Run a drill on a running cluster. The history of its load is written to `directory`.

    Returns the report, and the exception that interrupted the steps, which the caller has to raise.

    Args:
        target_state: looks at an etcd that others run, after the drill.
        command_file: the path of the `CommandFile` of a command that runs beside the drill.
        consent: what the user has agreed to. On the drill's own cluster, it includes data loss.
        locate: finds the line of a step that fails.

    Raises:
        BadDrill: the drill cannot work on this cluster. Nothing was done.
        StartFailed, WaitTimeout, NoSuchNode: a service did not start, or is not known.
        NoLoad: the load could not start.
        StepFailed: `setup` failed, or the cluster ended during the drill.
        KeyboardInterrupt, Terminated: interrupted outside of the steps. The faults are undone.
    """
    status = client.status()
    names = [node["name"] for node in status["nodes"]]
    check_running(drill, status, consent)
    consent = consent.on(status)
    if isinstance(drill, Script):
        drill = replace(drill, consent=consent)
    started = as_started(drill, consent)
    manifests = read_manifests(drill, has_objects=bool(part_names(status)))
    images = images_of(drill)

    def say(at_ms: float, text: str) -> None:
        on_progress(at_ms, recorded.hide(text))

    def say_in_setup(at_ms: float, text: str) -> None:
        """A step may have added a Secret or a value. No fault is active yet, so there is time."""
        values.read()
        say(at_ms, (secrets_of(drill) | secrets_now(client)).hide(text))

    def set_up() -> None:
        exits.enter_context(offering(images, client))
        with installing(manifests, client, lambda note: say(0.0, f"note: {note}"), exits):
            _set_up(drill, client, say_in_setup)
        if drill.kubernetes:
            discover_kinds(client)

    has_programs = isinstance(drill, Script) or bool(programs_of(drill))
    values = ClusterValues(client, consent, has_programs=has_programs)
    recorded = RecordedRun.on_cluster(drill, client, directory, values)
    with (
        control_plane(plane_of(started), client, partial(say, 0.0)) as has_new_plane,
        hiding_secrets(client, secrets_of(drill), values),
        ExitStack() as exits,
        running_services(
            started.services,
            client,
            set_up,
            kubernetes=bool(drill.kubernetes),
            has_images=bool(images.commands),
        ),
        recorded,
    ):
        for note in stand_in_notes(drill, client):
            say(0.0, f"note: {note}")
        guard = partial(Guardian, client, drill, names, has_new_plane=has_new_plane)
        clock = recorded.clock
        with UsageWatch(client, drill.services, command_file, clock.now_ms) as watch:
            result = _run_steps(drill, client, names, clock, recorded.probe, say, guard, locate)
        _require_cluster(client)
        say(recorded.clock.now_ms(), "reading the final state")
        run = recorded.finish(result)
        usage = watch.usage(run.recording.began_at_ms, clock.offset_ms)
        is_new = is_temporary(name := status["cluster"]) or name == cluster_of_run(os.getppid())
        run = replace(run, without_fault=NO_FAULT, usage=replace(usage, is_shared=not is_new))
    if target_state is not None:
        run = replace(run, target=target_state())
    if command_file is not None:
        run = with_exit(run, read_command(command_file))
    if isinstance(drill, Script):
        run = replace(run, script=drill.file)
    return judge_recorded(run, directory), result.interruption


def _set_up(drill: Drill, client: ClusterClient, on_progress: OnProgress) -> None:
    """Execute `setup`. The load has not begun, so its progress has the time 0.

    Raises:
        StepFailed: a step failed.
    """
    performer = Performer(client, lambda: 0.0, partial(on_progress, 0.0), lifetime_ms=0)
    try:
        performer.perform(drill.setup, Random(drill.seed))  # noqa: S311
    except (ExecFailed, StepFailed) as error:
        hint = error.advice or "fix the drill's 'setup' steps"
        key = _failed_key(performer, drill.setup, "setup")
        raise StepFailed(f"setup: {error.message}", hint=hint, data={"key": key}) from error


def _failed_key(performer: Performer, steps: Sequence[Step], path: str) -> str:
    """Return the path of the step that has failed; "" = none has."""
    return path_of(performer.failed_step.steps[0], steps, path) if performer.failed_step else ""


def _explain(error: Exception, drill: Drill, performer: Performer, locate: Locate) -> str:
    """Return why the steps have ended, with the file and the line."""
    if isinstance(drill, Script):
        return explain_error(error, drill.act)
    text = error.message if isinstance(error, ClusterError) else repr(error)
    return locate(_failed_key(performer, drill.steps, "steps")) + text


def _is_mistake(error: Exception) -> bool:
    """Return whether the drill is wrong, so that it would fail on any machine."""
    if not isinstance(error, ClusterError):
        return True
    cause = error.__cause__ if isinstance(error, StepFailed) else error
    if isinstance(cause, NoSuchNode):
        return cause.data.get("selector") != "leader"  # an election may be under way
    return isinstance(cause, BadRequest | Unsafe | ExecNotRun)


def _run_steps(
    drill: Drill,
    client: ClusterClient,
    names: Sequence[str],
    clock: Clock,
    probe: Probe,
    on_progress: OnProgress,
    guard: Callable[[], Guardian],
    locate: Locate,
) -> RunResult:
    """Execute the steps if the cluster is steady, and then `always`."""

    def say(text: str) -> None:
        on_progress(clock.now_ms(), text)

    result = RunResult()
    try:
        await_steady(drill.steady, client, probe, drill.services)
    except NotSteady as error:
        return _not_steady(drill, client.status(), error.message, locate)
    say("steady")
    result.steady_ms = clock.now_ms()
    steps: tuple[Step, ...] = (Repeat(times=drill.repeat, steps=drill.steps),)
    timed_ms = max((step.duration_ms or 0 for _, step in single_steps(steps, "")), default=0)
    bound_ms = SCRIPT_MS if isinstance(drill, Script) else longest_ms(steps) + timed_ms
    probe_lock = Lock()  # parallel branches ask at the same time
    usual_ms = max(STALL_MS, USUAL_FACTOR * (probe.live().write_p99_ms or 0.0))

    def served(waited_s: float) -> bool:
        with probe_lock:
            live = probe.live()
        return writes_are_served(drill.workload, live, usual_ms if waited_s < USUAL_S else inf)

    def unavailable_ms() -> float:
        with probe_lock:
            return probe.live().unavailable_ms if drill.workload.rate else 0.0

    def end_early() -> None:
        performer.stop()
        undo(client, drill.always, names, clock.now_ms, say)

    performer = Performer(client, clock.now_ms, say, bound_ms + MARGIN_MS, served)
    may_object = capabilities_of(client.status()).needs_consent
    watchdog = Watchdog(
        drill.abort,
        unavailable_ms,
        lambda: exec_variables(client.status()),
        end_early,
        partial(_heed_target, client, probe, probe_lock) if may_object else None,
    )
    with guard() as guardian:
        try:
            with watchdog:
                if isinstance(drill, Script):
                    act_out(drill, client, performer, probe)
                else:
                    result.done = performer.perform(steps, Random(drill.seed))  # noqa: S311
                _await_timed_faults(performer, client, clock, say)
        except ExecFailed as error:
            result.exec_failed = _explain(error, drill, performer, locate)
            say(f"failed: {result.exec_failed}")
        except Exception as error:  # a drill in Python may raise anything
            result.aborted = watchdog.reason or _explain(error, drill, performer, locate)
            result.refused = bool(watchdog.reason) or _is_mistake(error)
            say(f"aborted: {result.aborted}")
        except BaseException as error:
            result.aborted, result.refused, result.interruption = INTERRUPTED, True, error
            say("interrupted; interrupt again to exit without the measurements")
        finally:
            performer.stop()
            performer.data.close()
            last = undo(client, drill.always, names, clock.now_ms, say, locate)
            guardian.dismiss()
    result.done_steps = [*performer.done_steps, *last.done_steps]
    result.aborted = result.aborted or watchdog.reason
    _note_objection(client, result)
    result.failed, result.compactions = performer.failed_step, performer.compactions
    result.rollbacks, result.reads = performer.data.rollbacks, performer.data.reads
    result.aborted = result.aborted or "; ".join(last.failures) or _not_recovered(client)
    if result.interruption is None and drill.services:
        await_restored_leases(client, drill.services, result.rollbacks, say)
        recovery_ms = max(drill.recovery_ms, drill.budget.downtime_max_ms or 0.0)
        with suppress(NotRunning):  # the caller reports that the cluster has ended
            result.down = silent_services(drill.services, client, clock.supervisor_ms, recovery_ms)
    return result


def _await_timed_faults(
    performer: Performer, client: ClusterClient, clock: Clock, say: Callable[[str], None]
) -> None:
    """Let each fault with a duration last for that time, unless something else ends it."""
    events: list[Event] = []

    def left_ms() -> float:
        events.extend(clock.dated(list(client.events(since=events[-1]["seq"] if events else 0))))
        return timed_faults_left_ms(performer.done_steps, events, clock.now_ms())

    if any(done.step.duration_ms for done in performer.done_steps) and (first_ms := left_ms()):
        say(f"waiting {format_measured(first_ms)} until the timed faults have ended")
        while rest_ms := left_ms():
            performer.sleep(min(rest_ms, POLL_S * 1e3))


def _not_steady(drill: Drill, status: StatusDocument, why: str, locate: Locate) -> RunResult:
    """Return the result of a run in which no step was executed."""
    of_service = why.partition(": ")[2].startswith("service ")
    slow = all_running(status) and not (of_service or service_trouble(drill.services, status))
    workload, needed = drill.workload, drill.steady.operations_min
    sent = workload.rate + workload.linearizable + workload.serializable
    if slow and sent < needed:  # no machine would be fast enough
        lack = f"the rates of 'workload' add up to {sent:g}/s, but 'steady' needs {needed:g}/s"
        why, slow = f"{locate('workload') or locate('steady')}{lack}; {why}", False
    return RunResult(void=why, aborted=objection_of(status), slow=slow)


def _heed_target(client: ClusterClient, probe: Probe, probe_lock: Lock) -> str:
    """Return the objection of a target, if any, and then halt the load at once, because a drill in
    Python may go on sleeping."""
    with suppress(ClusterError):
        if text := objection_of(client.status()):
            with probe_lock:
                probe.halt()
            return text
    return ""


def _note_objection(client: ClusterClient, result: RunResult) -> None:
    """Abort a run for an objection that the watchdog has not seen yet. A command that has failed
    after the objection does not count as a violation."""
    with suppress(ClusterError):  # the caller reports that the cluster has ended
        if (text := objection_of(client.status())) and result.interruption is None:
            result.aborted, result.exec_failed = text, ""


def await_steady(
    steady: Steady,
    client: ClusterClient,
    probe: Probe,
    services: Mapping[str, ServicePlan] = NO_SERVICES,
) -> None:
    """Wait until the cluster and the drill's services have been steady for long enough.

    Raises:
        NotSteady: it was not steady in time.
    """
    deadline_s = time.monotonic() + (steady.patience_ms + steady.for_ms) / 1e3
    since_s: float | None = None
    last = NOT_STEADY
    began_ms = client.ping()["uptime_ms"]
    while True:
        status = client.status()
        if objection_of(status):  # the caller reports it
            raise NotSteady("no step was executed")
        if ended := ended_service(services, status):
            raise NotSteady(ended, hint=command("service.ls"))
        trouble = None
        if reason := unsteady_reason(steady, status, probe.live()):
            trouble = f"{NOT_STEADY}: {reason}"
        elif reason := unsteady_service(services, client, status, began_ms, steady.patience_ms):
            trouble = f"a service was failing before the first fault: {reason}"
        now_s = time.monotonic()
        since_s, last = (None, trouble) if trouble else (since_s or now_s, last)
        if since_s is not None and now_s - since_s >= steady.for_ms / 1e3:
            return
        if now_s > deadline_s:
            raise NotSteady(last, hint=command("status"))
        time.sleep(POLL_S)


def unsteady_reason(steady: Steady, status: StatusDocument, live: Live) -> str:
    """Return why the cluster is not steady; "" = it is. Pure."""
    for node in status["nodes"]:
        if node["state"] != "running":
            reason = f"{node['name']} is {node['state']}"
            if is_temporary(status["cluster"]):
                return reason
            remedy = command("resume" if node["state"] == "paused" else "start", node["name"])
            return f"{reason} ({remedy.on(status['cluster'])})"
        if node["faults"]:
            return f"{node['name']} has an active fault: {node['faults'][0]}"
    if status["state"] != "READY":
        return f"it is {state_text(status['state'])}"
    if live.acked_per_s < steady.operations_min:
        return (
            f"{live.acked_per_s:.0f} operations per second, at least {steady.operations_min:.0f} "
            "required"
        )
    bound_ms, found_ms = steady.write_p99_max_ms, live.write_p99_ms
    if bound_ms is not None and (found_ms is None or found_ms > bound_ms):
        if found_ms is None:
            return "no write was acknowledged, so the p99 write latency is not known"
        found, bound = format_compared(found_ms, bound_ms)
        return f"p99 write latency is {found}, above {bound}"
    return ""


def writes_are_served(workload: Workload, live: Live, wait_max_ms: float) -> bool:
    """Return whether the client that fails over had all of its last writes acknowledged in time.
    Pure."""
    if not workload.rate:
        return True
    interval_ms = 1e3 * (workload.writers + 1) / workload.rate
    silent = live.silent_ms > max(SILENCE_MAX_MS, CALM_WRITES * interval_ms)
    return not silent and live.served_ms is not None and live.served_ms <= wait_max_ms


def _require_cluster(client: ClusterClient) -> None:
    """Check that there is a final state to read.

    Raises:
        StepFailed: the cluster has ended.
    """
    try:
        client.ping()
    except NotRunning as error:
        raise StepFailed("the cluster stopped during the drill", hint=command("ls")) from error


def _not_recovered(client: ClusterClient) -> str:
    """Wait until the cluster has recovered. Return why it did not; "" = it did."""
    try:
        for condition in ("ready", "converged"):
            client.wait(condition, timeout_ms=RECOVERY_MS)
    except ClusterError as error:
        return f"the cluster did not recover: {error.message}"
    return ""


def observe_etcd(
    drill: Drill,
    endpoints: Sequence[str],
    tls: ClientFiles | None,
    directory: Path,
    for_ms: float,
    on_progress: OnProgress,
    token: str = "",
    status: StatusDocument | None = None,
    client: ClusterClient | None = None,
) -> Report:
    """Put load on any etcd for a time, without steps. Others may break it meanwhile. A drill whose
    steps do more than wait cannot pass.

    Args:
        status: the cluster's status, if conclave runs it.
        client: the supervisor's client. Its events show faults that others inject.

    Raises:
        NoLoad: no endpoint answers.
    """
    access, values = Access(endpoints, tls, token), ClusterValues(client) if client else None
    with RecordedRun(drill, directory, access, status, client, values) as recorded:
        on_progress(0.0, f"load on {', '.join(endpoints)}")
        time.sleep(for_ms / 1e3)
        run = recorded.finish(RunResult())
    environment = run.environment | {"endpoints": ", ".join(endpoints)}
    has_steps = isinstance(drill, Script) or not all(
        isinstance(step, Sleep | Wait) for _, step in single_steps(drill.steps, "steps")
    )
    run = replace(run, environment=environment, without_fault=NO_STEP if has_steps else "")
    return judge_recorded(run, directory)
