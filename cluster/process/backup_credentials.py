"""Holds the variables for backups in an object store, for a supervisor's workers alone.

The supervisor has them in a file without a name, in memory. A worker reads it through /proc before
each request, so a recorder gets new credentials without losing the changes that it holds. Each line
of the file is a JSON object, and later lines add to the first.

The programs that a supervisor runs for the user get none of them. Like the environment, this state
belongs to the process.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from conclave import syscalls
from conclave.cluster.model.location import is_object_url
from conclave.cluster.settings.bucket_variables import (
    OWN,
    SHARED,
    variables_for,
    with_absolute_paths,
)

SECRETS: Final = (
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_METADATA_ENDPOINT",
    *(name for name in OWN if name.startswith("AZURE_")),
)
Source = tuple[str, str]
"""The location, and the path at which a worker finds the variables for it."""


@dataclass
class _State:
    location: str | None = None
    descriptor: int | None = None
    expected: dict[str, dict[str, str]] = field(default_factory=dict)
    """At most one other location, and the variables that apply if it becomes the destination."""
    withheld: set[tuple[str, str]] = field(default_factory=set)
    """The names and values of all variables that the supervisor has had."""
    followed: Source | None = None
    """In a worker."""
    applied: dict[str, str] | None = None


_state = _State()


# The supervisor.


def withhold_for(location: str) -> None:
    """Call it with each `--backup-to`. The credentials stay withheld after a change of it."""
    if not is_object_url(location) or (
        location == _state.location and location not in _state.expected
    ):
        return
    _withhold(variables_for(location, os.environ))
    hold(variables_of(location))
    _state.location, _state.expected = location, {}


def variables_of(location: str) -> dict[str, str]:
    """The variables with which backups would go to a location."""
    if location in _state.expected:
        return _state.expected[location]
    found = source()
    return variables_for(location, _read(found[1]) if found else os.environ)


def hold(variables: Mapping[str, str]) -> None:
    """Replace the variables of the present destination, also for the workers that run."""
    _withhold(variables)
    descriptor = syscalls.memfd_create("conclave-variables")
    os.write(descriptor, _line(variables))
    if _state.descriptor is None:
        _state.descriptor = descriptor
    else:
        os.dup2(descriptor, _state.descriptor, inheritable=False)
        os.close(descriptor)


def expect(location: str, variables: Mapping[str, str]) -> None:
    """Keep variables until a change of the settings makes a location the destination."""
    _state.expected = {location: dict(variables)}


def source() -> Source | None:
    """The argument of `follow`; None = workers use the variables that they have inherited."""
    if _state.location is None:
        return None
    return _state.location, f"/proc/{os.getpid()}/fd/{_state.descriptor}"


def inheritable() -> dict[str, str]:
    """The variables of this process that a user's program may have."""
    return dict(each for each in os.environ.items() if each not in _state.withheld)


def of_caller(variables: Mapping[str, str]) -> dict[str, str]:
    """The same for the shell of a command, which may be the one that has started the supervisor.
    A shell with other credentials keeps its settings, such as the same region."""
    absolute = with_absolute_paths(variables, variables.get("PWD", "/"))
    shared = {name for name, _ in _state.withheld.intersection(absolute.items())}
    if any(name in variables and name not in shared for name in SECRETS):
        shared &= {*SECRETS}
    return {name: value for name, value in variables.items() if name not in shared}


def _withhold(variables: Mapping[str, str]) -> None:
    _state.withheld.update(each for each in variables.items() if each[0] not in SHARED)


# A worker.


def follow(followed: Source | None) -> None:
    """Use the supervisor's variables from now on."""
    _state.followed = followed
    catch_up()


def is_followed() -> bool:
    """Whether this process uses the variables of a supervisor."""
    return _state.followed is not None


def catch_up() -> None:
    """Make the supervisor's present variables those of this process."""
    if _state.followed is not None:
        location, path = _state.followed
        with suppress(OSError):  # the supervisor has exited
            if (variables := _read(path)) != _state.applied:
                _apply(location, variables)


def try_out(location: str, variables: Mapping[str, str]) -> None:
    """Use variables that the supervisor does not hold yet."""
    _state.followed = None
    _apply(location, variables)


def note(variables: Mapping[str, str]) -> None:
    """Add to the supervisor's variables, unless it has replaced them meanwhile."""
    if _state.followed is not None:
        with suppress(OSError), open(_state.followed[1], "a+b", buffering=0) as file:
            if _read(f"/proc/self/fd/{file.fileno()}") == _state.applied:
                file.write(_line(variables))


def _apply(location: str, variables: Mapping[str, str]) -> None:
    os.environ.update(variables)
    for name in variables_for(location, os.environ).keys() - variables.keys():
        os.environ.pop(name, None)
    _state.applied = dict(variables)


def _line(variables: Mapping[str, str]) -> bytes:
    return json.dumps(dict(variables)).encode() + b"\n"


def _read(path: str) -> dict[str, str]:
    with open(path, "rb") as file:
        lines = [json.loads(each) for each in file if each.endswith(b"\n")]
    return {name: value for each in lines for name, value in each.items()}
