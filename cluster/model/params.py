"""The base class of the parameters of all management commands, and their check."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, TypeVar

import msgspec

from conclave.cluster.model.errors import BadRequest

MILLISECONDS_MAX = 2**31 - 1
"""24 days: the longest timeout of poll(2), and so of every socket."""
Milliseconds = Annotated[int, msgspec.Meta(ge=0, le=MILLISECONDS_MAX)]
SELECTORS = ("nodes", "ways", "groups", "to", "selector")
"""Parameters with selectors, or lists of them."""


def ignore_case(command: msgspec.Struct) -> None:
    """Lowercase the selectors of a command. All names of nodes and services are lowercase."""
    for name in SELECTORS:
        if given := getattr(command, name, None):
            msgspec.structs.force_setattr(command, name, _lowercase(given))


def _lowercase(given: Any) -> Any:
    return given.lower() if isinstance(given, str) else tuple(map(_lowercase, given))


class Params(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Base class. On its own: no parameters."""

    def __post_init__(self) -> None:
        ignore_case(self)


Parsed = TypeVar("Parsed", bound=msgspec.Struct)


def parse_params(method: str, params: Mapping[str, Any], kind: type[Parsed]) -> Parsed:
    """Check the parameters of a command.

    Raises:
        BadRequest: one is missing, unknown or of the wrong type; data: the known `parameters`.
    """
    try:
        return msgspec.convert(params, kind)
    except msgspec.ValidationError as error:
        known = list(kind.__struct_fields__)
        raise BadRequest(f"{method}: {error}", data={"parameters": known}) from error
