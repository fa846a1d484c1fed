"""Decides what a fake node does next with a pod. Pure.

A bound pod gets its volumes, then runs its init containers and sidecars, then its app containers.
It ends as Succeeded or Failed: when its containers finish, or when it is deleted, evicted or past
its deadline. A deleted pod is then removed.

The pod's annotations (`fake_behaviour`) say when containers end and are ready, unless a local
program stands in for one. All other state is in the pod object, so a status that a user sets by
hand stays until a container changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from conclave.tools.kube.api import condition_status, conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_behaviour import (
    BadAnnotation,
    Behaviour,
    behaviour_of,
    without_effect,
)
from conclave.tools.kube.fake_nodes import mistakes, references
from conclave.tools.kube.fake_nodes.container import (
    CRASHING,
    CREATING,
    INITIALIZING,
    MISCONFIGURED,
    MISNAMED,
    MISREAD,
    RESTARTING_ALL,
    STATUS_FIELDS,
    Container,
    Program,
    Role,
    containers_of,
)
from conclave.tools.kube.fake_nodes.node import UNREACHABLE, time_of
from conclave.tools.kube.fake_nodes.placement import tolerates
from conclave.tools.kube.fake_nodes.pod_status import (
    TERMINAL,
    condition,
    evicted_status,
    exited_status,
    failed_status,
    status_of,
    stopped_status,
)
from conclave.tools.kube.fake_nodes.references import Found, Reference, first_missing

STARTABLE: Final = frozenset({CREATING, INITIALIZING, MISCONFIGURED, MISREAD, RESTARTING_ALL})
"""Waiting reasons from which a container may start. With another one, such as ImagePullBackOff, a
user has set the status by hand."""
PROBES: Final = ("startupProbe", "readinessProbe")
BACK_OFF_S: Final = (10.0, 300.0)
"""Shortest and longest pause before a restart, as in a kubelet. The first restart has no pause.
From the second on, the pause doubles each time."""
STEADY_S: Final = 600.0
"""As a kubelet: containers that ran for this time are restarted at once."""
MISSING_POLL_S: Final = 1.0
"""Time between two checks for a missing secret, config map or claim."""
LOOK_S_MAX: Final = 86_400.0
"""Longest wait of a `Look`. A duration in a pod may be too large for `datetime`."""
DEFAULT_TOLERATION_S: Final = 300
"""The API server lets a pod stay on a lost node for this time, unless the pod says otherwise."""
OWN_MANAGERS: Final = frozenset({"conclave", "kube-controller-manager"})
"""Field managers that are not the user. A field with another manager was set by hand."""


@dataclass(frozen=True, slots=True)
class Report:
    """Send a new status."""

    status: Document


@dataclass(frozen=True, slots=True)
class Remove:
    """Delete the object: its containers have ended."""


@dataclass(frozen=True, slots=True)
class Evict:
    """Begin to delete the pod. It stays until its node has ended it."""


@dataclass(frozen=True, slots=True)
class Look:
    """Handle the pod again at this time. Nothing is due before."""

    at: datetime
    polls: bool = False
    """True = the pod waits for a missing object."""


Action = Report | Remove | Evict | Look | None


class Clock:
    """Checks deadlines against `now`, and keeps the earliest one that has not passed in `look`."""

    def __init__(self, now: datetime) -> None:
        self.now = now
        self.look: Look | None = None

    def has_passed(self, since: datetime, seconds: float | None) -> bool:
        """Whether `seconds` have passed since a moment; None = they never do."""
        if seconds is None:
            return False
        left_s = seconds - (self.now - since).total_seconds()
        if left_s > 0 and seconds > 0:
            self.look_in(left_s)
            return False
        return True

    def look_in(self, seconds: float, *, polls: bool = False) -> None:
        """Ask that the pod is handled again after this time, at the latest."""
        at = self.now + timedelta(seconds=min(seconds, LOOK_S_MAX))
        if self.look is None or at < self.look.at:
            self.look = Look(at, polls)


def needs(pod: Document) -> set[Reference]:
    """Return the objects that `next_action` and `warnings` have to know."""
    if _phase(pod) in TERMINAL or pod["metadata"].get("deletionTimestamp"):
        return set()
    containers = containers_of(pod)
    found = set() if any(each.has_run for each in containers) else {*references.of_volumes(pod)}
    for each in containers:
        if each.running is None and not each.is_finished:
            found.update(references.of_environment(each.spec))
    return found


def next_action(
    pod: Document,
    address: str,
    now: datetime,
    found: Found,
    *,
    node_is_ready: bool = True,
    at_once: bool = False,
    program: Program | None = None,
) -> Action:
    """Return what a working node does next with a pod.

    Args:
        address: for the pod, if it has none.
        found: the objects of `needs(pod)` that exist.
        node_is_ready: whether Kubernetes considers the node ready. If not, it marks the node's pods
            as not ready, and that is not overwritten.
        at_once: the pod takes no time, unless its annotations say so.
        program: it decides the state of its container.
    """
    clock, deleted = Clock(now), pod["metadata"].get("deletionTimestamp")
    if _phase(pod) in TERMINAL:
        # Without a grace period, the object only waits for its finalizers.
        return Remove() if deleted and pod["metadata"].get("deletionGracePeriodSeconds") else None
    try:
        behaviour, mistake = behaviour_of(pod, at_once=at_once), ""
    except BadAnnotation as error:
        behaviour, mistake = Behaviour(), str(error)
    if deleted and program and program.is_running:
        return None
    if deleted and program and program.exit_code is not None:
        return Report(exited_status(pod, now, program.exit_code, only=program.container))
    if deleted:
        return _terminate(pod, behaviour, clock)
    since = time_of(pod.get("status", {}), "startTime") or now
    if clock.has_passed(since, pod["spec"].get("activeDeadlineSeconds")):
        message = "Pod was active on the node longer than the specified deadline"
        return Report(failed_status(pod, now, "DeadlineExceeded", message))
    if clock.has_passed(since, behaviour.evict_s):
        return Report(evicted_status(pod, now))
    before = containers_of(pod)
    if mistake:
        after = [e.wait(MISREAD, mistake) if e.reason in STARTABLE else e for e in before]
        return Report(status_of(pod, after, now)) if after != before else clock.look
    steps = Steps(pod, behaviour, found, clock, since, program)
    is_set_up = steps.is_set_up(before)
    after = list(steps.advance(before, may_start=is_set_up))
    status = status_of(pod, after, now, address if is_set_up else "")
    if after != before or _is_outdated(pod, status, node_is_ready):
        return Report(status)
    return clock.look


def lost_action(pod: Document, now: datetime, *, evicts: bool) -> Action:
    """Return what Kubernetes would do with the pod of a lost node, after longer waits.

    Args:
        evicts: whether a pod without a toleration of its own is deleted.
    """
    if _phase(pod) in TERMINAL:
        return None
    known, changes = conditions_of(pod), []
    if known.get("Ready", {}).get("status") == "True":
        changes.append(condition(pod, now, "Ready", False))
    taint = {"key": UNREACHABLE, "effect": "NoExecute"}
    fitting = [each for each in pod["spec"].get("tolerations") or () if tolerates(each, taint)]
    evicts &= bool(fitting) and fitting[0].get("tolerationSeconds") == DEFAULT_TOLERATION_S
    evicts &= not pod["metadata"].get("deletionTimestamp")
    if evicts and known.get("DisruptionTarget", {}).get("status") != "True":
        changes.append(condition(pod, now, "DisruptionTarget", True, "DeletionByTaintManager"))
    if changes:
        return Report({"conditions": changes})
    return Evict() if evicts else None


def warnings(pod: Document, found: Found) -> Iterator[tuple[str, str]]:
    """Yield reason and message of each warning event for a pod."""
    if _phase(pod) in TERMINAL or pod["metadata"].get("deletionTimestamp"):
        return
    try:
        behaviour_of(pod)
    except BadAnnotation as error:
        yield MISREAD, str(error)
    for message in without_effect(pod):
        yield MISREAD, message
    containers = containers_of(pod)
    began = any(each.has_run for each in containers)
    if not began and (missing := first_missing(references.of_volumes(pod), found)):
        yield "FailedMount", missing
    for each in containers:
        if each.running is not None:
            for message in filter(None, (mistakes.in_probe(each.spec, name) for name in PROBES)):
                yield "Unhealthy", message
        elif each.reason == MISNAMED and (message := mistakes.in_image(each.spec)):
            yield "InspectFailed", message
        elif each.reason == MISCONFIGURED:
            yield "Failed", f"Error: {(each.waiting or {}).get('message', MISCONFIGURED)}"
        elif each.reason == CRASHING and time_of(each.last_exit or {}, "finishedAt"):
            yield "BackOff", f"Back-off restarting failed container {each.name}"
        elif each.reason == CRASHING:
            why = "it has no lastState.terminated.finishedAt"
            yield "Unreadable", f"container {each.name} stays in {CRASHING}: {why}"


@dataclass(frozen=True, slots=True)
class Steps:
    """Takes the containers of a pod to their next states."""

    pod: Document
    behaviour: Behaviour
    found: Found
    clock: Clock
    since: datetime
    """When the node accepted the pod."""
    program: Program | None = None

    def is_set_up(self, containers: Sequence[Container]) -> bool:
        """Whether the pod has its volumes and its network."""
        if any(each.has_run for each in containers):
            return True
        if first_missing(references.of_volumes(self.pod), self.found):
            self.clock.look_in(MISSING_POLL_S, polls=True)
            return False
        return self.clock.has_passed(self.since, self.behaviour.start_s)

    def advance(self, containers: Sequence[Container], *, may_start: bool) -> Iterator[Container]:
        """Yield each container after at most one step, so that a watch sees every state."""
        # Unlike a kubelet, this backs off. A fake container may exit at once, again and again.
        if any(each.restarts_all and self._restart(each).reason != CRASHING for each in containers):
            yield from (each.reset(self.clock.now) for each in containers)
            return
        blocked = INITIALIZING if self.pod["spec"].get("initContainers") else CREATING
        for each in containers:
            if each.running is not None:
                after = self._run(each)
            elif each.terminated is not None or each.reason == CRASHING:
                after = self._restart(each)
            elif not self._is_startable(each) or (each.reason == RESTARTING_ALL and not may_start):
                after = each
            else:
                after = self._start(each) if may_start or each.has_run else each.wait(blocked)
            may_start &= not after.holds_up_start
            yield after

    def _is_startable(self, container: Container) -> bool:
        if container.reason == MISNAMED:
            return not _is_set_by_hand(self.pod, STATUS_FIELDS[container.role])
        return container.reason in STARTABLE

    def _start(self, container: Container) -> Container:
        if mistake := mistakes.in_image(container.spec):
            return container.wait(MISNAMED, mistake)
        if mistake := mistakes.in_user(self.pod, container.spec):
            return container.wait(MISCONFIGURED, mistake)
        if missing := first_missing(references.of_environment(container.spec), self.found):
            self.clock.look_in(MISSING_POLL_S, polls=True)
            return container.wait(MISCONFIGURED, missing)
        return self._probe(container.start(self.clock.now))

    def _run(self, container: Container) -> Container:
        seconds, code = self._work(container)
        if self.clock.has_passed(self._started_at(container), seconds):
            return container.exit(self.clock.now, code)
        if _is_set_by_hand(self.pod, STATUS_FIELDS[container.role]):
            return container if self.behaviour.ready is None else self._probe(container)
        if container.status.get("image") != container.spec["image"]:
            return container.exit(self.clock.now, 0).wait(CREATING)
        return self._probe(container)

    def _work(self, container: Container) -> tuple[float | None, int]:
        """The time for which a container runs (None = forever), and its exit code."""
        chosen = self.behaviour
        if program := self._program_of(container):
            if program.exit_code is not None:
                return 0.0, program.exit_code
            return chosen.exit_s, chosen.exit_code
        if container.role is Role.INIT:
            return chosen.init_exit_s, chosen.init_exit_code
        if container.role is not Role.APP:
            return None, 0
        if chosen.exit_s is None and container.policy != "Always":
            return chosen.work_s, chosen.exit_code
        return chosen.exit_s, chosen.exit_code

    def _probe(self, container: Container) -> Container:
        if container.role in {Role.INIT, Role.EPHEMERAL}:
            return container.probed(started=True, ready=False)
        since, chosen = self._started_at(container), self.behaviour.ready
        if program := self._program_of(container):
            ready = program.ready if chosen is None else chosen
            return container.probed(started=program.started, ready=program.started and ready)
        started, ready = (
            chosen is True or self._passes(container, probe, since) for probe in PROBES
        )
        started &= self.clock.has_passed(
            since, self.behaviour.delay_s(container.sleep_s("postStart"))
        )
        fails = chosen is False and container.role is Role.APP
        return container.probed(started=started, ready=started and ready and not fails)

    def _passes(self, container: Container, probe: str, since: datetime) -> bool:
        if mistakes.in_probe(container.spec, probe):
            return False
        return self.clock.has_passed(
            since, self.behaviour.delay_s(container.initial_delay_s(probe))
        )

    def _restart(self, container: Container) -> Container:
        """Start a container again, at once or after a pause, if its restart policy says so."""
        if container.is_finished:
            return container
        ended = container.terminated or container.last_exit or {}
        finished = time_of(ended, "finishedAt")
        if finished is None:
            return container if container.reason == CRASHING else self._start(container)
        restarts = container.status.get("restartCount", 0)
        ran_s = (finished - (time_of(ended, "startedAt") or finished)).total_seconds()
        first_s, most_s = BACK_OFF_S
        pause_s = min(first_s * 2 ** min(restarts - 1, 10), most_s)
        if restarts < 1 or ran_s >= STEADY_S or self.clock.has_passed(finished, pause_s):
            return self._start(container)
        if container.reason == CRASHING:
            return container
        return container.wait(CRASHING, f"back-off {pause_s:g}s restarting failed container")

    def _program_of(self, container: Container) -> Program | None:
        return self.program if self.program and self.program.container == container.name else None

    def _started_at(self, container: Container) -> datetime:
        return time_of(container.running or {}, "startedAt") or self.since


def _terminate(pod: Document, behaviour: Behaviour, clock: Clock) -> Action:
    """End the containers of a deleted pod: preStop, SIGTERM, and SIGKILL after the grace period."""
    grace_s = pod["metadata"].get("deletionGracePeriodSeconds", 0)
    running = [each for each in containers_of(pod) if each.running is not None]
    hooks_s = [behaviour.delay_s(each.sleep_s("preStop")) for each in running]
    stop_s = max(hooks_s) + behaviour.stop_s if running else 0
    # `deletionTimestamp` is the end of the grace period.
    began = datetime.fromisoformat(pod["metadata"]["deletionTimestamp"]) - timedelta(0, grace_s)
    if not clock.has_passed(began, min(stop_s, grace_s)):
        return clock.look
    return Report(stopped_status(pod, clock.now, killed=stop_s > grace_s))


def _is_outdated(pod: Document, status: Document, node_is_ready: bool) -> bool:
    """Whether a pod needs a new status although no container has changed."""
    seen = pod.get("status", {}).get("observedGeneration")  # absent before Kubernetes 1.34
    if status["phase"] in TERMINAL or seen not in {None, status.get("observedGeneration")}:
        return True
    has, due = (condition_status(each, "Ready") for each in (pod, {"status": status}))
    by_hand = _is_set_by_hand(pod, "conditions", 'k:{"type":"Ready"}', "status")
    return has != due and node_is_ready and not by_hand


def _is_set_by_hand(pod: Document, *path: str) -> bool:
    """Whether a user was the last to change a field of the status, as `managedFields` records."""
    for entry in pod["metadata"].get("managedFields") or ():
        fields = entry.get("fieldsV1") or {}
        for name in ("status", *path):
            fields = (fields or {}).get(name if name.startswith("k:") else f"f:{name}")
        if fields is not None and entry.get("manager") not in OWN_MANAGERS:
            return True
    return False


def _phase(pod: Document) -> str:
    return str(pod.get("status", {}).get("phase", "Pending"))
