"""What is known at the end of one step of a clean run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import is_change
from conclave.tools.explore.objects.health import Health
from conclave.tools.kube.client import Document
from conclave.tools.kube.stand_in.pod_network.failures import Failure


class LoggedError(NamedTuple):
    """An error that a replica has logged during the step."""

    replica: str
    message: str
    times: int
    """In the whole run so far, whatever its numbers."""
    is_unresolved: bool
    """It was logged again after the last change of an object."""
    is_pending: bool = False
    """The log names a handler that has failed, and does not say that it has succeeded since."""


@dataclass(frozen=True, kw_only=True)
class StepEnd:
    """A step, with the steps after it that only wait."""

    step: int
    health: Health
    has_passed: bool = True
    is_checked: bool = False
    """It has an `expect`."""
    records: Sequence[Record] = ()
    """The services' requests during the step."""
    earlier_records: Sequence[Record] = ()
    changed_ms: float = 0.0
    """When an object last changed."""
    errors: Sequence[LoggedError] = ()
    failures: Sequence[tuple[str, Failure]] = ()
    """The connections that replicas have tried during the step, and have not made since."""
    programs: Mapping[str, str] = field(default_factory=dict)
    """For the UID of each pod with a program: what its log says last."""
    program_hint: str | None = None
    """What the pods of these programs lack."""
    is_resync: bool = False
    """These are the facts of the moment after the last step, in which all objects had an event."""

    @property
    def needs_write(self) -> bool:
        """Whether only a write could show a reaction. An `expect` may have seen another one."""
        return self.has_passed != self.is_checked

    @property
    def writes(self) -> list[Record]:
        """The requests of the step that have changed an object."""
        return list(filter(is_change, self.records))

    def is_fake(self, pod: Document) -> bool:
        """Whether no program runs in a pod."""
        return pod["metadata"]["uid"] not in self.programs
