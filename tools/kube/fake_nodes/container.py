"""One container of a fake pod, and the states that a kubelet reports for it. Pure.

A container is waiting, then running, then terminated. If its restart policy says so, it runs again,
perhaps after waiting in CrashLoopBackOff.

A user may have set the status by hand, so each of its fields may be missing.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime
from enum import Enum
from hashlib import sha256
from typing import Any, Final, NamedTuple

from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.mistakes import IMAGE
from conclave.tools.kube.fake_nodes.node import time_of, timestamp

CREATING: Final = "ContainerCreating"
INITIALIZING: Final = "PodInitializing"
MISCONFIGURED: Final = "CreateContainerConfigError"
MISNAMED: Final = "InvalidImageName"
MISREAD: Final = "BadAnnotation"
CRASHING: Final = "CrashLoopBackOff"
RESTARTING_ALL: Final = "RestartingAllContainers"
TERMINATED: Final = 143
"""The exit code after SIGTERM."""
KILLED: Final = 137
"""The exit code after SIGKILL."""


class Role(Enum):
    """The kinds of containers in a pod."""

    INIT = "init"
    SIDECAR = "sidecar"
    APP = "app"
    EPHEMERAL = "ephemeral"


STATUS_FIELDS: Final = {
    Role.INIT: "initContainerStatuses",
    Role.SIDECAR: "initContainerStatuses",
    Role.APP: "containerStatuses",
    Role.EPHEMERAL: "ephemeralContainerStatuses",
}


class Program(NamedTuple):
    """The state of the local program that stands in for a container's image."""

    container: str
    started: bool = False
    ready: bool = False
    exit_code: int | None = None
    is_running: bool = False


