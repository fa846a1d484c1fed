"""Names the kind of a stored object, also if only its key can be read."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Final

from conclave.cluster.kubernetes.built_in import GROUPS
from conclave.cluster.kubernetes.field_names import MESSAGES
from conclave.cluster.kubernetes.layout import IRREGULAR, Place, directory_of, plural_of
from conclave.cluster.kubernetes.stored import Stored

RESOURCES: Final = {
    directory: kind.lower() if kind == "Endpoints" else plural_of(kind)
    for kind, directory in IRREGULAR.items()
}
"""The names that kubectl has for the irregular directories."""


def kind_at(place: Place, stored: Stored | None) -> str:
    """The name of a kind for people. That of an encrypted object comes from its key."""
    if place.group:
        return f"{stored.kind if stored else _resource(place)}.{place.group}"
    return stored.kind if stored else _kinds().get(place.directory, place.directory)


def is_of_kind(place: Place, stored: Stored | None, kinds: Sequence[str]) -> bool:
    """A kind is named as for kubectl: `Secret`, `secrets` or `widgets.example.com`."""
    for kind in kinds:
        word, _, group = kind.lower().partition(".")
        is_named = _resource(place) in (word, plural_of(word))
        if place.group or not stored:
            groups = {place.group} if place.group else GROUPS
        else:
            groups = {stored.api_version.rpartition("/")[0]}
        if (is_named or (stored and stored.kind.lower() == word)) and group in {"", *groups}:
            return True
    return False


def is_built_in(kind: str) -> bool:
    """Whether a kind is known to have no CustomResourceDefinition. It is named as for kubectl."""
    if group := kind.partition(".")[2]:
        return group in GROUPS
    return any(is_of_kind(Place(directory, "", ""), None, [kind]) for directory in _kinds())


def _resource(place: Place) -> str:
    return RESOURCES.get(place.directory) or place.directory.rpartition("/")[2]


@cache
def _kinds() -> dict[str, str]:
    kinds = [*(name.removesuffix("Spec") for name in MESSAGES), *IRREGULAR, "Namespace"]
    return {directory_of(kind): kind for kind in kinds}
