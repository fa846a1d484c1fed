"""`make check` finds imports in a circle, and strings that name a higher layer."""

from __future__ import annotations

import pytest
from grimp import ImportGraph

from tests.support.import_contract import CirclesContract, FoldersContract, modules_in_strings


@pytest.mark.parametrize(
    ("imports", "kept"),
    [
        ([("a.x.one", "a.y.one"), ("a.y.two", "a.x.two")], False),
        ([("a.x.one", "a.y.one"), ("a.x.two", "a.y.one")], True),
        ([("a.x.one", "a.x.two"), ("a.x.two", "a.x.one")], True),
        ([("a.x.one", "a.top"), ("a.top", "a.x.two")], True),
        ([("a.x.deep.one", "a.y.one"), ("a.y.one", "a.x.deep")], False),
    ],
)
def test_folders_that_import_each_other(imports: list[tuple[str, str]], kept: bool) -> None:
    graph = ImportGraph()
    for module in ("a", "a.top", "a.x", "a.x.one", "a.x.two", "a.x.deep", "a.x.deep.one", "a.y"):
        graph.add_module(module)
    for importer, imported in imports:
        graph.add_import(importer=importer, imported=imported)
    contract = FoldersContract("folders", {}, {})

    assert contract.check(graph, verbose=False).kept is kept


def test_circle_of_three_modules_is_named() -> None:
    graph, contract = ImportGraph(), CirclesContract("circles", {}, {})
    graph.add_import(importer="a", imported="b")
    graph.add_import(importer="b", imported="c")
    assert contract.check(graph, verbose=False).kept

    graph.add_import(importer="c", imported="a")

    assert "a b c" in " ".join(contract.check(graph, verbose=False).metadata["circle"][1:] * 2)


@pytest.mark.parametrize(
    ("source", "found"),
    [
        ('python_command("conclave.tools.cli", "kube")', True),
        ('import_module(f"conclave.tools.{name}")', True),
        ('"x"; run("python -m tools.cli")', True),
        ('path = "conclave/tools/cli/__main__.py"', True),
        ('"""The caller is `conclave.tools.cli`."""', False),
        ('python_command("conclave.cluster")', False),
        ('hint = "use other tools.Or not"', False),
    ],
)
def test_strings_that_name_a_higher_layer(source: str, found: bool) -> None:
    assert bool(modules_in_strings(source, {"conclave.tools", "conclave.tools.cli"})) is found
