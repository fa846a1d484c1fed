"""One table of the manual explains each label that a search prints."""

import ast
import re

import pytest

from tests.support.guide import ROOT

LABEL = r"[A-Z]{2,}(?: [A-Z]+)*"
"""Example: `NOT REACHED`."""


def printed_labels() -> set[str]:
    """Return the strings in capital letters that the views of a search contain."""
    texts = (
        node.value.strip(", ")
        for path in ROOT.glob("tools/explore/report/view/*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    )
    return {text for text in texts if re.fullmatch(LABEL, text)}


def test_table_lists_exactly_the_labels_that_a_search_prints() -> None:
    page = (ROOT / "docs/reference/searches.md").read_text()
    table = page.split("\n## Labels\n")[1].split("\n## ")[0]

    first_column = " ".join(row.split("|")[1] for row in table.strip().splitlines())

    assert set(re.findall(LABEL, first_column)) == printed_labels()


@pytest.mark.parametrize(
    "guide", ["explore", "explore-ci", "explore-kubernetes", "explore-tests", "races"]
)
def test_guide_links_to_the_table(guide: str) -> None:
    assert "reference/searches.md#labels" in (ROOT / f"docs/guide/{guide}.md").read_text()
