"""How far the services got in the first clean run on Kubernetes.

A search tests only the code that a clean run reaches. An operator that is *stuck* fails in the same
way in every run, so all runs pass.
"""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

import msgspec

SignKind: TypeAlias = Literal[
    "pod", "connection", "panic", "error", "condition", "no-reaction", "unfinished"
]
"""In the order in which they explain each other: a failed connection causes an error in the log.
`unfinished`: nothing has failed, but the run has ended before the service."""

KEEP_RUNNING: Final = "give the sample's pod templates the annotation conclave/exit-after: 1h"
"""Fake pods of a job exit after 2 s otherwise."""


class StepProgress(msgspec.Struct, frozen=True):
    """What the services did after one step, and how the objects ended."""

    step: int
    text: str


class Fix(msgspec.Struct, frozen=True):
    """A change of the scenario that may remove a sign."""

    kind: Literal["namespace", "storage-class", "nodes"]
    value: str
    """The namespace for the samples, the class to create, or the number of nodes."""


class Sign(msgspec.Struct, frozen=True):
    """A sign that a service is stuck."""

    kind: SignKind
    step: int
    """The first step after which it was seen; 0 = the start."""
    text: str
    hint: str
    """The next thing to try."""
    fix: Fix | None = None
    replica: str = ""
    message: str = ""
    """Both of the kind `error`: the replica has logged this."""
