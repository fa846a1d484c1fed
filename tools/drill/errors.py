"""Errors that keep a drill from measuring. `tools.scenario.errors` has those of files and steps."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from conclave.cluster.model.errors import ClusterError


class NotSteady(ClusterError):
    """The cluster was not steady before the first step. Nothing was done to it."""

    code: ClassVar[str] = "not-steady"
    exit_code: ClassVar[int] = 12


class NoLoad(ClusterError):
    """No endpoint responds to the built-in workload, or its process has exited."""

    code: ClassVar[str] = "no-load"
    exit_code: ClassVar[int] = 12


if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Serve the old names of classes and functions that have moved."""
        from conclave.old_names import moved_name

        return moved_name(__name__, name)
