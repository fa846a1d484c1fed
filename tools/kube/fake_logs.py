"""The log of a container on a fake node.

A fake container prints the lines of an annotation at each of its starts. A program that stands in
for an image has a file.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.fake_behaviour import PREFIX, annotations_of
from conclave.tools.kube.images import log_path, stand_in_name

FIELDS: Final = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
EPOCH: Final = "1970-01-01T00:00:00Z"
"""For a status that was set by hand, without a time."""


def log_pieces(
    pod: Document, container: str, options: Mapping[str, str], files: PlaneFiles
) -> Iterator[bytes]:
    """Return what a kubelet answers to a request for the log of a container.

    An empty piece means that a followed log has nothing new.

    Args:
        options: the query of the request, such as `tailLines`.

    Raises:
        KubeError: the container has no such run.
    """
    run, restarts = _run_of(pod, container, options)
    uid = pod["metadata"].get("uid", "")
    path = log_path(files, uid, container, restarts)
    try:
        content = path.read_bytes()
    except FileNotFoundError:  # the container is fake
        lines = annotations_of(pod).get(f"{PREFIX}logs", "").splitlines()
        return iter([_selected([f"{line}\n".encode() for line in lines], run, options)])
    first = _selected(content.splitlines(keepends=True), run, options)
    if options.get("follow") != "true" or "finishedAt" in run or "limitBytes" in options:
        return iter([first])
    return chain([first], _followed(path, len(content), files.stand_ins / stand_in_name(uid)))


def _followed(path: Path, offset: int, directory: Path) -> Iterator[bytes]:
    """The stand-in's directory exists until its program exits, and a moment after the log."""
    has_run = False
    with suppress(FileNotFoundError):
        while True:
            is_running = directory.exists()
            with open(path, "rb") as file:
                file.seek(offset if offset <= path.stat().st_size else 0)
                piece, offset = file.read(), file.tell()
            yield piece
            if not is_running and (has_run or offset):
                return
            has_run |= is_running


def _selected(lines: list[bytes], run: Document, options: Mapping[str, str]) -> bytes:
    lines = lines[max(len(lines) - int(options.get("tailLines", len(lines))), 0) :]
    if options.get("timestamps") == "true":
        time = (run.get("startedAt") or EPOCH).replace("Z", ".000000000Z ").encode()
        lines = [time + line for line in lines]
    log = b"".join(lines)
    return log[: int(options.get("limitBytes", len(log)))]


def _run_of(pod: Document, container: str, options: Mapping[str, str]) -> tuple[Document, int]:
    """Return the state of the run that is asked for, and the number of restarts before it."""
    previous = options.get("previous") == "true"
    statuses = (each for field in FIELDS for each in pod["status"].get(field) or ())
    status: Document = next((each for each in statuses if each["name"] == container), {})
    state, last = status.get("state") or {}, (status.get("lastState") or {}).get("terminated")
    present = state.get("running", state.get("terminated"))
    run: Document | None = last if previous or present is None else present
    if run is None:
        named = f'container "{container}" in pod "{pod["metadata"]["name"]}"'
        raise KubeError(
            f"{named} has no previous run" if previous else f"{named} is waiting to start"
        )
    return run, status.get("restartCount", 0) - (previous and present is not None)
