"""Heartbeats under a limit of 100 ms. The election timeout is 500 ms."""

from __future__ import annotations

from dataclasses import replace

import pytest

from conclave.cluster.model.state import State
from conclave.cluster.supervisor.heartbeats import Heartbeats, apply_limit, recent
from conclave.node.metrics.heartbeat_log import SentHeartbeat
from tests.support.status_document import health_document

MS = 1_000_000
NOW = 100_000 * MS


def link(*trips_ms: int, apart_ms: int = 200, new: bool = False) -> Heartbeats:
    """Heartbeats with these round trips; 0 = none. A `new` link began with the first of them."""
    first_ns = NOW - len(trips_ms) * apart_ms * MS
    log = [SentHeartbeat(first_ns + n * apart_ms * MS, ms * MS) for n, ms in enumerate(trips_ms)]
    old = SentHeartbeat(MS, MS)
    return recent([old, *log], first_ns if new else 0, NOW, 500 * MS)


CASES = {
    "fast": (link(1, 1, 100, 100), 0, ""),
    "one delay": (link(1, 300, 1, 1), 0, ""),
    "slow": (link(1, 400, 150, 1), 0, "2 of 4 took up to 400 ms"),
    "in flight": (link(1, 1, 0, 0, apart_ms=20), 0, ""),
    "overdue": (link(1, 1, 0, 0), 0, "2 of 4 took up to 400 ms"),
    "overtaken": (link(1, 1, 0, 1, apart_ms=20), 0.25, "1 of 4 went unanswered"),
    "after the timeout": (link(600, 1, 1, 1), 0.25, "1 of 4 went unanswered"),
    "cut": (link(0, 0, 0, apart_ms=600), 1, "3 of 3 went unanswered"),
    "healed": (link(400, 400, 0, *[1] * 16), 0, ""),
    "connecting": (link(0, 450, 250, 50, 1, new=True), 0, ""),
    "never connected": (link(*[0] * 8, apart_ms=600, new=True), 1, "3 of 3 went unanswered"),
    "rare": (link(1, 1, 400, 400, apart_ms=4_000), 0, "2 of 3 took up to 400 ms"),
    "only probes": (Heartbeats(probe_ms=140.0), None, "a round trip takes 140 ms"),
}


@pytest.mark.parametrize("case", CASES)
def test_link_is_late_if_heartbeats_are_slow_or_unanswered(case: str) -> None:
    heartbeats, ratio, lateness = CASES[case]

    assert (heartbeats.unanswered_ratio, heartbeats.lateness(100)) == (ratio, lateness)


@pytest.mark.parametrize(
    ("heartbeats", "codes", "conclusive"),
    [
        (link(1, 1, 1), [], True),
        (link(1, 1, 150), [], False),
        (link(1, 150, 150), ["late"], True),
        (link(new=True), ["unseen"], False),
        (replace(link(1, 1, 1), are_estimates=True), [], False),
        (replace(link(1, 1, 1, apart_ms=100), are_estimates=True), [], True),
    ],
)
def test_limit_passes_only_a_measured_link(
    heartbeats: Heartbeats, codes: list[str], conclusive: bool
) -> None:
    health = health_document()

    assert apply_limit(health, {("n2", "n3"): heartbeats}, 100, NOW - 300 * MS) == conclusive
    assert [(r["code"], r["link"]) for r in health["reasons"]] == [(c, "n2-n3") for c in codes]
    assert health["state"] == ("degraded" if codes else "healthy")


def test_limit_does_not_wait_for_a_dead_member() -> None:
    health = health_document(n3={"process": State.EXITED})

    assert apply_limit(health, {("n2", "n3"): Heartbeats()}, 100, NOW)
    assert [reason["code"] for reason in health["reasons"]] == ["down"]
