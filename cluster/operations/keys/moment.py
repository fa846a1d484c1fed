"""Finds the revision for the time of `kv restore --at` in a `Timeline`."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.moment import FORMS
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.operations.keys.timeline import GAP_S, Timeline

OTHER_SOURCES: Final = "use --rev N or --from SNAPSHOT"


def revision_at(timeline: Timeline, moment: float | datetime, now_s: float) -> RevisionAt:
    """Look up the result of `parse_moment`. `now_s` is the present time of the record's clock.

    Raises:
        BadRequest: the time is in the future.
        Conflict: the record does not cover it.
    """
    clock = timeline.clock

    def text(time_s: float) -> str:
        return rfc3339(datetime.fromtimestamp(time_s + clock.skew_s, UTC))

    if isinstance(moment, datetime):
        time_s, wanted = moment.timestamp() - clock.skew_s, rfc3339(moment)
        if time_s > now_s:
            raise BadRequest(f"{wanted} is in the future: it is now {text(now_s)}", hint=FORMS)
        if moment.timestamp() <= clock.stepped_s and timeline.before(time_s):
            raise Conflict(
                f"{wanted} is ambiguous, because the system's clock has been set since",
                hint="use a duration, such as --at 10m for ten minutes ago",
            )
    else:
        time_s, wanted = now_s - moment, text(now_s - moment)
    unknown = f"the revision at {wanted} is unknown"
    if timeline.behind or not timeline.entries:
        raise Conflict(
            f"{unknown}: the members have not reported their revision", hint=OTHER_SOURCES
        )
    if (entry := timeline.before(time_s)) is None:
        first = timeline.entries[0]
        raise Conflict(
            f"{unknown}: the record begins at {text(first.first_s)} (revision {first.revision})",
            hint=f"use a later time, --rev {first.revision}, or --from SNAPSHOT",
        )
    if time_s > entry.end_s + GAP_S:
        raise Conflict(
            f"{unknown}: the supervisor did not observe the cluster then",
            hint=f"use --rev {entry.revision}, the revision at {text(entry.last_s)}",
        )
    uncertain_ms = round(max(0.0, time_s - entry.last_s) * 1e3, 3)
    return {"time": wanted, "revision": entry.revision, "uncertain_ms": uncertain_ms}
