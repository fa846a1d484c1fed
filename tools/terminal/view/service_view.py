"""Services of a cluster as lines for a terminal. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import compress
from typing import TYPE_CHECKING

from conclave.cluster.model.hints import Hint, command, then
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import format_bytes, format_duration

if TYPE_CHECKING:
    from conclave.cluster.model.document import Exit, ServiceDocument

NONE = "-"
NO_FAULTS: Mapping[str, Sequence[str]] = {}
TITLES = (
    "SERVICE",
    "STATE",
    "PID",
    "UPTIME",
    "RESTARTS",
    "PORT",
    "CPU",
    "RSS",
    "PROBE",
    "UNAVAILABLE total/max",
)
OPTIONAL = ("RSS", "CPU", "PID", "UPTIME", "RESTARTS")
"""The columns that a narrow terminal hides, the least important first."""


def service_lines(
    services: Sequence[ServiceDocument],
    paint: Paint = PLAIN,
    faults: Mapping[str, Sequence[str]] = NO_FAULTS,
    titles: Sequence[str] = TITLES,
) -> list[str]:
    """A table of the services, and the reason of each unexpected exit.

    Args:
        faults: by service. The column appears while there are any.
        titles: the other columns.
    """
    if not services:
        return []
    chosen = [title in titles for title in TITLES]
    shown = list(compress(TITLES, chosen))
    rows = [list(compress(_row(each, paint), chosen)) for each in services]
    found = [faults.get(each["name"], ()) for each in services]
    if any(found):
        shown.append("FAULTS")
        for row, texts in zip(rows, found, strict=True):
            row.append(paint(printable(", ".join(texts)), "yellow") or NONE)
    ends = [
        printable(f"{each['name']} exited unexpectedly: {_reason(each['exit'])}")
        for each in services
        if each["exit"] is not None and not each["exit"]["expected"]
    ]
    return [*titled_table(shown, rows, paint, OPTIONAL), *(paint(line, "red") for line in ends)]


def _reason(found: Exit) -> str:
    from conclave.cluster.model.document import exit_reason  # most clusters have no such service

    return exit_reason(found)


def _row(service: ServiceDocument, paint: Paint) -> list[str]:
    running = service["state"] == "running"
    uptime, cpu, rss = service["uptime_ms"], service["cpu_percent"], service["rss_bytes"]
    measured = service["probes"] > 0
    times = (service["unavailable_total_ms"], service["unavailable_max_ms"])
    return [
        printable(service["name"]),
        (service["state"] if running else paint(service["state"].upper(), "yellow"))
        + (", leader" if service["name"] in service.get("leaders", ()) else ""),
        str(service["pid"] or NONE),
        NONE if uptime is None else format_duration(uptime),
        str(service["restarts"]),
        str(service["port"] or NONE),
        NONE if cpu is None else f"{cpu:.0f}%",
        NONE if rss is None else format_bytes(rss),
        _probe(service, paint),
        " / ".join(map(format_duration, times)) if measured else NONE,
    ]


def _probe(service: ServiceDocument, paint: Paint) -> str:
    if service["available"] is None or not service["probes"]:
        return NONE
    return (
        "ok" if service["available"] else paint(printable(service["outages"][-1]["error"]), "red")
    )


def adding_again(name: str, change: str) -> Hint:
    """The hint to add a service again with a change, such as `with --trace`.

    `service rm` forgets the service's command and options, so the user needs them first.
    """
    find = f"find the command that added {name}"
    return then(find, command("service.rm", name), f"run that command {change}")
