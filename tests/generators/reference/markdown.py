"""Parts that all reference pages share: tables, and the texts of docstrings."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterable, Sequence
from functools import cache
from keyword import iskeyword
from textwrap import dedent


def escaped(text: str) -> str:
    """Text for a cell: a bar would end it."""
    return text.replace("|", "\\|")


def table(titles: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A Markdown table; "" without rows."""
    lines = [row_of(map(escaped, row)) for row in rows]
    return "\n".join([row_of(titles), "|" + "---|" * len(titles), *lines, ""]) if lines else ""


def row_of(cells: Iterable[str]) -> str:
    """One line of a table."""
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)


def code(text: str) -> str:
    """Text in a code span."""
    return f"`{text}`"


def summary(documented: object) -> str:
    """The first paragraph of a docstring, on one line."""
    return " ".join((inspect.getdoc(documented) or "").partition("\n\n")[0].split())


def field_texts(kind: type) -> dict[str, str]:
    """The docstring of each field of a class, inherited ones too."""
    found: dict[str, str] = {}
    for each in reversed(kind.__mro__):
        if each.__module__.startswith("conclave."):
            found |= _own_field_texts(each)
    return found


@cache
def _own_field_texts(kind: type) -> dict[str, str]:
    if any(map(iskeyword, inspect.get_annotations(kind))):
        return {}  # a TypedDict with such a key has no class statement
    (body,) = ast.parse(dedent(inspect.getsource(kind))).body
    assert isinstance(body, ast.ClassDef)
    found = {}
    for field, text in zip(body.body, body.body[1:], strict=False):
        if isinstance(field, ast.AnnAssign) and isinstance(text, ast.Expr):
            found[ast.unparse(field.target)] = " ".join(ast.literal_eval(text.value).split())
    return found
