"""The output of `conclave status`: the health, a row per node, and problems with their next step.

An unknown figure is `-`. If a node does not report, for example while it is paused, its applied
index is shown with its age.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, TypeAlias

from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.hints import Hint, command, then
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.fault_view import faults_by_node
from conclave.tools.terminal.view.health_view import (
    HEALTH_COLOURS,
    alarm_hint,
    painted_verdict,
    quorum_text,
    reason_lines,
    state_text,
    warning_lines,
)
from conclave.tools.terminal.view.reach_view import reach_lines
from conclave.tools.terminal.view.service_view import service_lines
from conclave.tools.terminal.view.table import flowing, printable, wrap
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import (
    counted,
    format_bytes,
    format_duration,
    format_interval,
    format_measured,
    format_together,
)

if TYPE_CHECKING:
    from conclave.cluster.model.document import LinkDocument, NodeDocument, StatusDocument

NONE = "-"
RTT = "RTT p50/p99"
STALE_MS = 1_000
CALM = frozenset({"running"})
"""States in small letters. All others need attention, and are in capitals."""
ENDED = frozenset({"exited", "failed", "backoff"})
STATE_COLOURS: Mapping[str, str] = {
    "ready": "green",
    "starting": "yellow",
    "paused": "yellow",
    "stopping": "yellow",
    "unknown": "yellow",
    "stopped": "dim",
    "degraded": "red",
    "exited": "red",
    "failed": "red",
    "backoff": "red",
    "down": "red",
}
Cell: TypeAlias = "Callable[[NodeDocument, Paint], str]"


def status_lines(
    document: StatusDocument,
    paint: Paint = PLAIN,
    *,
    wide: bool = False,
    is_ephemeral: bool = False,
) -> list[str]:
    """The output of `conclave status`. `wide` adds each node's view, and the links."""
    injected = faults_by_node(document)
    nodes = [with_faults(node, injected[node["name"]]) for node in document["nodes"]]
    notes = reason_lines(document["health"])
    notes += [paint(line, "yellow") for line in warning_lines(document["health"])]
    if split := split_view(nodes):
        notes.append(paint(f"nodes disagree on the leader: {split}", "yellow"))
    chosen = [column for column in COLUMNS if wide or column[0] not in WIDE_ONLY]
    period = period_text(document)
    titles = [f"{title} {period}" if title == RTT else title for title, _ in chosen]
    rows = [[cell(node, paint) for _, cell in chosen] for node in nodes]
    connection = document.get("connection")
    problems = [
        *lost_installation(document),
        *unexpected_ends(nodes),
        *(() if connection else corrupt_states(document)),
        *full_store(nodes, alarm_hint(document["health"])),
    ]
    named = (each.on(document["cluster"], is_ephemeral=is_ephemeral) for each in problems)
    lines = [
        *flowing(headline_parts(document, paint), paint.width),
        *notes,
        *titled_table(titles, rows, paint, OPTIONAL),
        *external_members(document, paint),
        *reach_lines(document),
        *backup_lines(document, paint),
        *service_lines([*document["groups"], *document["services"]], paint, injected),
        *(paint(printable(str(each)), "red") for each in named),
        *(link_lines(document["links"], period, paint) if wide else ()),
    ]
    return [part for line in lines for part in wrap(line, paint.width)]


def backup_lines(document: StatusDocument, paint: Paint) -> list[str]:
    """`backup: 12s ago, revision 7, every 1h to /srv/backups`, the changes, and the last error."""
    if (backups := document.get("backups")) is None:
        return []
    newest, age_ms, last = backups["newest"], backups["age_ms"], "none yet"
    if newest:
        age = "unconfirmed" if age_ms is None else f"{format_duration(age_ms)} ago"
        last = f"{age}, revision {newest['revision']}"
    if backups["overdue"]:
        last = f"{paint('OVERDUE', 'red')}, {last}"
    every = format_interval(backups["every_ms"])
    directory = printable(backups["directory"])
    lines = [f"backup: {last}, every {every} to {directory}"]
    if newest and (lag_ms := backups["lag_ms"]):
        lag = format_duration(lag_ms)
        lines.append(f"  changes: saved up to revision {backups['revision']}, {lag} behind")
    if backups["error"]:
        hint = f"; try: {backups['hint']}" if backups["hint"] else ""
        lines.append(paint(printable(f"the last backup failed: {backups['error']}{hint}"), "red"))
    return lines


def period_text(document: StatusDocument) -> str:
    """The period that the round trips cover: `(last 2s)`."""
    trips = [node["hb_rtt"] for node in document["nodes"]]
    period_ms = max((trip["period_ms"] for trip in trips), default=0)
    return f"(last {period_ms / 1e3:.0f}s)"


def with_faults(node: NodeDocument, injected: list[str]) -> NodeDocument:
    """Add injected faults to the faults of a node. Their text replaces the plain `pause`."""
    return {**node, "faults": injected + [word for word in node["faults"] if word != "pause"]}


