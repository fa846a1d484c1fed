"""Explains the connections that a service has failed to make. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from conclave.tools.explore.model.progress import Sign
from conclave.tools.explore.objects.health import title_of
from conclave.tools.explore.objects.kinds import POD, SERVICE
from conclave.tools.explore.run.stuck.facts import StepEnd
from conclave.tools.explore.run.stuck.pods import images_hint
from conclave.tools.kube.client import Document
from conclave.tools.kube.stand_in.pod_network.failures import Failure
from conclave.tools.kube.stand_in.pod_network.records import selected_by

THROUGH_API: Final = re.compile(r"^(?:pods|services)/[^/]+/[^/]+/(exec|attach|portforward|proxy)")
OUTSIDE_HINT: Final = (
    "the operator reaches no other machine; start a mock as another service, and pass its address"
    " in the operator's 'env'"
)
LATE_HINT: Final = "if the operator only needs more time, wait for its result with an `expect`"


def connection_signs(end: StepEnd, *, has_other_sign: bool) -> Iterator[Sign]:
    """Yield a sign for each destination that will not become reachable by itself.

    A pod that is starting or stopping refuses connections too. So such a failure counts only if it
    has outlasted the last change of the objects, or if there is another sign.
    """
    for replica, failure in end.failures:
        is_lasting = has_other_sign or failure.time_ms > end.changed_ms
        if found := _explained(failure, end, is_lasting=is_lasting):
            yield Sign("connection", end.step, f"{replica} {found[0]}", found[1])
    last_attempts = {each.key: each for each in end.records if THROUGH_API.search(each.key)}
    for key, record in last_attempts.items():
        if record.outcome != "error":
            continue
        hint = "no command runs in a pod; if the operator has a setting that avoids this, use it"
        if "/proxy" in key:
            hint = images_hint(filter(end.is_fake, end.health.new_pods)) or LATE_HINT
        yield Sign("connection", end.step, f"{record.service} cannot reach {key}", hint)


def _explained(failure: Failure, end: StepEnd, *, is_lasting: bool) -> tuple[str, str] | None:
    """Return a clause and a hint; None = the failure is not a sign."""
    if failure.cause in ("outside", "unknown-name"):
        if end.health.is_confirmed or not is_lasting:  # such as a check for updates
            return None
        if failure.cause == "outside":
            return f"cannot connect to {failure.host}:{failure.port}", OUTSIDE_HINT
        hint = f"no Service or ready pod has this name, and {OUTSIDE_HINT}"
        return f"cannot resolve the name {failure.host}", hint
    target, pods = _target_of(failure.host, end)
    if target is None:  # it has been deleted
        return None
    text = f"cannot connect to {title_of(target)} on port {failure.port}"
    fake = filter(end.is_fake, pods)
    if failure.cause == "no-program" and (with_images := images_hint(fake)):
        return f"{text}: fake pods run no program", with_images
    if not is_lasting:
        return None
    if failure.cause == "refused":
        hint = "let the program in 'images' listen on that port, and not only on 127.0.0.1"
        return f"{text}: its program does not listen there", hint
    return f"{text}: no ready program is behind it", LATE_HINT


def _target_of(address: str, end: StepEnd) -> tuple[Document | None, list[Document]]:
    """Return the pod or the Service with an address, and the pods behind it."""
    pods = end.health.documents(POD)
    for pod in pods:
        if pod.get("status", {}).get("podIP") == address:
            return pod, [pod]
    for service in end.health.documents(SERVICE):
        if service["spec"].get("clusterIP") == address:
            return service, list(selected_by(service, pods))
    return None, []
