"""Paths to the fields of a Kubernetes object. Pure.

spec.size
spec.containers[0].image                  an item of a list, by its index
status.conditions[type=Ready].message     an item of a list, by one of its fields
metadata.annotations[example.com/size]    a key that contains dots
"""

from __future__ import annotations

import json
import re
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import BadProbe

STEP: Final = re.compile(r"\.([^.\[\]{}\\=\s]+)|\.?\[([^\[\]?]+)\]")
SHOWN_MAX: Final = 120
"""Limit of characters of a value in a message."""


@dataclass(frozen=True, slots=True)
class Field:
    """A path, as the user has typed it and in steps."""

    text: str
    steps: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Field:
        """Read a path.

        Raises:
            BadProbe: the text is not a path.
        """
        dotted = "." + text.removeprefix(".")
        if STEP.sub("", dotted):
            raise BadProbe(
                f"{text!r} is not a valid field path",
                hint="use a path such as spec.size, spec.ports[0].port, data[app.conf] or "
                "status.conditions[type=Ready].message",
            )
        return cls(text, tuple(key or inner.strip("'\"") for key, inner in STEP.findall(dotted)))

    def __str__(self) -> str:
        return self.text

    def read(self, thing: Document) -> Any:
        """Return the value in an object; None = the field is absent."""
        found: Any = thing
        for step in self.steps:
            if isinstance(found, dict):
                found = found.get(step)
            elif (index := _index(found, step)) is not None:
                found = found[index]
            else:
                return None
        return found

    def patch(self, thing: Document, value: Any) -> Document:
        """Return a merge patch that sets the field of an object.

        Raises:
            BadProbe: the path names an item that the object does not have.
        """
        patch: Document = self._set(thing, self.steps, value, whole=False)
        return patch

    def _set(self, old: Any, steps: tuple[str, ...], value: Any, *, whole: bool) -> Any:
        """A merge patch replaces lists, so everything below a list is sent `whole`."""
        if not steps:
            return value
        step, rest = steps[0], steps[1:]
        if (index := _index(old, step)) is not None:
            items = deepcopy(old)
            items[index] = self._set(old[index], rest, value, whole=True)
            return items
        if isinstance(old, list) or "=" in step:
            raise BadProbe(
                f"cannot change {self}: the object has no item [{step}]",
                hint="add the item to the object, or choose another --field",
            )
        known = old if isinstance(old, dict) else {}
        return (known if whole else {}) | {
            step: self._set(known.get(step), rest, value, whole=whole)
        }


def _index(items: Any, step: str) -> int | None:
    """Return the position of the item that a step names; None = there is no such list or item."""
    if not isinstance(items, list):
        return None
    key, selects, wanted = step.partition("=")
    for index, item in enumerate(items):
        if not selects and step == str(index):
            return index
        if selects and isinstance(item, dict) and text_of(item.get(key)) == wanted.strip("'\""):
            return index
    return None


def text_of(value: Any) -> str:
    """Return a string as it is, and any other value as JSON."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def shown(value: Any) -> str:
    """Return a value for a message, in one line."""
    text = "absent" if value is None else json.dumps(value)
    return text if len(text) <= SHOWN_MAX else f"{text[:SHOWN_MAX]} …"


def contains(found: Any, value: Any) -> bool:
    """Whether a field has a value, alone or within text. `size=1` and `1Gi` contain 1, and
    `size=10` and `1.5` do not."""
    wanted = text_of(value)
    if found is None or isinstance(found, int | float):
        return found is not None and text_of(found) == wanted
    before = r"(?<!\d)(?<!\d\.)" if wanted[:1].isdigit() else r"(?<![^\W_])"
    after = r"(?!\.?\d)" if wanted[-1:].isdigit() else r"(?![^\W_])"
    return re.search(before + re.escape(wanted) + after, text_of(found)) is not None
