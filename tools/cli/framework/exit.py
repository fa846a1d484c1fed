"""Exit codes, and the exception that carries them.

The codes are the same with and without `--json`. 2 is click's code for wrong usage, and 3 is what
LSB init scripts return for a program that is not running.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum

from conclave.cluster.model.hints import Hint


class Exit(IntEnum):
    """The exit codes of `conclave`."""

    DONE = 0
    FAILED = 1
    USAGE = 2
    NOT_RUNNING = 3
    TIMED_OUT = 4
    PARTLY_DONE = 5
    DEGRADED = 6
    """The cluster is unavailable. Scripts read the name as the `code` of an error."""
    CONFLICT = 7
    BUDGET = 10
    VIOLATED = 11
    VOID = 12
    ABORTED = 13
    NO_PROGRAM = 126
    NOT_FOUND = 127
    HUNG_UP = 129
    INTERRUPTED = 130
    PIPE_CLOSED = 141
    TERMINATED = 143


MEANINGS: Mapping[Exit, str] = {
    Exit.DONE: "success",
    Exit.FAILED: "the command failed",
    Exit.USAGE: "invalid usage, an invalid file, or an unknown node or service",
    Exit.NOT_RUNNING: "the cluster is unknown or not running, or no endpoint is reachable",
    Exit.TIMED_OUT: "the command timed out",
    Exit.PARTLY_DONE: "some nodes or requests failed; `conclave health`: degraded; "
    "`conclave diagnose` found a cause; `conclave snapshot save` had no quorum; "
    "`conclave snapshot verify` found a problem; `conclave kv restore` left something to do",
    Exit.DEGRADED: "the cluster is unavailable, for example because quorum is lost",
    Exit.CONFLICT: "the command conflicts with the cluster's current state",
    Exit.BUDGET: "a drill exceeded its budget",
    Exit.VIOLATED: "a drill or check found lost, duplicated or stale data; "
    "`conclave explore` reported a finding",
    Exit.VOID: "a drill, a check, `conclave explore` or `conclave snapshot verify` "
    "was inconclusive",
    Exit.ABORTED: "a drill was aborted, and its faults were removed",
    Exit.NO_PROGRAM: "`conclave run`: the file is not executable",
    Exit.NOT_FOUND: "`conclave run`: the command was not found",
    Exit.HUNG_UP: "the terminal was closed (SIGHUP)",
    Exit.INTERRUPTED: "interrupted by Ctrl-C (SIGINT)",
    Exit.PIPE_CLOSED: "the output pipe was closed, as in `conclave events -f | head -1`",
    Exit.TERMINATED: "terminated (SIGTERM)",
}


class Failure(Exception):
    """A command failed.

    Args:
        message: what failed.
        cause: the likely reason; several lines are possible.
        hint: what to do next. A string has only prose.
        data: facts for `--json`, for example the nodes that failed.
        socket_code: the code of the same error on the management socket; "" = it has none.
    """

    def __init__(
        self,
        message: str,
        *,
        code: Exit = Exit.FAILED,
        cause: str = "",
        hint: Hint | str = "",
        data: Mapping[str, object] | None = None,
        socket_code: str = "",
    ) -> None:
        super().__init__(message)
        self.message = message
        self.code = code
        self.cause = cause
        self.advice = Hint(hint)
        """The hint as a value. Code that passes it on, or extends it, uses this."""
        self.data = dict(data or {})
        self.socket_code = socket_code
        self.choices: list[str] = []
        """Complete commands of which the user chooses one. They replace `hint`."""

    @property
    def hint(self) -> str:
        """The hint as text, for people."""
        return str(self.advice)


class UsageMistake(Exception):
    """A usage error of code that runs without click. `Command` turns it into click's own."""