def headline_parts(document: StatusDocument, paint: Paint) -> list[str]:
    """The first line: the health and the state of the cluster."""
    state, quorum = document["state"], document["quorum"]
    elections = counted(document["elections"], "election")
    past = [
        f"leaderless {document['leaderless_ms'] / 1000:.2f} s total ({elections})",
        f"uptime {format_duration(document['uptime_ms'])}",
    ]
    is_single_look = capabilities_of(document).follows_members and not document["directory"]
    return [
        paint(printable(document["cluster"]), "bold"),
        painted_verdict(document["health"], paint),
        paint(state_text(state), STATE_COLOURS.get(state.lower(), ""), "bold"),
        *([] if document["engine"] == "conclave" else [f"engine {printable(document['engine'])}"]),
        f"leader {printable(document['leader'] or NONE)}",
        f"term {index(document['term'])}",
        f"commit {index(document['commit'])}",
        quorum_text(quorum),
        *([] if is_single_look else past),
    ]


def split_view(nodes: Sequence[NodeDocument]) -> str:
    """The leader that each node sees, if running nodes disagree; else ""."""
    views: dict[str, list[str]] = {}
    for node in nodes:
        if node["state"] == "running" and node["leader"]:
            views.setdefault(node["leader"], []).append(node["name"])
    if len(views) < 2:
        return ""
    return "; ".join(f"{', '.join(names)} follow {leader}" for leader, names in views.items())


def lost_installation(document: StatusDocument) -> list[Hint]:
    """A warning if conclave's installation has changed since the start."""
    change = document["supervisor"]["installation"]
    return [Hint(f"{change}; next: ", then(command("down"), command("up")))] if change else []


def unexpected_ends(nodes: Sequence[NodeDocument]) -> list[Hint]:
    """The reasons of unexpected exits, with the supervisor's next step."""
    return [
        Hint(
            ": ".join(filter(None, (node["name"], ended["reason"], ended["detail"])))
            + (f"; next: {node['hint']}" if node["hint"] else "")
        )
        for node in nodes
        if node["state"] in ENDED and (ended := node["exit"]) and not ended["expected"]
    ]


def external_members(document: StatusDocument, paint: Paint = PLAIN) -> list[str]:
    """Members that `etcdctl member add` has added, with the next step if they do not run."""
    lines = []
    for member in document["external_members"]:
        kind = "learner" if member["learner"] else "voter"
        line = f"member {printable(member['id'])} ({kind}) was added by etcdctl"
        # A real etcd does not report whether a member runs.
        away = not member["up"] and document["engine"] == "conclave"
        if away:
            line += " and is not running: start it with the settings that etcdctl printed"
        lines.append(paint(line, "red" if away else ""))
    return lines


def corrupt_states(document: StatusDocument) -> list[Hint]:
    """Members that refuse clients because their data differs, with the next step.

    If no majority agrees, the node with the right data is `corrupt` too. So a node is named for a
    replacement only while a majority is not corrupt.
    """
    nodes, quorum = document["nodes"], document["quorum"]
    names = [node["name"] for node in nodes if "corrupt" in node["faults"]]
    others = [e for e in nodes if "corrupt" not in e["faults"] and e["role"] != "learner"]
    sound = sum(each["state"] == "running" for each in others)
    sound += sum(e["up"] and not e["learner"] for e in document["external_members"])
    if not names or sound >= quorum["needed"]:
        text = "corrupt: its data differs from the others, so it refuses clients"
        return [Hint(f"{name}: {text}: ", command("replace", name)) for name in names]
    disarm = command("alarm.disarm", force=True)
    if quorum["voters"] == 1 and document["operation"] == "replace":
        text = f"{names[0]} has the only copy of the data, so keep it"
        return [Hint(f"{text}. Its alarm blocks the replacement of the other node: ", disarm)]
    text = "the members' data is inconsistent and no majority agrees"
    for verb, states in (("resume", {"paused"}), ("start", {"stopped", *ENDED})):
        if away := [each["name"] for each in others if each["state"] in states]:
            return [Hint(f"{text}; another voter can decide: ", command(verb, *away))]
    if quorum["voters"] == 1:
        return [Hint(f"{names[0]}: corrupt: it refuses clients, and no other voter has the data")]
    replace = Hint(command("replace", "NODE"), " for only the one with wrong data")
    return [Hint(f"{text}, so none serves clients: ", then(replace, disarm))]


def full_store(nodes: Sequence[NodeDocument], hint: str) -> list[Hint]:
    """The message that the store is full, with the supervisor's next step."""
    if not any("nospace" in node["faults"] for node in nodes):
        return []
    return [Hint("the database quota is exceeded, so writes that need space are rejected: ", hint)]


def number(value: int | None) -> str:
    """A number with a thin space between groups of three digits."""
    return NONE if value is None else f"{value:,}".replace(",", "\N{NARROW NO-BREAK SPACE}")


def index(value: int | None) -> str:
    """A term or a log index, in plain digits as etcdctl prints it."""
    return NONE if value is None else str(value)


def state_cell(node: NodeDocument, paint: Paint) -> str:
    """The process state, with the exit code or signal of a process that ended."""
    state, ended = node["state"], node["exit"]
    text = state if state in CALM else state.upper()
    if state in ENDED and ended is not None:
        text += f"({ended['signal'] or ended['code']})"
    return paint(printable(text), STATE_COLOURS.get(state, ""))


