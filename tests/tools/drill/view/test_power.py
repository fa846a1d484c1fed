"""A report says whether its power losses have dropped any data."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.service import ServiceRun
from tests.tools.drill.row import fault
from tests.tools.drill.view.test_claim import judged, views_of


@pytest.mark.parametrize("services", [(), (ServiceRun(name="app"),)])
@pytest.mark.parametrize(
    ("sizes", "summary", "last_row"),
    [
        ((0, 0), "dropped no data on n1 and n2, so it had the effect of a kill", "nothing"),
        ((0, 2_048), "dropped 2.0 KiB of unsynced data on n2", "2.0 KiB"),
        ((7, None), "on n1; it only killed n2, whose unsynced data is not known", "not known"),
    ],
)
def test_every_view_says_what_a_power_loss_has_dropped(
    sizes: tuple[int | None, ...], summary: str, last_row: str, services: tuple[ServiceRun, ...]
) -> None:
    faults = (fault(100, 120), replace(fault(150, 170, 2), text="kill all", request="r2"))
    events = tuple(
        {"type": "node.power_lost", "at_ms": 151.0, "node": node, "bytes": size, "request": "r2"}
        for node, size in zip(("n1", "n2"), sizes, strict=True)
    )

    views = views_of(judged(injections=faults, events=events, services=services))

    assert all(summary in text for text in views.texts)
    assert f"2 kill all n2 {last_row}" in views.page


def test_report_without_a_power_loss_does_not_mention_one() -> None:
    assert not any("ower loss" in text for text in views_of(judged()).texts)
