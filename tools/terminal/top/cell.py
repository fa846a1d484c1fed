"""The texts on the screen of `conclave top`, from the status and events.

Colours only repeat what the text says.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from rich.text import Text

from conclave.cluster.model.document import Event, NodeDocument, Sample, StatusDocument
from conclave.cluster.summary.health import verdict
from conclave.tools.terminal.view.event_view import colour_of, facts_of, parse_time
from conclave.tools.terminal.view.health_view import (
    HEALTH_COLOURS,
    quorum_text,
    reason_lines,
    state_text,
    warning_lines,
)
from conclave.tools.terminal.view.status_view import NONE, index, number
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_bytes, format_duration, format_measured

NODE_COLUMNS = ("NODE", "ROLE", "STATE", "HEALTH", "APPLIED", "LAG", "WRITE p99", "CPU", "RSS")
SHOWN_S = 60
STATE_STYLES = {"running": "", "paused": "yellow", "starting": "yellow", "stopping": "yellow"}
CUT = "blocked"


def headline(status: StatusDocument) -> Text:
    """Two lines about the cluster, its health first, and a line for each reason."""
    health = status["health"]
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(f"{printable(status['cluster'])}  ", "bold")
    colour = HEALTH_COLOURS.get(health["state"], "")
    text.append(f"{printable(verdict(health))}  ", f"bold {colour}")
    text.append(state_text(status["state"]), "" if status["state"] == "READY" else "bold red")
    text.append(f"  {quorum_text(status['quorum'])}\n")
    parts = [
        f"leader {printable(status['leader'] or NONE)}",
        f"term {index(status['term'])}",
        f"commit {index(status['commit'])}",
        f"leaderless {status['leaderless_ms'] / 1e3:.1f} s",
        f"uptime {format_duration(status['uptime_ms'])}",
    ]
    text.append("  ".join(parts))
    for line in [*reason_lines(health), *warning_lines(health)] if health else ():
        text.append(f"\n{line}", "yellow")
    return text


def node_row(node: NodeDocument) -> list[Text]:
    """The cells of `NODE_COLUMNS`."""
    state = " ".join([node["state"], *(word for word in node["faults"] if word != "pause")])
    style = STATE_STYLES.get(node["state"], "red")
    if node["disk_stalled_ms"]:
        state, style = "disk stalled", "red"
    cpu, memory, health = node["cpu_percent"], node["rss_bytes"], node["health"]
    return [
        Text(printable(node["name"]), "bold"),
        Text(printable(node["role"]), "bold green" if node["role"] == "leader" else ""),
        Text(printable(state), style),
        Text(printable(health), HEALTH_COLOURS.get(health, "")),
        Text(index(node["applied"]), justify="right"),
        Text(number(node["lag"]), justify="right"),
        Text(format_measured(node["write_p99_ms"]), justify="right"),
        Text(NONE if cpu is None else f"{cpu:.0f}%", justify="right"),
        Text(NONE if memory is None else format_bytes(memory), justify="right"),
    ]


def unseen_row(node: NodeDocument) -> list[Text]:
    """The cells of a node while its supervisor does not answer."""
    rest = [Text("unknown" if title == "STATE" else NONE, "dim") for title in NODE_COLUMNS[1:]]
    return [Text(printable(node["name"]), "bold"), *rest]


def link_rows(status: StatusDocument) -> list[list[Text]]:
    """A row per sender and a column per receiver, with round trips or the active fault."""
    names = [node["name"] for node in status["nodes"]]
    faults = {fault["target"]: fault["text"] for fault in status["faults"]}
    trips = {(link["from"], link["to"]): link for link in status["links"]}

    def cell(sender: str, to: str) -> Text:
        fault = faults.get(f"{sender}:{to}")
        if fault is not None:
            return Text("cut" if fault == CUT else printable(fault), "red")
        link = trips.get((sender, to))
        if sender == to or link is None or link["p50_ms"] is None or link["p99_ms"] is None:
            return Text("·", "dim")
        return Text(f"{brief(link['p50_ms'])}/{brief(link['p99_ms'])}")

    return [
        [Text(printable(sender), "bold"), *(cell(sender, to) for to in names)] for sender in names
    ]


def brief(milliseconds: float) -> str:
    """A measured duration in a table whose caption names milliseconds as the unit."""
    return format_measured(milliseconds).removesuffix(" ms").replace(" ", "")


def event_row(event: Event) -> Text:
    """`12:00:01.123 leader.elected n2 term=7`."""
    kind, moment = printable(str(event.get("type", NONE))), parse_time(event.get("ts"))
    clock = moment.astimezone().strftime("%H:%M:%S.%f")[:-3] if moment else NONE
    text = Text(no_wrap=True, overflow="ellipsis")
    text.append(f"{clock} ", "dim")
    text.append(f"{kind:<17} ", colour_of(kind))
    text.append(f"{printable(str(event.get('node') or NONE)):<3} ")
    return text.append(printable(facts_of(event)))


def commit_rates(samples: Sequence[Sample]) -> list[float]:
    """Committed entries per second, for the last minute."""
    recent = samples[-SHOWN_S - 1 :]
    return [
        max(0, now["commit"] - before["commit"]) * 1e3 / max(1.0, now["t_ms"] - before["t_ms"])
        for before, now in pairwise(recent)
    ]


def round_trips(samples: Sequence[Sample]) -> list[float]:
    """p99 of the slowest link in milliseconds, for the last minute; 0 = no heartbeat returned."""
    return [
        max((p99 for _, p99 in sample["links"].values()), default=0.0)
        for sample in samples[-SHOWN_S:]
    ]
