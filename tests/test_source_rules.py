"""Rules for the source that the linter cannot state: hints are values, and conditions are plain."""

import ast
import re
from pathlib import Path

import click
import pytest

from conclave.tools.cli.catalogue import SECTIONS
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.program import conclave

ROOT = Path(__file__).parents[1]
FOLDERS = sorted(
    str(path.relative_to(ROOT))
    for top in ("cluster", "tools", "node", "store", "transport")
    for path in (ROOT / top).iterdir()
    if path.suffix == ".py" or (path / "__init__.py").exists()
)
VERBS = "|".join(verb for verbs in SECTIONS.values() for verb in verbs)
COMMAND_LINE = re.compile(rf"(?<![`\w/.-])conclave (?:{VERBS})\b")
"""Prose that only mentions a command has it in backticks."""
HELP_TEXTS = {"help", "epilog", "INTRODUCTION", "EPILOG"}
pytestmark = pytest.mark.parametrize("folder", FOLDERS)


def nodes_in(folder):
    """Each node of the syntax trees with its place. Docstrings and help texts are left out."""
    top = ROOT / folder
    for path in sorted(top.rglob("*.py")) if top.is_dir() else [top]:
        waiting = [ast.parse(path.read_text())]
        while waiting:
            node = waiting.pop()
            if not is_documentation(node):
                yield f"{path.relative_to(ROOT)}:{getattr(node, 'lineno', 0)}", node
                waiting += ast.iter_child_nodes(node)


def is_documentation(node):
    match node:
        case ast.Expr(value=ast.Constant()):
            return True
        case ast.keyword(arg=name) | ast.Assign(targets=[ast.Name(id=name)]):
            return name in HELP_TEXTS
    return False


def is_text(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, str)


def test_no_text_has_a_command_line(folder):
    """A text cannot name its cluster. Use `command` of `cluster.model.hints`."""
    texts = ((place, node.value) for place, node in nodes_in(folder) if is_text(node))

    assert [f"{place}: {text}" for place, text in texts if COMMAND_LINE.search(text)] == []


def test_commands_in_hints_exist_with_their_options(folder):
    wrong = []
    for place, node in nodes_in(folder):
        match node:
            case ast.Call(func=ast.Name(id="command"), args=[ast.Constant(value=str(method)), *_]):
                given = {
                    each.arg.rstrip("_").replace("_", "-") for each in node.keywords if each.arg
                }
                if (known := options_of(method)) is None or not given <= known:
                    wrong.append(f"{place}: {ast.unparse(node)}")

    assert wrong == []


def options_of(method):
    """The names of a command's options; None = there is no such command."""
    found, context = conclave, click.Context(conclave, obj=Session())
    for word in method.split("."):
        found = found.get_command(context, word) if isinstance(found, click.Group) else None
    if found is None:
        return None
    params = found.get_params(click.Context(found, parent=context))
    return {name.lstrip("-") for each in params for name in (*each.opts, *each.secondary_opts)}


def test_no_text_is_multiplied_by_a_condition(folder):
    wrong = [
        f"{place}: {ast.unparse(node)}"
        for place, node in nodes_in(folder)
        if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mult)
        if has_words(node.left) or is_condition(node.right) or is_condition(node.left)
    ]

    assert wrong == []


def has_words(node):
    """A text that is repeated, such as an indentation, has none."""
    is_word = is_text(node) and re.search("[a-z]{2}", node.value)
    return bool(is_word) or isinstance(node, ast.JoinedStr)


def is_condition(node):
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.Call(func=ast.Name(id="bool")):
            return True
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name.lstrip("_").startswith(("is_", "has_"))
    return False
