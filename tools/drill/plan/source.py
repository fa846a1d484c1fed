"""Reads a drill in Python without running the file.

    @drill(title="Two faults at once", budget={"unavailable_max": LIMIT})   ──►  Drill(title=…)
    def two_faults(cluster, load): …

The arguments of the decorator are the keys of a drill file. They are read from the source, with the
constants that they name. Arguments that only the running file can compute are left out.
"""

from __future__ import annotations

import ast
import io
import tokenize
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec
import yaml

from conclave.tools.scenario.errors import BadDrill, add_position
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import VALIDATE, edit_hint, read_drill
from conclave.tools.scenario.plan.step import STEP_TYPES
from conclave.transport.text_file import BadText, decode_text

DECORATOR: Final = "drill"
HINT: Final = "mark one function with the decorator conclave.drill"


def drill_of(function: str, documentation: str, keys: Mapping[str, Any]) -> Drill:
    """Return the drill of a function with the arguments of its decorator. It has no steps.

    Raises:
        BadDrill: an argument is invalid.
    """
    declared_faults(function, keys)
    document = {"name": function.replace("_", "-"), **keys, "steps": ["heal"]}
    document.pop("faults", None)
    if title := documentation.strip().partition("\n")[0]:
        document.setdefault("title", title)
    try:
        found = read_drill(yaml.safe_dump(document), "@drill", {})
    except BadDrill as error:  # its line is not one of the user's file
        raise BadDrill(f"@drill of {function}: {error.problem}", hint=error.advice) from error
    return msgspec.structs.replace(found, steps=())


def declared_faults(function: str, keys: Mapping[str, Any]) -> tuple[str, ...] | None:
    """Return the argument `faults`: the steps that the function may use on a target; None = all.

    Raises:
        BadDrill: one of them is no fault.
    """
    given = keys.get("faults")
    if given is None:
        return None
    known = [name for name, kind in STEP_TYPES.items() if getattr(kind, "harmful", False)]
    names = tuple(given) if isinstance(given, list | tuple | set) else (given,)
    for name in names:
        if name not in known:
            raise BadDrill(
                f"@drill of {function}: faults: unknown fault {name!r}",
                hint=f"one of: {', '.join(known)}",
            )
    return names


def read_source(path: Path, on_computed: Callable[[str], None]) -> Drill:
    """Read the drill in a Python file.

    Args:
        on_computed: called with the name of each argument that was left out.

    Raises:
        BadDrill: the file is no Python, or does not define exactly one drill.
    """
    try:
        content = path.read_bytes()
    except OSError as error:
        raise BadDrill(f"cannot read {path}: {error.strerror}") from error
    try:
        tree = ast.parse(content, str(path))
    except (SyntaxError, ValueError, RecursionError, MemoryError) as error:
        raise not_python(content, path, error) from error
    found = list(_decorated(tree))
    if len(found) != 1:
        raise BadDrill(f"{path} must define exactly one drill, found {len(found)}", hint=HINT)
    ((function, call),) = found
    named, keys = _Named(_constants(tree)), dict[str, Any]()
    for argument in call.keywords:
        try:
            value = ast.literal_eval(named.visit(argument.value))
        except (ValueError, TypeError):
            on_computed(argument.arg or ast.unparse(argument.value))
        else:
            keys |= {argument.arg: value} if argument.arg else value
    try:
        return drill_of(function.name, ast.get_docstring(function) or "", keys)
    except BadDrill as error:
        add_position(error, path.name, call.lineno)
        raise


def _decorated(tree: ast.Module) -> Iterator[tuple[ast.FunctionDef, ast.Call]]:
    """Yield the functions that are drills, with the call of the decorator."""
    imported = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
    names = {
        alias.asname or alias.name
        for node in imported
        for alias in node.names
        if alias.name in (DECORATOR, "*") and (node.module or "").split(".")[0] == "conclave"
    }
    names |= {DECORATOR} if "*" in names else set()
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    for function in functions:
        for call in function.decorator_list:
            if isinstance(call, ast.Call) and (
                (isinstance(call.func, ast.Name) and call.func.id in names)
                or (isinstance(call.func, ast.Attribute) and call.func.attr == DECORATOR)
            ):
                yield function, call


def _constants(tree: ast.Module) -> dict[str, Any]:
    """Return the names that the file assigns exactly once, to a literal, with their values."""
    found: dict[str, list[ast.AST]] = {}
    for node in ast.walk(tree):
        targets = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
        for target in targets:
            if isinstance(target, ast.Name):
                found.setdefault(target.id, []).append(getattr(node, "value", None) or node)
    constants = {}
    for name, (value, *others) in found.items():
        if not others and isinstance(value, ast.expr):
            with suppress(ValueError, TypeError):
                constants[name] = ast.literal_eval(value)
    return constants


class _Named(ast.NodeTransformer):
    """Replaces names by their constants."""

    def __init__(self, constants: Mapping[str, Any]) -> None:
        self._constants = constants

    def visit_Name(self, node: ast.Name) -> ast.expr:
        return ast.Constant(self._constants[node.id]) if node.id in self._constants else node


def not_python(content: bytes, path: Path, error: Exception) -> BadDrill:
    """Return the error for a file that Python has refused with `error`.

    Raises:
        BadDrill: the encoding is the reason.
    """
    check_encoding(content, path)
    return BadDrill(f"cannot read {path}: {error}", hint=edit_hint(VALIDATE, path))


def check_encoding(content: bytes, path: Path) -> None:
    """Explain a file that is not UTF-8. Python's own error names neither the encoding nor the line.

    Raises:
        BadDrill: the encoding is the reason why Python cannot read the file.
    """
    with suppress(SyntaxError):  # the first lines are not UTF-8, or name an unknown encoding
        if not tokenize.detect_encoding(io.BytesIO(content).readline)[0].startswith("utf-8"):
            return
    try:
        decode_text(content, path)
    except BadText as error:
        raise BadDrill(error.message, hint=error.hint) from error
