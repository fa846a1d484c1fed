"""Writes cluster/client/methods.py, the client's thin methods, from the declarations."""

from __future__ import annotations

import subprocess
import sys
import textwrap
from collections.abc import Iterator
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from msgspec.structs import fields

from conclave.cluster.methods.method import Declaration
from conclave.cluster.methods.table import METHODS
from conclave.cluster.model import document, point

PATH = "cluster/client/methods.py"
NOT_THIN = {"status", "down", "service.add"}
"""`ClusterClient` has its own code for these."""
LITERALS = {
    value: (module.__name__, name)
    for module in (document, point)
    for name, value in vars(module).items()
    if get_origin(value) is Literal
}
HEAD = '''\
"""The client's thin methods. `make reference` writes this file from `cluster.methods`.

The client cannot read the declarations when it runs, because their import would slow each command.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, cast

if TYPE_CHECKING:
{imports}

LIMITS_MS = {limits}
"""Method → the time without progress after which it fails, if it has no `timeout_ms`."""


class DeclaredMethods(ABC):
    """One method for each declaration, with `_` for the dot in its name."""

    @abstractmethod
    def call(self, method: str, *, deadline_ms: int = 0, **params: Any) -> dict[str, Any]:
        """Call a method of the management socket."""
'''


def source() -> str:
    imports: set[tuple[str, str]] = set()
    thin = [each for each in METHODS.values() if each.name not in NOT_THIN]
    methods = [line for each in thin for line in method_lines(each, imports)]
    limits = {name: each.limit_ms for name, each in METHODS.items() if each.limit_ms}
    lines = (f"    from {module} import {name}" for module, name in sorted(imports))
    text = "\n".join([HEAD.format(imports="\n".join(lines), limits=limits), *methods])
    return ruff(ruff(text, "check", "--quiet", "--select=I,F401", "--fix"), "format")


def ruff(text: str, *arguments: str) -> str:
    program = [sys.executable, "-m", "ruff", *arguments, f"--stdin-filename={PATH}"]
    return subprocess.run(program, input=text, text=True, check=True, capture_output=True).stdout


def method_lines(method: Declaration, imports: set[tuple[str, str]]) -> Iterator[str]:
    types = get_type_hints(method.params)
    declared = sorted(fields(method.params), key=lambda each: not each.required)
    signature = ["self"]
    for each in declared:
        default = "" if each.required else f" = {each.default!r}"
        signature.append(f"{each.name}: {annotation(types[each.name], imports)}{default}")
    result = annotation(method.result, imports)
    passed = [repr(method.name), *(f"{each.name}={each.name}" for each in declared)]
    first_sentence = " ".join((method.params.__doc__ or "").split()).split(". ")[0].rstrip(".")
    yield f"    def {method.name.replace('.', '_')}({', '.join(signature)}) -> {result}:"
    yield textwrap.indent(textwrap.fill(f'"""{first_sentence}."""', 92), " " * 8)
    yield f"        return cast({result!r}, self.call({', '.join(passed)}))"


def annotation(kind: Any, imports: set[tuple[str, str]]) -> str:
    """A type as source code. A caller may pass any sequence or mapping."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Literal and kind in LITERALS:
        imports.add(LITERALS[kind])
        return LITERALS[kind][1]
    if origin is Literal:
        return f"Literal[{', '.join(map(repr, arguments))}]"
    inner = [annotation(each, imports) for each in arguments if each is not ...]
    if origin in (Union, UnionType):
        return " | ".join(inner)
    if origin is tuple and ... in arguments:
        return f"Sequence[{inner[0]}]"
    if origin is not None:
        return f"{'Mapping' if origin is dict else origin.__name__}[{', '.join(inner)}]"
    if kind.__module__.startswith("conclave."):
        imports.add((kind.__module__, kind.__name__))
    return "None" if kind is NoneType else kind.__name__
