"""The log of a fake container: the lines of an annotation, printed at each of its starts. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.fake_behaviour import PREFIX, annotations_of

FIELDS: Final = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
EPOCH: Final = "1970-01-01T00:00:00Z"
"""For a status that was set by hand, without a time."""


def log_of(pod: Document, container: str, options: Mapping[str, str]) -> bytes:
    """Return what a kubelet answers to a request for a log.

    Args:
        options: the query of the request, such as `tailLines`.

    Raises:
        KubeError: the container has no such run.
    """
    run = _run_of(pod, container, previous=options.get("previous") == "true")
    lines = annotations_of(pod).get(f"{PREFIX}logs", "").splitlines()
    lines = lines[max(len(lines) - int(options.get("tailLines", len(lines))), 0) :]
    if options.get("timestamps") == "true":
        time = (run.get("startedAt") or EPOCH).replace("Z", ".000000000Z")
        lines = [f"{time} {line}" for line in lines]
    log = "".join(f"{line}\n" for line in lines).encode()
    return log[: int(options.get("limitBytes", len(log)))]


def _run_of(pod: Document, container: str, *, previous: bool) -> Document:
    statuses = (each for field in FIELDS for each in pod["status"].get(field) or ())
    status: Document = next((each for each in statuses if each["name"] == container), {})
    state, last = status.get("state") or {}, (status.get("lastState") or {}).get("terminated")
    run: Document | None = last if previous else state.get("running", state.get("terminated", last))
    if run is None:
        named = f'container "{container}" in pod "{pod["metadata"]["name"]}"'
        raise KubeError(
            f"{named} has no previous run" if previous else f"{named} is waiting to start"
        )
    return run
