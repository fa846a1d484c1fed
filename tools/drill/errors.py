"""Errors that keep a drill from measuring. `tools.scenario.errors` has those of files and steps."""

from __future__ import annotations

from typing import ClassVar

from conclave.cluster.model.errors import ClusterError


class NotSteady(ClusterError):
    """The cluster was not steady before the first step. Nothing was done to it."""

    code: ClassVar[str] = "not-steady"
    exit_code: ClassVar[int] = 12


class NoLoad(ClusterError):
    """No endpoint responds to the built-in workload, or its process has exited."""

    code: ClassVar[str] = "no-load"
    exit_code: ClassVar[int] = 12
