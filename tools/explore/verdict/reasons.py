"""Why a run has its outcome. `report.view.reasons` puts each reason into words."""

from __future__ import annotations

from typing import Literal, NamedTuple, TypeAlias

from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.result import Symptom


class Accepted(NamedTuple):
    """An entry of `accept` matches the failure."""

    reason: str


class Waited(NamedTuple):
    """The run has passed only with the long wait, or is a suspect after this wait."""

    waited_s: float


class Unrepeated(NamedTuple):
    """The failure has occurred in only some runs."""

    symptom: Symptom
    failed: int
    runs: int
    revoked: str = ""
    """As in `LongLeases`, for the last run that has failed."""


class FailsOtherwise(NamedTuple):
    """The run that should show that the fault is the cause has failed too."""

    symptom: Symptom
    run: Literal["idle", "reference"]
    other: Symptom | None
    """None = the steps of the reference run need the controller's webhook."""


class Untested(NamedTuple):
    """The run has not reached its fault or its case."""

    symptom: Symptom | None
    is_injected: bool = False
    missed: str | None = None
    """As in `Injection`."""


class Doubt(NamedTuple):
    """A property's failure may not be a bug."""

    sign: str
    """What the run has seen, in the words of the controller or of Kubernetes."""
    cause: Literal["obstacle", "purpose", "finished"]


Reason: TypeAlias = Accepted | Waited | Unrepeated | FailsOtherwise | Untested | Doubt | Panic
"""A `Panic` has occurred only in a clean run."""
