"""Parses the time of `kv restore --at`, and finds its revision in a `Timeline`."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time
from typing import Final

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.operations.keys.timeline import GAP_S, Timeline
from conclave.duration import BARE, DURATION, parse_duration

FORMS: Final = "use 10m for ten minutes ago, 14:05, '2027-01-31 14:05:30' or 2027-01-31T14:05:30Z"
OTHER_SOURCES: Final = "use --rev N or --from SNAPSHOT"


def parse_moment(text: str) -> float | datetime:
    """Seconds ago, or a time with its zone. The default zone is the local one of this process.

    Raises:
        BadRequest: the text is neither.
    """
    text = text.strip()
    with suppress(ValueError, OverflowError, OSError):
        if re.fullmatch(DURATION, text):
            return parse_duration(text) / 1e3
        if re.match(r"\d\d:", text):
            return _with_zone(datetime.combine(date.today(), time.fromisoformat(text)))  # noqa: DTZ011
        if not re.fullmatch(BARE, text):
            return _with_zone(datetime.fromisoformat(text))
    raise BadRequest(f"{text!r} is not a valid time", hint=FORMS)


def _with_zone(moment: datetime) -> datetime:
    """A local time may have two meanings when summer time begins or ends. Take the earlier one."""
    return min(moment.replace(fold=fold).astimezone(UTC) for fold in (0, 1))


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
