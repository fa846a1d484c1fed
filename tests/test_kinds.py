"""Outside the drivers and the wiring, code asks for a capability and not for the kind of cluster.

`cluster.model.capabilities` lists the capabilities.
"""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[1]
ASKS_FOR_THE_KIND = re.compile(
    r'is_connected|is_external|is_observed|config\.target|"connection" in|"target" in'
    r"|\bKind\.|_tracker is"
)
FILES_MAX = 11


def test_few_files_ask_for_the_kind_of_cluster() -> None:
    sources = (path for top in ("cluster", "tools") for path in (ROOT / top).rglob("*.py"))

    asking = sorted(
        str(path.relative_to(ROOT))
        for path in sources
        if not path.is_relative_to(ROOT / "cluster/drivers")
        and ASKS_FOR_THE_KIND.search(path.read_text())
    )

    assert len(asking) <= FILES_MAX, "\n".join(asking)