def health_cell(node: NodeDocument, paint: Paint) -> str:
    """The health of the node."""
    health = printable(node["health"])
    return paint(health, HEALTH_COLOURS.get(health, ""))


def role_cell(node: NodeDocument, paint: Paint) -> str:
    role = printable(node["role"])
    return paint(role, "cyan", "bold") if role == "leader" else role


def applied_cell(node: NodeDocument, _: Paint) -> str:
    """The applied index, with its age if it is older than a second."""
    applied, age = node["applied"], node["age_ms"]
    stale = applied is not None and age is not None and age > STALE_MS
    return f"{index(applied)} ({format_duration(age or 0)} ago)" if stale else index(applied)


def rtt_cell(node: NodeDocument, _: Paint) -> str:
    """Round trip of heartbeats, median and 99th percentile, and the unanswered ones if any."""
    p50, p99 = node["hb_rtt"]["p50_ms"], node["hb_rtt"]["p99_ms"]
    parts = [] if p50 is None or p99 is None else [format_together(p50, p99)]
    if ratio := node["hb_rtt"]["unanswered_ratio"]:
        parts.append(f"{ratio:.0%} unanswered")
    return ", ".join(parts) or NONE


def fsync_cell(node: NodeDocument, paint: Paint) -> str:
    """The 99th percentile of finished syncs, or for how long the disk has stalled."""
    if stalled_ms := node["disk_stalled_ms"]:
        return paint(f"stalled {format_measured(stalled_ms)}", "red")
    return format_measured(node["fsync_p99_ms"])


def faults_cell(node: NodeDocument, paint: Paint) -> str:
    """Active faults of the node."""
    return paint(printable(", ".join(node["faults"])), "yellow") or NONE


def pid_cell(node: NodeDocument, _: Paint) -> str:
    return NONE if node["pid"] is None else str(node["pid"])


def uptime_cell(node: NodeDocument, _: Paint) -> str:
    """The time since the process started."""
    return NONE if node["uptime_ms"] is None else format_duration(node["uptime_ms"])


def cpu_cell(node: NodeDocument, _: Paint) -> str:
    """CPU usage in percent of a core."""
    return NONE if node["cpu_percent"] is None else f"{node['cpu_percent']:.0f}%"


def rss_cell(node: NodeDocument, _: Paint) -> str:
    """Resident memory."""
    return NONE if node["rss_bytes"] is None else format_bytes(node["rss_bytes"])


def database_cell(node: NodeDocument, _: Paint) -> str:
    """The size of the database, and its quota."""
    size, quota = node["database_bytes"], node["quota_bytes"]
    if size is None:
        return NONE
    return f"{format_bytes(size)} / {NONE if quota is None else format_bytes(quota)}"


COLUMNS: Sequence[tuple[str, Cell]] = (
    ("NODE", lambda node, _: printable(node["name"])),
    ("ROLE", role_cell),
    ("STATE", state_cell),
    ("HEALTH", health_cell),
    ("PID", pid_cell),
    ("UPTIME", uptime_cell),
    ("RESTARTS", lambda node, _: str(node["restarts"])),
    ("TERM", lambda node, _: index(node["term"])),
    ("LEADER", lambda node, _: printable(node["leader"] or NONE)),
    ("APPLIED", applied_cell),
    ("LAG", lambda node, _: number(node["lag"])),
    ("HEARTBEAT AGE", lambda node, _: format_measured(node["hb_age_ms"])),
    (RTT, rtt_cell),
    ("FSYNC p99", fsync_cell),
    ("CPU", cpu_cell),
    ("RSS", rss_cell),
    ("DB SIZE/QUOTA", database_cell),
    ("VERSION", lambda node, _: printable(node["version"] or NONE)),
    ("CLIENT", lambda node, _: printable(node["client"])),
    ("FAULTS", faults_cell),
)
WIDE_ONLY = frozenset({"TERM", "LEADER"})
OPTIONAL = (
    *("RSS", "CPU", "PID", "UPTIME", "RESTARTS", "VERSION", "FSYNC p99", "DB SIZE/QUOTA"),
    *("APPLIED", "CLIENT", "LAG", "HEARTBEAT AGE"),
)
"""The columns that a narrow terminal hides, the least important first."""


def link_lines(links: Sequence[LinkDocument], period: str, paint: Paint) -> list[str]:
    """The table of links, with the round trips of heartbeats."""
    if not links:
        return []
    titles = ("LINK", "p50", "p99", f"MAX {period}", "AGE", "COUNT", "UNANSWERED")
    rows = [
        [
            printable(f"{link['from']}→{link['to']}"),
            format_measured(link["p50_ms"]),
            format_measured(link["p99_ms"]),
            format_measured(link["max_ms"]),
            format_measured(link["age_ms"]),
            number(link["count"]),
            NONE if (ratio := link["unanswered_ratio"]) is None else f"{ratio:.0%}",
        ]
        for link in links
    ]
    return ["", *titled_table(titles, rows, paint)]
