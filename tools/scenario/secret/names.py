"""Finds the names of the API and of its objects. They are public, even if a Secret has them too."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache, lru_cache
from typing import Final

from conclave.cluster.kubernetes.built_in import GROUPS, WITH_STATUS
from conclave.cluster.kubernetes.field_names import MESSAGES, field_names

NAME_MAX: Final = 253
TOKENS: Final = tuple(
    re.compile(rf"[^\W_]+(?:{sign}[^\W_]+)*") for sign in ("(?!)", "[_-]", "[_.-]")
)
"""A name may be one word, or have hyphens, or also dots: `shop`, `shop-db`, `shop-db.example`."""
BEFORE_NAME: Final = re.compile(r"(?:[\w\]][./]|\bkubectl \w+ (?:\S+ )?(?:\S+ -n )?)\Z")
"""The text before a name: `spec.`, `pods/`, `kubectl get `."""
AFTER_NAME: Final = re.compile(r'[./]\w|=|\\?":')
"""The text after a name: `.size`, `/status`, `=`, or the `":` of a JSON key."""


@cache
def built_in_names() -> frozenset[str]:
    """Return the groups, kinds, plurals and fields of Kubernetes that conclave knows."""
    kinds = {each.removesuffix("Spec") for each in MESSAGES}
    fields = (it.name for each in (*MESSAGES, *kinds) for it in field_names(each).values())
    plurals = (plural for each in WITH_STATUS.values() for plural in each)
    return frozenset(map(str.lower, (*GROUPS, *kinds, *fields, *plurals)))


@lru_cache(maxsize=512)
def defined_names(definition: bytes) -> frozenset[str]:
    """Return the group, kind, plural and fields of a CustomResourceDefinition in JSON."""
    with suppress(ValueError, LookupError, TypeError, RecursionError):
        spec = json.loads(definition)["spec"]
        kinds = [each for each in spec["names"].values() if isinstance(each, str)]
        whole = (f"{each}.{spec['group']}" for each in kinds)
        return frozenset(map(str.lower, (spec["group"], *kinds, *whole, *_fields(spec))))
    return frozenset()


def _fields(node: object) -> Iterator[str]:
    if isinstance(node, dict):
        if isinstance(properties := node.get("properties"), dict):
            yield from properties
        node = list(node.values())
    if isinstance(node, list):
        for each in node:
            yield from _fields(each)


def name_around(text: str, begin: int, end: int, names: Collection[str]) -> str:
    """Return the longest name in a text that contains a range; "" = none does."""
    for token in reversed(TOKENS):
        for found in token.finditer(text, max(0, begin - NAME_MAX), end + NAME_MAX):
            if found.start() <= begin and end <= found.end() and found[0].lower() in names:
                return found[0]
    return ""


def is_used_as_name(text: str, begin: int, end: int) -> bool:
    """Whether a word is a key, a part of a path, or the object of a `kubectl` command."""
    before = BEFORE_NAME.search(text, max(0, begin - 2 * NAME_MAX), begin)
    return bool(before or AFTER_NAME.match(text, end))
