"""The architecture stays a short map, and its paths and tests exist."""

import re

from tests.support.guide import ROOT

PAGE = (ROOT / "ARCHITECTURE.md").read_text()
WORDS_MAX = 3_000


def test_page_is_short():
    assert len(PAGE.split()) <= WORDS_MAX


def test_each_invariant_names_a_test_that_exists():
    invariants = PAGE.partition("## Invariants")[2].partition("\n## ")[0].split("\n- ")[1:]

    assert invariants
    for invariant in invariants:
        path, name = re.search(r"`(\S+\.py)::(\w+)`", invariant).groups()
        assert f"def {name}(" in (ROOT / "tests" / path).read_text()


def test_paths_exist():
    paths = re.findall(r"`((?:cluster|conclave|node|store|tests|tools|transport)/[\w/.]*)`", PAGE)

    assert [
        each for each in paths if not any((ROOT / e).exists() for e in (each, f"{each}.py"))
    ] == []
