"""Orders the differences of objects for a reader, and joins those of one list item. Pure.

    Secret default/db is missing
    ConfigMap default/db: data.size is "1", but "2" in the clean runs
    Database default/mine lacks the condition Ready: status is "True" in the clean runs

An entry of `accept` keeps the order of `compare.differences`, with a clause for each field.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from enum import IntEnum, auto
from typing import Final, NamedTuple

from conclave.cluster.model.trace import CUT
from conclave.tools.explore.objects.compare import UID, Difference, shown
from conclave.tools.explore.objects.fields import CONDITION

ITEM_KEY: Final = re.compile(r".*\[(?P<key>name|type)=[^]]*\]\.(?P=key)")
"""The field that identifies an item of a list. It differs only if one side lacks the item."""
STATE: Final = re.compile(r"status\.(?:phase|state|conditions\[[^]]*\]\.(?:type|status))")
REMARK: Final = re.compile(r"(?i)(?:message|reason|time|generation)\]?$")
MESSAGE: Final = re.compile(r"(?i)^metadata\.annotations.*message\]?$")
ITEM_FIELDS_MAX: Final = 2


class Rank(IntEnum):
    """What differs. A cause precedes its usual consequences."""

    MISSING = auto()
    EXTRA_OR_REPLACED = auto()
    CONTENT = auto()
    METADATA = auto()
    STATE = auto()
    STATUS = auto()
    REMARK = auto()


class Clause(NamedTuple):
    """One difference, or all of an item that is extra or missing."""

    summary: str
    """Without the values, for a title."""
    text: str


def by_importance(differences: Iterable[Difference]) -> list[Difference]:
    """Return the differences, the most important one first. Equal ranks keep their order."""
    return sorted(differences, key=_rank)


def is_weak(difference: Difference) -> bool:
    """Whether it is only in a status or in a message."""
    return _rank(difference) >= Rank.STATE


def clauses_of(differences: Sequence[Difference]) -> list[Clause]:
    """Return the clauses in the order of the differences."""
    keys = [each for each in differences if _is_item_key(each)]
    keys.sort(key=lambda each: len(each.field))  # an item may contain other items
    groups = dict[Difference, list[Difference]]()
    for each in differences:
        key = next((it for it in keys if _is_in_item(each, it)), each)
        groups.setdefault(key, []).append(each)
    return [
        _item_clause(first, own) if _is_item_key(first) else Clause(first.summary, str(first))
        for first, own in groups.items()
    ]


def _rank(difference: Difference) -> Rank:
    field = difference.field
    if difference.kind == "missing":
        return Rank.MISSING
    if difference.kind == "extra" or field == UID:
        return Rank.EXTRA_OR_REPLACED
    if MESSAGE.search(field):
        return Rank.REMARK
    if field.startswith("metadata."):
        return Rank.METADATA
    if not field.startswith(("status.", "status[")):
        return Rank.CONTENT
    if STATE.fullmatch(field):
        return Rank.STATE
    return Rank.REMARK if REMARK.search(field) else Rank.STATUS


def _is_item_key(difference: Difference) -> bool:
    is_absent = None in (difference.found, difference.clean)
    return is_absent and ITEM_KEY.fullmatch(difference.field) is not None


def _is_in_item(difference: Difference, key: Difference) -> bool:
    """Objects with generated names share a title, so the side that lacks the field counts too."""
    item = key.field.rpartition(".")[0]
    is_below = difference.object == key.object and difference.field.startswith(item)
    return is_below and (difference.found if key.found is None else difference.clean) is None


def _item_clause(key: Difference, differences: Sequence[Difference]) -> Clause:
    item, is_missing = key.field.rpartition(".")[0], key.found is None
    fields = {
        each.field.removeprefix(item).removeprefix("."): each.clean if is_missing else each.found
        for each in differences
        if each != key
    }
    if condition := CONDITION.fullmatch(item):
        name = condition["type"]
        state = f"lacks the condition {name}" if is_missing else f"has an extra condition {name}"
        fields = {each: fields[each] for each in ("status", "reason") if each in fields}
    else:
        state = f"lacks {item}" if is_missing else f"has an extra {item}"
    summary = f"{key.object} {state}"
    values = [f"{field} is {shown([value])[0]}" for field, value in fields.items()]
    if not values:
        return Clause(summary, summary)
    if len(values) > ITEM_FIELDS_MAX:
        values[ITEM_FIELDS_MAX:] = [CUT]
    where = " in the clean runs" if is_missing else ""
    return Clause(summary, f"{summary}: {', '.join(values)}{where}")
