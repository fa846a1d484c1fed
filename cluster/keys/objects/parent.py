"""A *parent* is a Namespace or a CustomResourceDefinition, whose deletion a restore takes back.

Kubernetes deletes both in the same way. It sets their deletionTimestamp, deletes their objects, and
then deletes the parent itself.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final, NamedTuple

from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History
from conclave.cluster.kubernetes.built_in import GROUPS
from conclave.cluster.kubernetes.definition import read_definition
from conclave.cluster.kubernetes.kinds import is_built_in, is_of_kind
from conclave.cluster.kubernetes.layout import (
    DEFINITIONS,
    NAMESPACES,
    Layout,
    Place,
    directory_defined_by,
)
from conclave.cluster.kubernetes.stored import read_stored
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.hints import Hint, again, joined, then
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import kv_pb2
from conclave.wording import listed

NAMED_MAX: Final = 3
"""The examples in a message."""
Keys = Iterable[kv_pb2.KeyValue]


class Parent(NamedTuple):
    """`str` gives its kind and its name."""

    kind: str
    name: str
    key: bytes

    @classmethod
    def namespace(cls, layout: Layout, name: str) -> Parent:
        return cls("namespace", name, layout.key(NAMESPACES, name))

    @classmethod
    def definition(cls, layout: Layout, name: str) -> Parent:
        return cls("CustomResourceDefinition", name, layout.key(DEFINITIONS, name))

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    @property
    def waiting_hint(self) -> Hint:
        wait = joined(("kubectl", "wait", "--for=delete", f"{self.kind.lower()}/{self.name}"))
        return then(wait, again())

    def check_present(self, value: bytes, objects: Keys) -> None:
        """Raise `Conflict` if it is being deleted. Only then are its `objects` read."""
        if not _is_ending(value):
            return
        held = (it for each in objects if (it := read_stored(each.value)) and it.finalizers)
        names = [f"{e.kind} {e.name} ({', '.join(e.finalizers)})" for e in islice(held, NAMED_MAX)]
        cause = f"it waits for {listed(names)}. If that lasts, see their controllers"
        raise Conflict(
            f"{self} is still being deleted, so Kubernetes would delete it again",
            hint=self.waiting_hint,
            data={"cause": cause} if names else {},
        )

    def check_source(self, value: bytes, request: Request, revision: int) -> None:
        """Raise `Conflict` if it was being deleted in the state to restore."""
        if _is_ending(value):
            raise Conflict(
                f"{self} was already being deleted at {request.state_text(revision)}",
                hint=request.before_deletion(),
                data={"cause": "it was Terminating, so Kubernetes would delete it again"},
            )


def parents_of(request: Request, histories: Iterable[Keys]) -> tuple[list[Parent], list[str]]:
    """The parents of a request, and its kinds that have none.

    Args:
        histories: each has earlier states of definitions. They are read until all kinds are found.

    Raises:
        BadRequest: a kind fits several definitions.
    """
    layout = request.layout
    if request.namespace:
        return [Parent.namespace(layout, request.namespace)], []
    names = {kind: _stated_name(request, kind) for kind in request.kinds}
    sought = [kind for kind, name in names.items() if not name and not is_built_in(kind)]
    for states in histories if sought else ():
        names |= _find_names(sought, states)
        if not (sought := [kind for kind in sought if not names[kind]]):
            break
    found = [Parent.definition(layout, name) for name in dict.fromkeys(names.values()) if name]
    return found, [kind for kind, name in names.items() if not name]


def defines(definition: kv_pb2.KeyValue, kind: str) -> bool:
    """Whether a user's word for a kind names the resource of a definition."""
    place = Place(directory_of_objects(definition), "", "")
    if is_of_kind(place, None, [kind]):
        return True
    found = read_definition(definition.value)
    own = found.kind.lower() if found else None
    return own is not None and kind.lower() in (own, f"{own}.{place.group}")


def name_of(definition: kv_pb2.KeyValue) -> str:
    return definition.key.rpartition(b"/")[2].decode(errors="surrogateescape")


def directory_of_objects(definition: kv_pb2.KeyValue) -> str:
    return directory_defined_by(name_of(definition))


def has_namespaces(history: History, layout: Layout) -> bool:
    """An aggregated API server has no Namespaces under its prefix."""
    return history.first_key(*prefix_range(layout.key(NAMESPACES, "")), 0) is not None


def _stated_name(request: Request, kind: str) -> str | None:
    """The name of a definition, if the request spells it out."""
    if is_of_kind(Place(DEFINITIONS, "", ""), None, [kind]):
        return request.name or None
    plural, _, group = kind.partition(".")
    is_name = kind.islower() and plural.endswith("s") and "." in group and group not in GROUPS
    return kind if is_name else None


def _find_names(kinds: list[str], states: Keys) -> dict[str, str]:
    fitting = {kind: set[str]() for kind in kinds}
    for state in states:
        for kind, names in fitting.items():
            if defines(state, kind):
                names.add(name_of(state))
    for kind, names in fitting.items():
        if len(names) > 1:
            text = f"the kind {kind} fits {listed(sorted(names))}"
            raise BadRequest(text, hint="give one of these names to --kind")
    return {kind: names.pop() for kind, names in fitting.items() if names}


def _is_ending(value: bytes) -> bool:
    stored = read_stored(value)
    return stored is not None and stored.deleted_s is not None
