"""The names of the properties that a controller must have without any fault, and their results."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, TypeAlias, get_args

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.spelling import meant

PropertyName: TypeAlias = Literal["alive", "quiet", "updates", "cleanup", "repair"]
PROPERTIES: Final[tuple[PropertyName, ...]] = get_args(PropertyName)
ALL: Final = "all"
NONE: Final = "none"
"""Both also stand for faults."""
STANDARD: Final = "standard"
RemarkKind: TypeAlias = Literal[
    "no-effect", "restart", "remains", "rejected", "immutable", "stuck", "choice", "not-performed"
]


class Selection(NamedTuple):
    """The properties of a search."""

    names: tuple[PropertyName, ...] = ()
    with_choices: tuple[PropertyName, ...] = ()
    """The names that only `standard` selects. A choice of design is not a finding of these."""

    @property
    def words(self) -> tuple[str, ...]:
        """The shortest way to write it."""
        named = tuple(each for each in self.names if each not in self.with_choices)
        if self.with_choices:
            return STANDARD, *named
        return (ALL,) if named == PROPERTIES else named


NO_PROPERTIES: Final = Selection()


class Remark(msgspec.Struct, frozen=True):
    """What a run of a property has shown, other than a failure."""

    kind: RemarkKind
    """With a pass: `no-effect`, no child depends on the field; `restart`, the repair took one;
    `remains`, objects are kept on purpose. With a run that is skipped:
    `rejected`, the action is not valid; `immutable`, Kubernetes does not let the controller update
    the child; `stuck`, the controller could not finish its work. `choice` has that outcome.
    `not-performed` is unclear: conclave's own request failed."""
    text: str = ""
    choice: str = ""
    child: str = ""
    waited_ms: float = 0.0
    """Of a `choice`: its kind, the first child that shows it, and how long that stayed wrong."""

    @property
    def skips(self) -> bool:
        """Whether the run cannot show that the property holds."""
        return self.kind in ("rejected", "immutable", "stuck", "not-performed")


def names_in(texts: Iterable[str]) -> list[str]:
    """Return the names of properties or faults in texts such as `alive, quiet`."""
    return [word.strip() for each in texts for word in each.split(",")]


def read_properties(texts: Iterable[str]) -> Selection:
    """Return the properties in texts such as `alive,updates`, `standard`, `all` or `none`.

    Raises:
        BadRequest: a name is unknown.
    """
    words = set(names_in(texts))
    for word in sorted(words - {*PROPERTIES, STANDARD, ALL, NONE}):
        similar = meant(word, (*PROPERTIES, STANDARD))
        question = f"; did you mean {similar!r}?" if similar else ""
        raise BadRequest(
            f"unknown property {word!r}{question}",
            hint=f"choose from {', '.join(PROPERTIES)}, or write {STANDARD}, {ALL} or {NONE}",
        )
    named = tuple(name for name in PROPERTIES if name in words or ALL in words)
    if STANDARD not in words:
        return Selection(named)
    return Selection(PROPERTIES, tuple(name for name in PROPERTIES if name not in named))
