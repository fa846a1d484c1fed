"""What a run sees after one action of a property's case."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.objects.children import Children
from conclave.tools.explore.objects.compare import Difference

UNDO: Final = -1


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

    wrong: Sequence[Difference] = ()
    """The places that lack their wanted value."""
    panic: Panic | None = None
    endless: Record | None = None
    """The last write, if the writes did not end."""

    remark: Remark | None = None
    sign: str = ""
    """Shows that the action has got the controller stuck."""
    usual_sign: str = ""
    """Shows that it is stuck in the clean runs too."""
    complaint: str = ""
    """A weaker sign: a new error in its log, or a condition that has changed."""
    refusal: str = ""
    """The API server has refused one of its writes as invalid or forbidden."""
