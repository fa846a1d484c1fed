"""Allows for a rollback in a service's checks `writes` and `fresh`. Pure.

The revisions of a service's writes are not known, so their times decide.
"""

from __future__ import annotations

from math import inf

from msgspec.structs import replace

from conclave.tools.scenario.measure.leaders import PromiseRun


def excused(
    run: PromiseRun, safe_ms: float, began_ms: float, served_ms: float, halted_ms: float = inf
) -> tuple[PromiseRun, list[tuple[float, float]]]:
    """Return the run as if the rollback had kept what it was allowed to give up. Also return when
    each write that it gave up was sent and acknowledged.

    Args:
        safe_ms, served_ms: as in `Loss`.
        began_ms: when the step began.
        halted_ms: the old stores committed no write that was sent later. If the service has
            acknowledged such a write, the rollback is not the cause of its loss.
    """
    # The key of `fresh` has an older value again, which is current until the next commit.
    oldest = max((number for number, at_ms in run.commits if at_ms < safe_ms), default=0)
    newest = max((number for number, at_ms in run.commits if at_ms < served_ms), default=0)
    fresh = tuple(
        (replica, at_ms, max(shown, newest) if at_ms >= began_ms and shown >= oldest else shown)
        for replica, at_ms, shown in run.fresh
    )
    run = replace(run, fresh=fresh)
    missing = {number for number, acked, listed in run.writes or () if acked and not listed}
    given_up = {
        number: (sent_ms, acked_ms)
        for number, sent_ms, acked_ms in run.write_times
        if number in missing and acked_ms >= safe_ms and sent_ms < min(served_ms, halted_ms)
    }
    writes = run.writes and tuple((n, ok, times + (n in given_up)) for n, ok, times in run.writes)
    return replace(run, writes=writes), list(given_up.values())
