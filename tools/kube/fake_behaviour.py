"""Reads from a pod's annotations how its fake containers behave. Pure.

Fake nodes start no containers. They only report the states that these annotations ask for:

conclave/start-after: 5s        the first container starts after this time
conclave/init-exit-after: 5s    each init container ends after this time
conclave/init-exit-code: "1"    with this code
conclave/exit-after: 10s        the app containers end after this time, again after each restart
conclave/exit-code: "1"         with this code
conclave/ready: "false"         their readiness probe fails
conclave/stop-after: 5s         they need this time after SIGTERM
conclave/evict-after: 30s       their node evicts the pod
conclave/logs: some text        `kubectl logs` prints this
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from difflib import get_close_matches
from typing import Any, Final

from conclave.duration import parse_duration
from conclave.spelling import meant
from conclave.tools.kube.client import Document

PREFIX: Final = "conclave/"
WORK_S: Final = 2.0
"""Default run time of an app container whose restart policy is not Always, as in a job."""
EXIT_CODE_MAX: Final = 255


class BadAnnotation(ValueError):
    """An annotation has a value that cannot be read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Behaviour:
    """The annotations of one pod."""

    start_s: float = 0.0
    init_exit_s: float = 1.0
    init_exit_code: int = 0
    exit_s: float | None = None
    """None = `work_s`, or forever with the restart policy Always."""
    work_s: float = WORK_S
    exit_code: int = 0
    ready: bool | None = None
    """None = after the initial delay of the probe."""
    stop_s: float = 0.0
    evict_s: float | None = None
    """None = never."""
    logs: str = ""
    has_delays: bool = True
    """Whether initial delays of probes and sleeps of hooks take their time."""

    def delay_s(self, seconds: float) -> float:
        """Return the time that such a delay or sleep takes."""
        return seconds if self.has_delays else 0.0


AT_ONCE: Final = Behaviour(init_exit_s=0.0, work_s=0.0, has_delays=False)


def _seconds(text: str) -> float:
    return parse_duration(text) / 1e3


def _exit_code(text: str) -> int:
    if not (text.isdecimal() and int(text) <= EXIT_CODE_MAX):
        raise ValueError(f"must be a number from 0 to {EXIT_CODE_MAX}, not {text!r}")
    return int(text)


def _boolean(text: str) -> bool:
    if text not in {"true", "false"}:
        raise ValueError(f"must be true or false, not {text!r}")
    return text == "true"


ANNOTATIONS: Final[Mapping[str, tuple[str, Callable[[str], Any]]]] = {
    "start-after": ("start_s", _seconds),
    "init-exit-after": ("init_exit_s", _seconds),
    "init-exit-code": ("init_exit_code", _exit_code),
    "exit-after": ("exit_s", _seconds),
    "exit-code": ("exit_code", _exit_code),
    "ready": ("ready", _boolean),
    "stop-after": ("stop_s", _seconds),
    "evict-after": ("evict_s", _seconds),
    "logs": ("logs", str),
}
"""By name: the field of `Behaviour`, and the function that reads the value."""


def annotations_of(thing: Document) -> Mapping[str, str]:
    """Return all annotations of an object, also those of other programs."""
    return thing["metadata"].get("annotations") or {}


def behaviour_of(pod: Document, *, at_once: bool = False) -> Behaviour:
    """Read the annotations of a pod. An empty one counts as absent.

    Args:
        at_once: only annotations make the pod take time.

    Raises:
        BadAnnotation: one of them cannot be read; with its name and a correct form.
    """
    given = {}
    for name, (field, read) in ANNOTATIONS.items():
        if text := annotations_of(pod).get(PREFIX + name):
            try:
                given[field] = read(text)
            except ValueError as error:
                raise BadAnnotation(f"{PREFIX}{name}: {error}") from error
    return replace(AT_ONCE if at_once else Behaviour(), **given)


def without_effect(pod: Document) -> Iterator[str]:
    """Yield a message for each annotation or label that is meant for fake nodes but does nothing,
    for example because it is misspelled."""
    known, given = [PREFIX + name for name in ANNOTATIONS], annotations_of(pod)
    for key in given:
        if key not in known and _is_meant_for_us(key):
            name = key.rpartition("/")[2]
            close = name if name in ANNOTATIONS else meant(name, ANNOTATIONS)
            advice = f"did you mean {PREFIX}{close}?" if close else f"use {', '.join(known)}"
            yield f"unknown annotation {key}: {advice}"
    for key in pod["metadata"].get("labels") or ():
        if key in known:
            yield f"{key} must be an annotation, not a label"
    spec = pod["spec"]
    usual = spec.get("restartPolicy", "Always")
    endless = all(each.get("restartPolicy", usual) == "Always" for each in spec["containers"])
    if endless and f"{PREFIX}exit-code" in given and not given.get(f"{PREFIX}exit-after"):
        yield f"{PREFIX}exit-code has no effect unless a container exits: add {PREFIX}exit-after"
    if all(each.get("restartPolicy") == "Always" for each in spec.get("initContainers") or ()):
        for key in known:
            if key in given and key.startswith(f"{PREFIX}init-"):
                yield f"{key} has no effect: the pod has no init container that exits"


def outside_template(workload: Document) -> Iterator[str]:
    """Yield a message for each annotation that is meant for fake nodes, and that only the workload
    has. Helm charts often put common annotations in both places."""
    template = workload["spec"].get("jobTemplate", workload)["spec"]["template"]
    of_pods = (template.get("metadata") or {}).get("annotations") or {}
    for key in annotations_of(workload):
        if key not in of_pods and _is_meant_for_us(key):
            yield (
                f"{key} has no effect on the workload itself: move it to the pod template's "
                "annotations"
            )


def _is_meant_for_us(key: str) -> bool:
    """Whether a key has our prefix, or one of our names after a similar prefix."""
    prefix, _, name = key.lower().rpartition("/")
    similar = get_close_matches(f"{prefix}/", [PREFIX], cutoff=0.75)
    return f"{prefix}/" == PREFIX or (name in ANNOTATIONS and bool(similar))
