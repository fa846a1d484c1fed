"""Errors of a drill file or a scenario, and of its steps.

They derive from `ClusterError`, so commands report them like all other errors.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar

from conclave.cluster.model.errors import ClusterError


class BadDrill(ClusterError):
    """The drill file is invalid, or a step cannot work on this cluster."""

    code: ClassVar[str] = "bad-drill"
    exit_code: ClassVar[int] = 2

    def __init__(self, message: str, *, subject: str | None = None, **more: Any) -> None:
        """The message begins with `subject`, which names the wrong value if it has no path."""
        super().__init__(f"{subject}: {message}" if subject else message, **more)
        self.problem = message
        """The message without the file, the line and the subject."""


def add_position(error: ClusterError, file: str, line: int) -> None:
    """Let an error begin with `file:line: `."""
    error.message = f"{file}:{line}: {error.message}"
    error.args = (error.message,)
    error.data |= {"file": file, "line": line}


class StepFailed(ClusterError):
    """A step failed or had no effect. The drill is aborted."""

    code: ClassVar[str] = "step-failed"
    exit_code: ClassVar[int] = 13


class ExecFailed(ClusterError):
    """A command of the drill failed. The message has the end of its output.

    Args:
        ending: such as `exit code 1`; "" = the message says no more than that.
        output: all its lines.
        is_cut: the first lines were dropped, because there are too many.
    """

    code: ClassVar[str] = "exec-failed"
    exit_code: ClassVar[int] = 11

    def __init__(
        self,
        message: str,
        *,
        ending: str = "",
        output: Sequence[str] = (),
        is_cut: bool = False,
        **more: Any,
    ) -> None:
        super().__init__(message, **more)
        self.ending, self.output, self.is_cut = ending or message, output, is_cut


class ExecNotRun(ExecFailed):
    """A command of the drill was not found, or is not executable."""


class ExecKilled(ExecFailed):
    """A command of the drill timed out."""
