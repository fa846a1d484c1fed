"""Finds the differences between the objects of a run and those of a clean one."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import product
from typing import Final, Literal

import msgspec

from conclave.cluster.model.trace import CUT
from conclave.prefix import common_length
from conclave.tools.explore.objects.fields import Fields
from conclave.tools.explore.objects.snapshot import Objects

ABSENT: Final = "absent"
CHANGED: Final = '"changed by the step"'
KEPT: Final = '"kept by the step"'
"""The values of a difference in a field's history."""
UID: Final = "metadata.uid"
LINE_BREAK: Final = r"\n"
"""As JSON writes it."""
SHOWN_MAX: Final = 80
CONTEXT: Final = 24
"""A long value is shown from this many characters before the place where it differs."""
PAIRS_MAX: Final = 2_500
"""More objects with one title are paired in the order of their fields."""


class Difference(msgspec.Struct, frozen=True, order=True):
    """An object, or one of its fields, is not as in the clean runs."""

    kind: Literal["extra", "missing", "wrong"]
    """`wrong`: a field has another value."""
    object: str
    """Such as `Secret default/db`. `*` stands for the random part of a name."""
    field: str
    """Such as `status.conditions[type=Ready].status`; "" = the whole object."""
    found: str | None
    """The field's value as JSON, or else the number of such objects; null = there is no field.
    For a masked value: `"changed by the step"` or `"kept by the step"`."""
    clean: str | None
    """The same in the first clean run, or `equal to` and the field whose value it had in each."""

    @property
    def place(self) -> tuple[str, str]:
        """Its object and its field."""
        return self.object, self.field

    @property
    def identity(self) -> str:
        """The same in each run that has it. The name of an extra object may be random."""
        what = self.object.partition(" ")[0] if self.kind == "extra" else self.object
        return f"{self.kind} {what} {self.field}".strip()

    @property
    def is_of_history(self) -> bool:
        """Whether it concerns what a step has done to the field, and not its value."""
        return {self.found, self.clean} == {CHANGED, KEPT}

    @property
    def summary(self) -> str:
        """A clause without the values."""
        if not self.is_of_history:
            state = f"has a wrong {self.field}" if self.field else f"is {self.kind}"
        elif self.found == KEPT:
            state = f"keeps its old {self.field}"
        else:
            state = "is replaced" if self.field == UID else f"has a new {self.field}"
        return f"{self.object} {state}"

    def __str__(self) -> str:
        if self.is_of_history:
            how = f" (it has a new {UID})" if (self.field, self.found) == (UID, CHANGED) else ""
            usual = "change" if self.clean == CHANGED else "keep"
            return f"{self.summary}{how}, but the clean runs {usual} it"
        found, clean = shown([self.found, self.clean])
        if self.field and self.found == self.clean:
            return f"{self.object}: {self.field} differs in a hidden value: {found}"
        if self.field:
            return f"{self.object}: {self.field} is {found}, but {clean} in the clean runs"
        if {found, clean} == {"0", "1"}:
            return f"{self.object} is {self.kind}"
        return f"{self.object} is {self.kind}: there are {found}, but {clean} in the clean runs"


def shown(values: Sequence[str | None]) -> list[str]:
    """Return values of one field for a reader. Long ones are cut around their first difference,
    so their secrets have to be hidden already."""
    texts = [each for each in values if each is not None]
    is_long = len(set(texts)) > 1 and max(map(len, texts)) > SHOWN_MAX
    begin = max(0, len(common_start(texts)) - CONTEXT) if is_long else 0
    return [ABSENT if each is None else _excerpt(each, begin) for each in values]


def _excerpt(text: str, begin: int) -> str:
    end = begin + SHOWN_MAX
    before = CUT if begin else ""
    after = CUT if len(text) > end else ""
    return before + text[begin:end] + after


def lines_of(value: str) -> list[str]:
    """Return the lines of a value in JSON."""
    return value.strip('"').split(LINE_BREAK)


def common_start(texts: Sequence[str]) -> str:
    """Return the characters with which all texts begin."""
    return texts[0][: common_length(texts)] if texts else ""


def differences(
    found: Objects, clean: Objects, counts: Callable[[Difference], bool]
) -> list[Difference]:
    """Return the differences for which `counts` is true: extra objects, missing ones, fields."""
    result = set[Difference]()
    for title in found.keys() | clean.keys():
        has, had = found.get(title, ()), clean.get(title, ())
        if has == had:
            continue
        if len(has) != len(had):
            kind: Literal["extra", "missing"] = "extra" if len(has) > len(had) else "missing"
            number = Difference(kind, title, "", str(len(has)), str(len(had)))
            result.update(filter(counts, [number]))
        result.update(_of_pairs(title, has, had, counts))
    return sorted(result, key=lambda it: (it.kind, it.object, it.field, str(it)))


def _of_pairs(
    title: str, has: Sequence[Fields], had: Sequence[Fields], counts: Callable[[Difference], bool]
) -> Iterator[Difference]:
    """Compare each object with the most similar one of the same title."""
    has, had = (sorted(side, key=lambda it: sorted(it.items())) for side in (has, had))
    places = range(len(has)), range(len(had))
    pairs = product(*places) if len(has) * len(had) <= PAIRS_MAX else zip(*places, strict=False)
    wrong = {(a, b): list(filter(counts, _of_fields(title, has[a], had[b]))) for a, b in pairs}
    used, used_clean = set[int](), set[int]()
    for own, other in sorted(wrong, key=lambda pair: len(wrong[pair])):
        if own not in used and other not in used_clean:
            used.add(own)
            used_clean.add(other)
            yield from wrong[own, other]


def _of_fields(title: str, found: Fields, clean: Fields) -> Iterator[Difference]:
    for path in {path for path, _ in found.items() ^ clean.items()}:
        yield Difference("wrong", title, path, found.get(path), clean.get(path))
