"""All methods of the management socket by name, and what a cluster's capabilities permit."""

from __future__ import annotations

from collections.abc import Mapping
from types import ModuleType
from typing import Final

from conclave.cluster.methods import cluster, data, faults, members, nodes, services
from conclave.cluster.methods.method import Declaration
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED, Capabilities
from conclave.cluster.model.external import PROCEDURES, not_permitted
from conclave.cluster.model.hints import Command, Hint, command, then


def _declared_in(module: ModuleType) -> Mapping[str, Declaration]:
    classes = (each for each in vars(module).values() if isinstance(each, type))
    found = (each.declaration for each in classes if hasattr(each, "declaration"))
    return {each.name: each for each in found}


SECTIONS: Final = {
    "Cluster": _declared_in(cluster),
    "Data": _declared_in(data),
    "Nodes": _declared_in(nodes),
    "Members": _declared_in(members),
    "Faults": _declared_in(faults),
    "Services": _declared_in(services),
}
METHODS: Final = {name: each for section in SECTIONS.values() for name, each in section.items()}


def changes_cluster(method: str) -> bool:
    """Whether a method does more than observe."""
    return method in METHODS and not METHODS[method].is_permitted(OBSERVED)


def check_permitted(method: str, cluster: str, capabilities: Capabilities) -> None:
    """Raise `BadRequest` if a cluster lacks the capability that a method needs."""
    is_permitted = METHODS[method].is_permitted
    if not is_permitted(capabilities):
        raise not_permitted(method, cluster, capabilities, is_maintenance=is_permitted(MAINTAINED))


def refused_in(hint: Hint, capabilities: Capabilities) -> list[str]:
    """The methods of the commands in a hint that a cluster refuses."""
    gives_permission = any(each.has_option("allow-maintenance") for each in hint.commands)
    if gives_permission and not capabilities.maintains:
        capabilities = MAINTAINED
    methods = dict.fromkeys(map(_method_of, hint.commands))
    return [
        name for name in methods if name in METHODS and not METHODS[name].is_permitted(capabilities)
    ]


def _method_of(each: Command) -> str:
    return "reconfigure" if each.method == "up" and each.has_option("rolling") else each.method


def permitted_hint(hint: Hint, capabilities: Capabilities) -> Hint:
    """A hint that works on a cluster. Most handlers are written for conclave's nodes."""
    refused = refused_in(hint, capabilities)
    if not refused:
        return hint
    if not capabilities.maintains and not refused_in(hint, MAINTAINED):
        return then(command("connect", allow_maintenance=True), hint)
    if refused[0] in PROCEDURES:
        return permitted_hint(PROCEDURES[refused[0]][1], capabilities)
    return command("diagnose")
