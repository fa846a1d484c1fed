"""Contracts for import-linter: no two folders import each other, no modules form a circle, and no
string names a higher layer.

`setup.cfg` names them, so `make check` reports violations. A folder and the folders inside it are
one topic, so they may import each other.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Container
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output

DOTTED = re.compile(r"(?<![\w./-])(\w+)[./](\w+)")
"""The first two parts of a name or a relative path."""


class FoldersContract(Contract):
    """Looks at every pair of folders."""

    type_name = "folders"

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        """Find folders that import each other."""
        imports: dict[tuple[str, str], str] = {}
        own = {module for module in graph.modules if not graph.is_module_squashed(module)}
        for importer in sorted(own):
            for imported in own & graph.find_modules_directly_imported_by(importer):
                pair = folder_of(graph, importer), folder_of(graph, imported)
                imports.setdefault(pair, f"{importer} -> {imported}")
        found = [
            (imports[one, other], imports[other, one])
            for one, other in imports
            if one < other and (other, one) in imports and not other.startswith(f"{one}.")
        ]
        return ContractCheck(kept=not found, metadata={"found": found})

    def render_broken_contract(self, check: ContractCheck) -> None:
        """Print an import in each direction."""
        for pair in check.metadata["found"]:
            output.print_error("\n".join(pair))
            output.new_line()
        output.print("Move what both need to a third module, or let their caller join them.")


class CirclesContract(Contract):
    """Finds modules that import each other, also through others, in functions or for types."""

    type_name = "circles"

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        imports = {name: graph.find_modules_directly_imported_by(name) for name in graph.modules}
        try:
            TopologicalSorter(imports).prepare()
        except CycleError as error:
            return ContractCheck(kept=False, metadata={"circle": error.args[1][::-1]})
        return ContractCheck(kept=True)

    def render_broken_contract(self, check: ContractCheck) -> None:
        output.print_error(" -> ".join(check.metadata["circle"]))
        output.print("Move what they share to a module of its own.")


def folder_of(graph: ImportGraph, module: str) -> str:
    """The folder of a module; a package is one itself."""
    return module if graph.find_children(module) else module.rpartition(".")[0]


class StringsContract(Contract):
    """No string of a layer names a module of a higher one, such as a program to start. Docstrings
    may."""

    type_name = "strings"
    layers = fields.ListField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        """Read the source files of each layer."""
        found, higher = [], set[str]()
        for layer in self.layers:
            packages = [name.strip() for name in layer.split("|")]
            for package in packages if higher else ():
                for path in sorted(Path(*package.split(".")).rglob("*.py")):
                    named = modules_in_strings(path.read_text(), higher)
                    found += [f"{path}:{line} names {module}" for line, module in named]
            higher.update(packages, *map(graph.find_children, packages))
        return ContractCheck(kept=not found, metadata={"found": found})

    def render_broken_contract(self, check: ContractCheck) -> None:
        """Print each string's place."""
        output.print_error("\n".join(check.metadata["found"]))
        output.print("Move the code to the higher layer, or let that layer hand the name down.")


def modules_in_strings(source: str, modules: Container[str]) -> list[tuple[int, str]]:
    """The lines whose strings name one of the modules, or a part of it: in full, by its old name
    without `conclave.`, or as a path."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return [
        (node.lineno, module)
        for node in nodes
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings
        for first, second in DOTTED.findall(node.value)
        if (module := f"conclave.{second if first == 'conclave' else f'{first}.{second}'}")
        in modules
    ]
