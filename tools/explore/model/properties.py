"""The names of the properties that a controller must have without any fault."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Literal, TypeAlias, get_args

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.spelling import meant

PropertyName: TypeAlias = Literal["alive", "quiet", "updates", "cleanup", "repair"]
PROPERTIES: Final[tuple[PropertyName, ...]] = get_args(PropertyName)
ALL: Final = "all"
NONE: Final = "none"
"""Both also stand for faults."""
CAUSES: Final[Mapping[PropertyName, str]] = {
    "alive": "A controller must not panic or exit; the usual fix is to return an error.",
    "quiet": "A controller must write only if the actual state differs from the desired one.",
    "updates": "The children must follow from the desired state alone, whatever it was before.",
    "cleanup": "A deletion must complete, and leave no child; the usual fix is an owner reference.",
    "repair": "A controller must restore its children; the usual fix is to watch and compare them.",
}
RemarkKind: TypeAlias = Literal["no-effect", "restart", "remains", "rejected", "immutable", "stuck"]


class Remark(msgspec.Struct, frozen=True):
    """What a run of a property has shown, other than a failure."""

    kind: RemarkKind
    """With a pass: `no-effect`, no child depends on the field; `restart`, the repair took one;
    `remains`, claims or shared objects outlive the deletion. Otherwise the run is skipped:
    `rejected`, the action is not valid; `immutable`, Kubernetes does not let the controller update
    the child; `stuck`, the controller could not finish its work."""
    text: str = ""

    @property
    def skips(self) -> bool:
        """Whether the run cannot show that the property holds."""
        return self.kind in ("rejected", "immutable", "stuck")


def names_in(texts: Iterable[str]) -> list[str]:
    """Return the names of properties or faults in texts such as `alive, quiet`."""
    return [word.strip() for each in texts for word in each.split(",")]


def read_properties(texts: Iterable[str]) -> tuple[PropertyName, ...]:
    """Return the properties in texts such as `alive,updates`, `all` or `none`.

    Raises:
        BadRequest: a name is unknown.
    """
    words = set(names_in(texts))
    for word in sorted(words - {*PROPERTIES, ALL, NONE}):
        similar = meant(word, PROPERTIES)
        question = f"; did you mean {similar!r}?" if similar else ""
        raise BadRequest(
            f"unknown property {word!r}{question}",
            hint=f"choose from {', '.join(PROPERTIES)}, or write {ALL} or {NONE}",
        )
    return tuple(name for name in PROPERTIES if name in words or ALL in words)
