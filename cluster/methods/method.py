"""The declaration of a method of the management socket, and the check of its parameters.

@declare("kill", needs=injects_faults)                  # its name and permission
class Kill(OnNodes, Method[Affected], frozen=True):     # its result
    power_loss: bool = False                            # its parameters
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Annotated, Any, ClassVar, Generic, NamedTuple, TypeVar, get_args, get_origin

import msgspec

from conclave.cluster.model.capabilities import Capabilities
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.selector import SELECTORS_MAX

MILLISECONDS_MAX = 2**31 - 1
"""24 days: the longest timeout of poll(2), and so of every socket."""
Milliseconds = Annotated[int, msgspec.Meta(ge=0, le=MILLISECONDS_MAX)]
Period = Annotated[float, msgspec.Meta(ge=0, le=MILLISECONDS_MAX)]
"""Milliseconds, possibly fractional."""
Share = Annotated[float, msgspec.Meta(ge=0, le=1)]
Count = Annotated[int, msgspec.Meta(ge=0, le=2**53)]
Group = Annotated[tuple[str, ...], msgspec.Meta(max_length=SELECTORS_MAX)]
CHANGE_MS = 30_000
"""Time limit of a change of the membership."""
REWRITE_MS = 120_000
"""Time limit of a compaction or a defragmentation."""
LONG_MS = 3_600_000
"""Time limit of a method that reads or writes whole stores."""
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


Result = TypeVar("Result", bound=Mapping[str, object])


class Method(Params, Generic[Result], frozen=True):
    """One call of a method. The fields are its parameters, and `Result` is a TypedDict."""

    declaration: ClassVar[Declaration]


class Declaration(NamedTuple):
    """All that the socket, its client and its reference know about a method."""

    name: str
    is_permitted: Callable[[Capabilities], bool]
    params: type[Method[Any]]
    result: type
    limit_ms: int
    """The time without progress after which it fails; 0 = the usual limit of the client."""


Declared = TypeVar("Declared", bound=type[Method[Any]])


def declare(
    name: str, *, needs: Callable[[Capabilities], bool], limit_ms: int = 0
) -> Callable[[Declared], Declared]:
    """Make a class the declaration of a method. `needs=always` is only for one that changes no
    member, because a cluster that is merely observed permits it."""

    def decorate(params: Declared) -> Declared:
        bases = vars(params)["__orig_bases__"]
        (result,) = next(get_args(base) for base in bases if get_origin(base) is Method)
        params.declaration = Declaration(name, needs, params, result, limit_ms)
        return params

    return decorate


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
