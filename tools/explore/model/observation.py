"""What a run sees after one action of a property's case."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.records import without_numbers
from conclave.tools.explore.objects.children import Children
from conclave.tools.explore.objects.compare import Difference

UNDO: Final = -1


class Trouble(NamedTuple):
    """What may have kept a controller from its work. Each text is a clause, or is empty.

    All but the last two have come with the action. The last three may be guesses.
    """

    pods: str = ""
    """A pod does not become ready, or the objects do not come to rest."""
    condition: str = ""
    """`Ready` or `Available` of a custom resource is not true."""
    connection: str = ""
    refusal: str = ""
    """The API server has refused a write of the controller as invalid or forbidden."""
    is_silent: bool = False
    """The controller has not reacted to a new sample either. Only a repetition tries that."""
    complaints: tuple[str, ...] = ()
    """Errors in the log, warning Events, and other parts of a status that may report trouble."""
    usual: str = ""
    """The controller is stuck without the action too."""
    finished: str = ""
    """The sample describes a job that has ended. Its controller may rightly ignore it."""

    @property
    def has_stopped(self) -> bool:
        """Whether the result of a further action would say nothing."""
        return bool(self.pods or self.condition or self.refusal)

    def wordings(self) -> frozenset[str]:
        """Return the complaints without times and other numbers, and without made-up names."""
        return frozenset(map(without_numbers, self.complaints))

    def after(self, earlier: Trouble) -> Trouble:
        """Return it with the failures of an earlier wait. A backoff may delay their repetition."""
        return self._replace(
            connection=self.connection or earlier.connection,
            complaints=(*earlier.complaints, *self.complaints),
        )


@dataclass(frozen=True, kw_only=True)
class Observation:
    """The objects have come to rest, or the time is up. Its texts may contain secrets."""

    when: str = ""
    """The end of a title, such as `after it is deleted`."""
    commands: Sequence[str] = ()
    """The actions so far, for a reader to repeat them."""
    time_ms: float = 0.0
    waited_s: float = 0.0
    children: Children = field(default_factory=dict)
    desired: dict[str, Any] = field(default_factory=dict)
    """Of `updates`: the sample's desired state, as it is stored."""
    edit: int = 0
    """Of `updates`: the index of the field's edit, or `UNDO`."""
    follows_shortcut: bool = False
    """This wait of its run, or an earlier one, has ended as soon as the controller was idle."""
    is_received: bool = True
    """Of `updates`: the trace shows that a service has got the changed sample."""

    wrong: Sequence[Difference] = ()
    """The places that lack their wanted value."""
    panic: Panic | None = None
    endless: Record | None = None
    """The last write, if the writes did not end."""

    remark: Remark | None = None
    trouble: Trouble = field(default_factory=Trouble)
    reached: Collection[str] = ()
    """The titles of the objects that the controller has got to since the action, or got past."""
