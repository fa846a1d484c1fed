"""Events and the history of leaders as lines.

Fields that only some events have are printed as `name=value`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from fnmatch import fnmatchcase

from conclave.cluster.model.document import EVENT_SNAPSHOT, Event, Reign
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.status_view import NONE, number
from conclave.tools.terminal.view.table import printable
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import format_duration, format_measured

KNOWN_FIELDS = frozenset({"seq", "ts", "t_ms", "type", "node", "request"})
YEARS = (1970, 9999)
ALARMING = (
    "lost",
    "exited",
    "failed",
    "quarantined",
    "crashed",
    "corrupt",
    "differs",
    "degraded",
    "unavailable",
    "unreachable",
    "overdue",
)
GOOD = ("elected", "regained", "serving", "ready", "healthy")


def wanted(event: Event, types: Sequence[str], since: datetime | None) -> bool:
    """Whether an event matches one of the shell patterns `types`, and is not older than `since`.

    The status at the start of a followed stream passes only without filters.
    """
    if event.get("type") == EVENT_SNAPSHOT:
        return not types and since is None
    if types and not any(fnmatchcase(str(event.get("type")), pattern) for pattern in types):
        return False
    moment = parse_time(event.get("ts"))
    return since is None or moment is None or moment >= since


def parse_time(text: object) -> datetime | None:
    """An RFC 3339 time; None for anything else."""
    if not isinstance(text, str):
        return None
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        return None
    if not YEARS[0] <= moment.year < YEARS[1]:
        return None  # a conversion to local time could overflow
    return moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC)


def local_clock(moment: datetime) -> str:
    """`12:00:01.123`, in local time."""
    return moment.astimezone().strftime("%H:%M:%S.%f")[:-3]


def event_line(event: Event, paint: Paint = PLAIN) -> str:
    """`12:00:01.123  +252.113 s  leader.elected  n2  term=7 cause=n1 killed`, local time."""
    kind = printable(str(event.get("type", NONE)))
    moment = parse_time(event.get("ts"))
    clock = local_clock(moment) if moment else NONE
    after = event.get("t_ms")
    offset = f"{after / 1000:+.3f} s" if isinstance(after, int | float) else NONE
    return "  ".join(
        (
            paint(clock, "dim"),
            f"{offset:>12}",
            paint(f"{kind:<18}", colour_of(kind)),
            f"{printable(str(event.get('node') or NONE)):<4}",
            printable(facts_of(event)),
        )
    ).rstrip()


def colour_of(kind: str) -> str:
    """Red for problems, green for their end, otherwise none."""
    last = kind.rpartition(".")[2]
    if last in ALARMING:
        return "red"
    return "green" if last in GOOD else ""


def facts_of(event: Event) -> str:
    """The fields that only some events have, as `name=value`."""
    extra = {key: value for key, value in event.items() if key not in KNOWN_FIELDS}
    return " ".join(
        f"{key}={fact(value)}" for key, value in extra.items() if value not in (None, "")
    )


def fact(value: object) -> str:
    """A value as text; floats with one decimal."""
    return f"{value:.1f}" if isinstance(value, float) else str(value)


def history_lines(reigns: Sequence[Reign], paint: Paint = PLAIN) -> list[str]:
    """The table of leaders, oldest first."""
    if not reigns:
        return ["no leader has been elected yet"]
    titles = ("LEADER", "TERM", "SINCE", "DURATION", "LEADERLESS BEFORE", "REASON")
    *past, last = reigns
    rows = [*(leadership_row(each, NONE) for each in past), leadership_row(last)]
    causes = [line for each in reigns if (line := election_cause(each))]
    return [*titled_table(titles, rows, paint), *causes]


def election_cause(reign: Reign) -> str:
    """`cause of term 3: n1: its disk is slow`; "" if it is unknown, or if the reason has already
    said that the leader went down."""
    cause = reign["cause"]
    if not cause or (cause["cause"] == "down" and reign["reason"].startswith(f"{cause['node']} ")):
        return ""
    return printable(f"cause of term {reign['term']}: {cause['summary']}")


def leadership_row(leadership: Mapping[str, object], unended: str = "ongoing") -> list[str]:
    """The row of a leader. `unended` is printed if no end was recorded."""
    began = parse_time(leadership["since"])
    length, gap, term = leadership["duration_ms"], leadership["gap_ms"], leadership["term"]
    return [
        printable(str(leadership["leader"])),
        number(term) if isinstance(term, int) else NONE,
        local_clock(began) if began else NONE,
        format_duration(length) if isinstance(length, int | float) else unended,
        format_measured(gap) if isinstance(gap, int | float) else NONE,
        printable(str(leadership["reason"])),
    ]
