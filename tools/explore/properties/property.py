"""The base class of all properties, and the means that a run gives their actions."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import ClassVar, NamedTuple, Protocol, TypeAlias

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import PropertyName, Remark
from conclave.tools.explore.model.result import CleanResult, Symptom
from conclave.tools.explore.objects.children import Children, Place
from conclave.tools.explore.objects.compare import Difference, shown
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.cases import Case, CleanObjects
from conclave.tools.explore.properties.masked import is_partial
from conclave.tools.kube.client import Document
from conclave.tools.scenario.secret.hiding import Hide

Wanted: TypeAlias = Mapping[Place, str | None]
"""The values for which a run waits; None = the place must not exist."""


class NotApplied(Exception):
    """The API server has not applied a request of an action."""

    def __init__(self, remark: Remark) -> None:
        super().__init__(remark.text)
        self.remark = remark


class Actions(Protocol):
    """The means of an action. `run.cases.reactions` implements and describes them."""

    differences: Mapping[int, Sequence[Difference]]
    confirms: bool
    step_title: str

    def snapshot(self) -> Snapshot: ...
    def titles(self, snapshot: Snapshot) -> Callable[[Stored], str]: ...
    def find(self, title: str) -> Stored: ...
    def children(self) -> Children: ...
    def replaced_since(self, before: Snapshot) -> list[Difference]: ...
    def create(self, document: Document) -> None: ...
    def patch(self, stored: Stored, patch: Document | list[Document]) -> Document: ...
    def delete(self, stored: Stored) -> None: ...
    def restart(self) -> None: ...
    def glance(self) -> Observation: ...
    def await_silence(self, silence_s: float) -> Observation: ...
    def observe(
        self,
        wanted: Wanted | None = None,
        view: Callable[[Snapshot], Children] | None = None,
        *,
        most_s: float | None = None,
        changed: str = "",
        carefully: bool = False,
        restored: Children | None = None,
    ) -> Observation: ...


class Words(NamedTuple):
    """Describes a wrong object."""

    state: str
    """Follows the object in a title, such as `is not restored`."""
    lines: Sequence[str]
    group: str = ""
    """The same for failures with one cause; "" = the object and its state."""


class Property(ABC):
    """One property. It has no state."""

    name: ClassVar[PropertyName]
    cause: ClassVar[str]
    """The rule and the usual fix, for a finding."""
    noun: ClassVar[str] = "run"
    """One case, in the summary."""
    lacks: ClassVar[str] = ""
    """Why a scenario may have no case."""
    point_pattern: ClassVar[str] = r"of \S+ \S.*"
    """Matches each result of `point`."""

    observes_steps: ClassVar[bool] = False
    """The steps are its action."""
    needs_reaction: ClassVar[bool] = True
    """The controller has to do something. So a slow or a stuck controller looks like a bug."""
    may_be_declined: ClassVar[bool] = False
    """A correct controller may refuse to follow its action."""
    shares_runs: ClassVar[bool] = False
    """A case that passes leaves the objects as they were, so another case can follow."""
    needs_creations: ClassVar[bool] = False
    """Only another run shows the right children (`verdict.creations`)."""

    @abstractmethod
    def cases(self, clean: CleanObjects) -> Iterator[Case]:
        """Yield its cases."""

    def point(self, case: Case, clean: CleanResult) -> tuple[str, str]:
        """Return the two parts of a run's name that follow the property."""
        return "of", case.subject

    @abstractmethod
    def act(self, run: Actions, case: Case) -> Iterator[Observation]:
        """Perform a case, and yield what follows each of its actions.

        Raises:
            NotApplied: the case cannot be performed.
        """

    def check(self, case: Case, seen: Observation) -> Observation:
        """Return an observation without the differences that the property allows."""
        return seen

    def check_any(self, seen: Observation, hide: Hide) -> Symptom | None:
        """Return its failure in an observation of any property's case."""
        return None

    def choice(self, case: Case, seen: Observation, difference: Difference) -> str:
        """Return the choice of design that a difference shows; "" = it is a bug."""
        return ""

    def words(self, case: Case, seen: Observation, first: Difference) -> Words:
        """Describe the most important difference."""
        return Words("is wrong", value_lines(first, "before"))


def value_lines(difference: Difference, other: str) -> list[str]:
    """Return the place and both values. `other` says where the wanted value was seen."""
    if not difference.field:
        is_missing = difference.kind == "missing"
        found, wanted = ("absent", "present") if is_missing else ("present", "absent")
        if difference.found and difference.clean:
            found, wanted = f"there {difference.found} times", f"{difference.clean} times"
        return [difference.object, f"  is {found}, but {wanted} {other}"]
    place = f"{difference.object}: {difference.field}"
    if is_partial(difference.clean):
        return [place, f"  lacks the new text, but has it {other}"]
    if is_partial(difference.found):
        return [place, f"  has the old text, but lacks it {other}"]
    found, wanted = shown([difference.found, difference.clean])
    return [place, f"  is {found}, but {wanted} {other}"]
