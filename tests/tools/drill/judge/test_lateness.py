"""The probe's own lateness is not an outage, and hides none."""

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.lateness import lateness_of
from conclave.tools.drill.judge.leader_loss import LeaderLoss
from conclave.tools.drill.judge.measure import samples_of, windows_of
from tests.tools.drill.row import MS, fault, row


def paused(letters, since_ms, until_ms):
    """The operations of a probe that does not run in an interval."""
    until_ns = until_ms * MS
    return [
        replace(each, start_ns=until_ns, end_ns=until_ns + 2 * MS)
        if since_ms * MS <= each.intended_ns < until_ns
        else each
        for each in row(letters)
        if not since_ms * MS <= each.intended_ns < until_ns - 500 * MS
    ]


SHORT, LONG = "....xxxx" + "." * 500, "...." + "x" * 300 + "....."
TABLE = {
    "punctual": (row(SHORT), [], 42, 0),
    "late": (paused(SHORT, 80, 280), [], 42, 200),
    "so late that requests are skipped": (paused(SHORT, 80, 4_000), [], 34, 3_928),
    "time without a leader counts": (paused(SHORT, 80, 4_000), [(40, 340)], 302, 3_660),
    "the outage goes on after the pause": (paused(LONG, 80, 1_500), [], 3_002, 0),
    "a low rate is not lateness": (row(LONG + "." * 200)[::50], [], 3_002, 0),
}


@pytest.mark.parametrize(("history", "leaderless", "outage", "late"), TABLE.values(), ids=TABLE)
def test_lateness_is_shown_apart(history, leaderless, outage, late):
    lateness = lateness_of(history, 0, leaderless)

    (window,) = windows_of(samples_of(history, 0, 9_000 * MS), (), 9_000, lateness=lateness)

    assert (window.length_ms, window.probe_late_ms) == (outage, late)


def test_outage_begins_with_the_kill_of_the_leader():
    samples = samples_of(row("....????????....."), 0, 200 * MS)

    (window,) = windows_of(samples, [fault(75)], 200, 300, [LeaderLoss(1, 75, 76, 110, 115)])

    assert (window.began_ms, window.ended_ms, window.injection) == (75, 122, 1)


@pytest.mark.parametrize(
    ("ended_ms", "limit_ms", "is_hidden"),
    [(3_000, 9_000, True), (60_000, 2_000, True), (60_000, 9_000, False), (500, 1, False)],
)
def test_long_pause_hides_a_fault(ended_ms, limit_ms, is_hidden):
    assert lateness_of(paused(SHORT, 80, 4_000), 0).hides(40, ended_ms, limit_ms) is is_hidden
