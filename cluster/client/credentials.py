"""Gives a new or a running supervisor the variables of this process for an object store."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Any

from conclave.cluster.host.systemd import child_environment
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.location import is_object_url
from conclave.cluster.settings.bucket_variables import variables_for, with_absolute_paths
from conclave.cluster.settings.config import ClusterConfig


def environment_for(config: ClusterConfig, held: Mapping[str, str] | None) -> dict[str, str]:
    """The environment of a new supervisor. `held` are the variables of its predecessor."""
    environment = child_environment() | _own(config.seed_path)
    for name in variables_for(config.backup_to, environment):
        del environment[name]
    return environment | dict(_own(config.backup_to) if held is None else held)


def offer(location: str, call: Callable[[str, dict[str, Any]], object]) -> list[str]:
    """Send them to a running supervisor, and return a warning if it has not taken them.

    That is not an error, because the shell may have its variables for another purpose.
    """
    try:
        if is_object_url(location):
            call("snapshot.credentials", {"location": location, "variables": _own(location)})
    except ClusterError as error:
        return [
            f"the supervisor keeps its credentials; with those of this command, {error.message}"
        ]
    return []


def _own(location: str) -> dict[str, str]:
    """The supervisor has another working directory."""
    variables = variables_for(location, os.environ)
    try:
        return with_absolute_paths(variables, os.getcwd())
    except FileNotFoundError:  # the directory is deleted
        return variables
