"""Keeps the credentials of backups in S3 from the programs that a supervisor runs for the user.

The supervisor has them as variables, because its workers need them. Like the environment, the list
of withheld variables belongs to the process.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from conclave.cluster.model.location import is_object_url

PREFIX: Final = "AWS_"
SECRETS: Final = (
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_METADATA_ENDPOINT",
)
_withheld: Final[dict[str, str]] = {}


def withhold_for(location: str) -> None:
    """Call it with each `--backup-to`. The credentials stay withheld after a change of it."""
    if is_object_url(location):
        _withheld.update({k: v for k, v in os.environ.items() if k.startswith(PREFIX)})


def inheritable() -> dict[str, str]:
    """The variables of this process that a user's program may have."""
    return {name: value for name, value in os.environ.items() if name not in _withheld}


def of_caller(variables: Mapping[str, str]) -> dict[str, str]:
    """The same for the shell of a command, which may be the one that has started the supervisor.
    A shell with other credentials keeps its settings, such as the same region."""
    shared = {name for name, value in _withheld.items() if variables.get(name) == value}
    if any(name in variables and name not in shared for name in SECRETS):
        shared &= {*SECRETS}
    return {name: value for name, value in variables.items() if name not in shared}
