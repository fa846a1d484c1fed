"""Errors of the supervisor and its clients, and their form on the management socket.

An error has a stable `code` for programs, the `exit_code` of the command, a message that says what
failed, a hint with the next command, and data. The supervisor sends it as a JSON document; the
client turns the document back into the same class.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from conclave.cluster.model.hints import Hint

USER_NAME_EMPTY = "user name is empty"
"""The end of etcd's answer to a client that names no user while authentication is on."""


class ClusterError(Exception):
    """Base class. On its own: an unexpected failure."""

    code: ClassVar[str] = "failed"
    exit_code: ClassVar[int] = 1

    def __init__(
        self, message: str, *, hint: Hint | str = "", data: dict[str, Any] | None = None
    ) -> None:
        """A `hint` that is a string has only prose."""
        super().__init__(message)
        self.message = message
        self.advice = Hint(hint)
        """The hint as a value. Code that passes it on, or extends it, uses this."""
        self.data = data or {}

    @property
    def hint(self) -> str:
        """The hint as text, for people."""
        return str(self.advice)

    def document(self) -> dict[str, Any]:
        """The error as the management API answers it."""
        return {
            "code": self.code,
            "message": self.message,
            "hint": self.hint,
            "hint_parts": self.advice.document(),
            "data": self.data,
        }


class Forbidden(ClusterError):
    """The management socket serves only the user that started the supervisor, and root."""

    code = "forbidden"


class StartFailed(ClusterError):
    """The supervisor or a node exited before the cluster was ready."""

    code = "start-failed"


class BadRequest(ClusterError):
    """An unknown command, an unknown parameter, or a selector or condition that is invalid."""

    code = "bad-request"
    exit_code = 2


class Outdated(BadRequest):
    """The supervisor lacks a command or a parameter, as after an upgrade without a restart."""


class NotExact(BadRequest):
    """The state that was asked for is not known exactly, so nothing was changed; data:
    `candidates`, the nearest states that are."""

    code = "not-exact"

    @classmethod
    def among(cls, what: str, why: str, candidates: Sequence[Mapping[str, Any]]) -> NotExact:
        """The error with a hint that has the options of each `Candidate`."""
        choices = map(options_of, candidates)
        hint = f"use {', or '.join(choices)}" if candidates else "use --rev N, or a snapshot"
        return cls(what, hint=hint, data={"cause": why, "candidates": [*candidates]})


def options_of(candidate: Mapping[str, Any]) -> str:
    """The options that choose a `Candidate`."""
    options = {"source": "--from", "history": "--history", "revision": "--rev"}
    return " ".join(
        f"{word} {candidate[name]}" for name, word in options.items() if candidate[name]
    )


class NotRunning(ClusterError):
    """No supervisor is running for this cluster."""

    code = "not-running"
    exit_code = 3


class NoCluster(NotRunning):
    """The cluster neither runs nor has data."""


class Unreachable(NotRunning):
    """The supervisor is running, but none of its sockets is reachable."""

    code = "unreachable"


class NoSuchNode(ClusterError):
    """No node matches a selector; data: `selector`, `nodes`."""

    code = "no-such-node"
    exit_code = 2


class NoLeader(NoSuchNode):
    """The selector `leader` matches no node, because the cluster has no leader now."""

    code = "no-leader"
    exit_code = 6


class WaitTimeout(ClusterError):
    """Timed out waiting for a condition; data: `condition`, `status`."""

    code = "timeout"
    exit_code = 4


class PartlyDone(ClusterError):
    """Some of the nodes failed; data: `done` and `failed` (name → reason)."""

    code = "partly-done"
    exit_code = 5


class Degraded(ClusterError):
    """The cluster is unavailable for this command, which needs a quorum or a leader. The name is
    unrelated to the health `degraded`."""

    code = "degraded"
    exit_code = 6


class Unsafe(Degraded):
    """A fault was refused, because other clients depend on the cluster."""

    code = "unsafe"


class OutcomeUnknown(Degraded):
    """A write got no response, so it may or may not have been committed. It was not retried."""

    code = "outcome-unknown"


class NotReady(Degraded):
    """A learner has not caught up yet."""

    code = "not-ready"


class Inconsistent(ClusterError):
    """Members have different keys at the same revision; data: `revision`, `hashes`."""

    code = "inconsistent"


class Conflict(ClusterError):
    """The resource already exists, is already running, or belongs to another user."""

    code = "conflict"
    exit_code = 7


class Held(Conflict):
    """Another supervisor owns the directory; data: `directory`, `pid`."""

    code = "held"


class PortHeld(Conflict):
    """Another program is using one of the cluster's ports; data: `port`, `pid`, `program` where
    known."""

    code = "port-held"


class Stopping(Conflict):
    """The cluster is being stopped; no more nodes can be started."""

    code = "stopping"


class Interrupted(ClusterError):
    """The caller has interrupted an operation; data: what was done."""

    code = "interrupted"

    def __init__(self, message: str = "interrupted: nothing was changed", **more: Any) -> None:
        super().__init__(message, **more)


class InvariantViolated(Exception):
    """A state that cannot occur has occurred; the process must end."""


def _classes_by_code(root: type[ClusterError]) -> dict[str, type[ClusterError]]:
    """Only a class that defines a code stands for it, not the subclasses that inherit it."""
    found = {root.code: root} if "code" in vars(root) else {}
    for child in root.__subclasses__():
        found.update(_classes_by_code(child))
    return found


def error_from(document: dict[str, Any]) -> ClusterError:
    """The error that an error document describes. An unknown code becomes a `ClusterError`.

    Tracebacks show the log lines of its data.
    """
    kind = _classes_by_code(ClusterError).get(str(document.get("code")), ClusterError)
    error = kind(
        str(document.get("message", "the supervisor failed")),
        hint=Hint.from_document(document.get("hint_parts", ())),
        data=dict(document.get("data") or {}),
    )
    if isinstance(log := error.data.get("log"), list) and log:
        error.add_note("\n".join(["last log lines:", *map(str, log)]))
    return error
