"""The status of a fake pod. As in a kubelet, phase and conditions follow from its containers.
Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

from conclave.tools.kube.api import condition_status, conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.container import (
    KILLED,
    STATUS_FIELDS,
    TERMINATED,
    Container,
    Role,
    containers_of,
)
from conclave.tools.kube.fake_nodes.node import node_address, timestamp

TERMINAL: Final = frozenset({"Succeeded", "Failed"})


def phase_of(containers: Sequence[Container]) -> str:
    """Return the phase of a pod that is left alone. Sidecars do not count."""
    apps = _with_role(containers, Role.APP)
    if any(each.is_finished and each.exit_code for each in _with_role(containers, Role.INIT)):
        return "Failed"
    if not all(each.has_run for each in apps):
        return "Pending"
    return _outcome(apps) if all(each.is_finished for each in apps) else "Running"


def status_of(
    pod: Document, containers: Sequence[Container], now: datetime, address: str = ""
) -> Document:
    """Return the status of a pod with these containers. If they end the pod, its sidecars end too.

    Args:
        address: for the pod, if it has none; "" = its network is not set up yet.
    """
    phase = phase_of(containers)
    if phase in TERMINAL:
        containers = [_stop(each, now, killed=False) for each in containers]
    return _status(pod, containers, phase, now, address)


def stopped_status(pod: Document, now: datetime, *, killed: bool = False) -> Document:
    """Return the status of a pod that its node has ended.

    Args:
        killed: by SIGKILL, instead of SIGTERM.
    """
    before = containers_of(pod)
    after = [_stop(each, now, killed=killed) for each in before]
    if _is_initialized(before):
        after = [
            each if each.has_run else each.exit(now, KILLED, "ContainerStatusUnknown")
            for each in after
        ]
    return _status(pod, after, _outcome(_with_role(after, Role.APP)), now, "")


def exited_status(pod: Document, now: datetime, code: int, only: str | None = None) -> Document:
    """Return the status of a pod whose app containers have just ended, and may be restarted.

    Args:
        only: the name of the container, if the others go on.
    """
    containers = containers_of(pod)
    for number, each in enumerate(containers):
        if each.role is Role.APP and each.running is not None and only in (None, each.name):
            containers[number] = each.exit(now, code)
    return status_of(pod, containers, now)


def failed_status(
    pod: Document, now: datetime, reason: str, message: str, *, killed: bool = False
) -> Document:
    """Return the status of a pod that its node has ended and failed, whatever its exit codes."""
    status = stopped_status(pod, now, killed=killed)
    containers = containers_of(pod | {"status": status})
    return _status(pod, containers, "Failed", now, "") | {"reason": reason, "message": message}


def evicted_status(pod: Document, now: datetime) -> Document:
    """Return the status of a pod that its node has evicted, as for lack of memory."""
    message = "The node was low on resource: memory."
    status = failed_status(pod, now, "Evicted", message, killed=True)
    status["conditions"].append(
        condition(pod, now, "DisruptionTarget", True, "TerminationByKubelet", message)
    )
    # With containers, `kubectl get pods` would show their state instead of the reason.
    return status | {"containerStatuses": []}


def condition(
    pod: Document, now: datetime, kind: str, holds: bool, reason: str = "", message: str = ""
) -> Document:
    """Return a condition of a pod. Its time changes only with its status."""
    before = conditions_of(pod).get(kind, {})
    since = before.get("lastTransitionTime") if before.get("status") == str(holds) else None
    return {
        "type": kind,
        "status": str(holds),
        "reason": reason,
        "message": message,
        "lastTransitionTime": since or timestamp(now),
    }


def _stop(container: Container, now: datetime, *, killed: bool) -> Container:
    """End a container. A server exits with 0 after SIGTERM, and unfinished work fails."""
    if container.running is not None:
        serves = container.policy == "Always" and container.role is not Role.INIT
        return container.exit(now, KILLED if killed else 0 if serves else TERMINATED)
    if container.terminated is None and container.last_exit is not None:
        return container.give_up()
    return container


def _outcome(apps: Sequence[Container]) -> str:
    return "Succeeded" if all(each.exit_code == 0 for each in apps) else "Failed"


def _with_role(containers: Sequence[Container], *roles: Role) -> list[Container]:
    return [each for each in containers if each.role in roles]


def _is_initialized(containers: Sequence[Container]) -> bool:
    began = any(each.has_run for each in _with_role(containers, Role.APP))
    return began or not any(each.holds_up_start for each in containers)


def _status(
    pod: Document, containers: Sequence[Container], phase: str, now: datetime, address: str
) -> Document:
    before, host = pod.get("status", {}), node_address(pod["spec"].get("nodeName", ""))
    status: Document = {"phase": phase, "startTime": before.get("startTime") or timestamp(now)}
    if host and not before.get("hostIP"):
        status |= {"hostIP": host, "hostIPs": [{"ip": host}]}
    own = host if pod["spec"].get("hostNetwork") else address
    if own and not before.get("podIP"):
        status |= {"podIP": own, "podIPs": [{"ip": own}]}
    if "generation" in pod["metadata"]:
        status["observedGeneration"] = pod["metadata"]["generation"]
    for each in containers:
        if each.status:
            status.setdefault(STATUS_FIELDS[each.role], []).append(each.status)
    has_network = bool(address) or any(each.has_run for each in containers)
    status["conditions"] = [
        condition(pod, now, "PodScheduled", True),
        condition(pod, now, "PodReadyToStartContainers", has_network and phase not in TERMINAL),
        *_conditions(pod, containers, phase, now),
    ]
    return status


def _conditions(
    pod: Document, containers: Sequence[Container], phase: str, now: datetime
) -> Iterator[Document]:
    """Yield Initialized, ContainersReady and Ready."""
    if _is_initialized(containers):
        reason = "PodCompleted" if phase == "Succeeded" else ""
        yield condition(pod, now, "Initialized", True, reason)
    else:
        names = " ".join(each.name for each in containers if each.holds_up_start)
        message = f"containers with incomplete status: [{names}]"
        yield condition(pod, now, "Initialized", False, "ContainersNotInitialized", message)
    serving = _with_role(containers, Role.SIDECAR, Role.APP)
    reason = message = ""
    if phase in TERMINAL:
        reason = "PodCompleted" if phase == "Succeeded" else "PodFailed"
    elif names := " ".join(each.name for each in serving if not each.status.get("ready")):
        reason, message = "ContainersNotReady", f"containers with unready status: [{names}]"
    yield condition(pod, now, "ContainersReady", not reason, reason, message)
    gates = [each["conditionType"] for each in pod["spec"].get("readinessGates") or ()]
    if not reason and any(condition_status(pod, each) != "True" for each in gates):
        reason = "ReadinessGatesNotReady"
    yield condition(pod, now, "Ready", not reason, reason, message)
