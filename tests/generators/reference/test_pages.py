"""The reference pages follow from the code."""

from __future__ import annotations

import pytest

from tests.generators.reference.__main__ import FOLDER, PAGES


@pytest.mark.parametrize("name", PAGES)
def test_page_is_current(name: str) -> None:
    assert (FOLDER / name).read_text(encoding="utf-8") == PAGES[name](), "run `make reference`"
