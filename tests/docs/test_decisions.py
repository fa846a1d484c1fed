"""The index lists each decision, and the code cites only decisions that exist."""

import re

from tests.support.guide import ROOT

DECISIONS = sorted(ROOT.glob("docs/adr/[0-9]*.md"))
SOURCE = ("cluster", "node", "store", "tools", "transport")


def test_index_lists_each_decision_once() -> None:
    index = (ROOT / "docs/adr/README.md").read_text()

    assert sorted(re.findall(r"\((\d{4}-.+?)\)", index)) == [page.name for page in DECISIONS]


def test_code_cites_only_decisions_that_exist() -> None:
    cited = {
        int(number)
        for folder in SOURCE
        for path in (ROOT / folder).rglob("*.py")
        for number in re.findall(r"(?:ADR |docs/adr/)(\d+)", path.read_text())
    }

    assert cited
    assert cited <= {int(page.name[:4]) for page in DECISIONS}