@dataclass(frozen=True, slots=True)
class Container:
    """The spec and the status of a container."""

    spec: Document
    role: Role
    policy: str
    """Its own restart policy, or that of the pod."""
    status: Document
    """Empty = none was reported yet."""
    pod_uid: str

    @property
    def name(self) -> str:
        """Unique in the pod."""
        return str(self.spec["name"])

    @property
    def waiting(self) -> Document | None:
        """Reason and message; None = it is in another state."""
        return self._part("state", "waiting")

    @property
    def running(self) -> Document | None:
        """The time of its start; None = it is in another state."""
        return self._part("state", "running")

    @property
    def terminated(self) -> Document | None:
        """Exit code and times; None = it is in another state."""
        return self._part("state", "terminated")

    @property
    def last_exit(self) -> Document | None:
        """The end of its previous run; None = there was none."""
        return self._part("lastState", "terminated")

    @property
    def reason(self) -> str:
        """Why it waits; "" = it does not."""
        return str((self.waiting or {}).get("reason", "")) if self.status else CREATING

    @property
    def has_run(self) -> bool:
        """Whether it was ever started."""
        return any(each is not None for each in (self.running, self.terminated, self.last_exit))

    @property
    def exit_code(self) -> int | None:
        """None = it is not terminated."""
        return None if self.terminated is None else int(self.terminated.get("exitCode", 0))

    @property
    def is_finished(self) -> bool:
        """Whether it has ended, and is not restarted."""
        code = self.exit_code
        if code is None or self.restarts_all:
            return False
        if self.role is Role.EPHEMERAL or (self.role is Role.INIT and code == 0):
            return True
        if self._rule_for(code):
            return False
        return self.policy == "Never" or (self.policy == "OnFailure" and code == 0)

    @property
    def restarts_all(self) -> bool:
        """Whether it has ended with a code at which its rules restart the whole pod."""
        ended = self.last_exit if self.reason == CRASHING else self.terminated
        rule = {} if ended is None else self._rule_for(ended.get("exitCode", 0))
        return rule.get("action") == "RestartAllContainers"

    @property
    def holds_up_start(self) -> bool:
        """Whether the containers after it have to wait for it."""
        if self.role is Role.SIDECAR:
            return not self.status.get("started")
        return self.role is Role.INIT and self.exit_code != 0

    def initial_delay_s(self, probe: str) -> float:
        """The time from its start to the first run of a probe, such as `readinessProbe`."""
        return float((self.spec.get(probe) or {}).get("initialDelaySeconds", 0))

    def sleep_s(self, hook: str) -> float:
        """The time for which a hook, such as `preStop`, sleeps."""
        action = (self.spec.get("lifecycle") or {}).get(hook) or {}
        return float((action.get("sleep") or {}).get("seconds", 0))

    def wait(self, reason: str, message: str = "") -> Container:
        """Return a copy in the state waiting."""
        waiting = {"reason": reason} | ({"message": message} if message else {})
        return self if waiting == self.waiting else self._enter({"waiting": waiting})

    def start(self, now: datetime) -> Container:
        """Return a copy in the state running, before its probes have passed."""
        restarts = self.status.get("restartCount", 0) + self.has_run
        return self._enter(
            {"running": {"startedAt": timestamp(now)}},
            image=self.spec["image"],
            imageID=_image_id(self.spec["image"]),
            containerID="fake://" + _digest(f"{self.pod_uid}/{self.name}/{restarts}"),
            restartCount=restarts,
        )

    def probed(self, *, started: bool, ready: bool) -> Container:
        """Return a copy with these results of its probes."""
        return replace(self, status=self.status | {"started": started, "ready": ready})

    def exit(self, now: datetime, code: int, reason: str = "") -> Container:
        """Return a copy in the state terminated."""
        began = time_of(self.running or {}, "startedAt") or now
        ended = {
            "exitCode": code,
            "reason": reason or ("Error" if code else "Completed"),
            "startedAt": timestamp(began),
            "finishedAt": timestamp(now),
            "containerID": self.status.get("containerID", ""),
        }
        return self._enter({"terminated": ended}, ready=self.role is Role.INIT and code == 0)

    def reset(self, now: datetime) -> Container:
        """Return a copy that waits for its turn in a restart of the whole pod."""
        if self.role is Role.EPHEMERAL or not self.has_run:
            return self
        ended = self if self.running is None else self.exit(now, KILLED, RESTARTING_ALL)
        return ended.wait(RESTARTING_ALL)

    def give_up(self) -> Container:
        """Return a copy that is terminated as at its last exit, because no restart will come."""
        return self._enter({"terminated": self.last_exit})

    def _rule_for(self, code: int) -> Document:
        """The first restart rule that matches an exit code; empty = none does."""
        rules: list[Document] = self.spec.get("restartPolicyRules") or []
        for rule in rules:
            codes = rule.get("exitCodes")
            if codes and (code in (codes.get("values") or ())) == (codes["operator"] == "In"):
                return rule
        return {}

    def _enter(self, state: Document, **changes: Any) -> Container:
        new = {"name": self.name, "image": self.spec["image"], "imageID": "", "restartCount": 0}
        status = new | self.status | {"state": state, "started": False, "ready": False}
        if self.terminated is not None:
            status["lastState"] = {"terminated": self.terminated}
        return replace(self, status=status | changes)

    def _part(self, field: str, state: str) -> Document | None:
        found: Document | None = (self.status.get(field) or {}).get(state)
        return found


def containers_of(pod: Document) -> list[Container]:
    """Return all containers of a pod, in the order in which they start."""
    spec, status = pod["spec"], pod.get("status", {})
    roles = [
        *(
            (each, Role.SIDECAR if each.get("restartPolicy") == "Always" else Role.INIT)
            for each in spec.get("initContainers") or ()
        ),
        *((each, Role.APP) for each in spec["containers"]),
        *((each, Role.EPHEMERAL) for each in spec.get("ephemeralContainers") or ()),
    ]
    reported = {
        (field, each["name"]): each
        for field in STATUS_FIELDS.values()
        for each in status.get(field) or ()
    }
    return [
        Container(
            each,
            role,
            each.get("restartPolicy") or spec.get("restartPolicy", "Always"),
            reported.get((STATUS_FIELDS[role], each["name"]), {}),
            pod["metadata"].get("uid", ""),
        )
        for each, role in roles
    ]


def _image_id(image: str) -> str:
    """Return REPOSITORY@DIGEST. Each name of an image has a digest of its own."""
    parts = IMAGE.fullmatch(image)
    assert parts is not None  # a container with an invalid image name never starts
    return f"{parts['repository']}@{parts['digest'] or 'sha256:' + _digest(image)}"


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()
