"""A fault waits until clients are served after the previous one."""

from __future__ import annotations

import time
from collections.abc import Iterator
from random import Random

import pytest

from conclave.tools.drill.probe.message import Live
from conclave.tools.drill.probe.recorder import RecentFigures
from conclave.tools.drill.run.runner import writes_are_served
from conclave.tools.scenario.plan.drill import Workload
from conclave.tools.scenario.plan.step import Heal, Kill, Start
from conclave.tools.scenario.run.perform import Performer
from tests.support.cluster_daemon import Daemon
from tests.tools.drill.row import row

WORKLOAD = Workload(writers=3, rate=400)


def live(letters: str, now_ms: float) -> Live:
    """Return the live figures after a row of writes."""
    recent = RecentFigures()
    for operation in row(letters):
        recent.add(operation)
    return recent.sum_up(round(now_ms * 1e6))


@pytest.mark.parametrize(
    ("letters", "now_ms", "usual_ms", "served"),
    [
        ("......", 60, 25, True),
        ("..x...", 60, 25, False),
        (".x....", 60, 25, True),
        (".....L", 250, 25, False),
        (".....L", 250, 200, True),
        ("...", 30, 25, False),
        ("......", 400, 25, False),  # no answer since then
    ],
)
def test_client_is_served_if_its_last_writes_were_answered(
    letters: str, now_ms: float, usual_ms: float, served: bool
) -> None:
    assert writes_are_served(WORKLOAD, live(letters, now_ms), usual_ms) == served


def test_load_without_writes_counts_as_served() -> None:
    assert writes_are_served(Workload(rate=0), live("x", 10), 25)


@pytest.fixture(scope="module")
def daemon(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("served"), nodes=3) as running:
        yield running


def test_fault_waits_for_clients_unless_another_is_active(daemon: Daemon) -> None:
    answers = [True, False, False, True]
    """Served before the first fault. After the heal, served only at the second question."""
    asked: list[float] = []

    def served(waited_s: float) -> bool:
        asked.append(waited_s)
        return answers[len(asked) - 1] if len(asked) <= len(answers) else False

    performer = Performer(
        daemon.client, lambda: time.monotonic() * 1e3, lambda _: None, 600_000, served
    )

    performer.perform((Kill(nodes=("n1",)), Kill(nodes=("n2",))), Random(1))
    on_top = len(asked)
    performer.perform((Start(), Heal(), Kill(nodes=("n3",))), Random(1))

    assert on_top == 2  # n1 was down, so the second fault was meant to overlap
    assert len(asked) == 4
    assert [deed.nodes for deed in performer.done_steps if isinstance(deed.step, Kill)] == [
        ("n1",),
        ("n2",),
        ("n3",),
    ]
