"""Tab completion of clusters, nodes, selectors, links, conditions and event types.

Names come from directories. The supervisor is not asked, so that a cluster that hangs cannot block
the shell.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

import click
from click.shell_completion import CompletionItem

from conclave.tools.cli.framework.session import Session

if TYPE_CHECKING:
    from conclave.cluster.client.client import KnownCluster

SELECTORS = {
    "all": "all nodes",
    "leader": "the current leader",
    "followers": "all followers",
    "learners": "non-voting members",
    "any": "a random node",
    "any-follower": "a random follower",
    "minority": "the most nodes that can fail without losing quorum",
    "majority": "the fewest nodes whose failure loses quorum",
    "others": "all nodes except the leader",
    "running": "running nodes",
    "paused": "paused nodes",
    "down": "nodes and services that are not running",
    "oldest": "the node with the longest uptime",
    "lagging": "the node that is furthest behind",
}
SHAPES = {
    "ring": "each node reaches a different majority",
    "bridge": "one node reaches both halves",
}
LINKS = {
    "all": "all links between nodes",
    "leader-followers": "the leader's links, in both directions",
    "leader:followers": "the leader's outgoing links",
}
CONDITIONS = {
    "healthy": "all members are healthy",
    "ready": "a leader has committed a write",
    "leader": "there is a leader",
    "no-leader": "there is no leader",
    "converged": "all running nodes have applied all committed entries",
    "down": "no node is running",
    "node": "for example, node n2=paused",
    "service": "for example, service lockd=running",
    "term": "for example, term>7",
    "event": "for example, event leader.elected",
}
EVENT_TYPES = (
    "cluster.*",
    "node.*",
    "node.exited",
    "node.serving",
    "fault.*",
    "health.*",
    "raft.*",
    "leader.elected",
    "leader.lost",
    "quorum.lost",
    "quorum.regained",
    "service.*",
)


def matching(words: Iterable[tuple[str, str]], start: str) -> list[CompletionItem]:
    """The words that begin with `start`, with their explanations."""
    return [CompletionItem(word, help=text) for word, text in words if word.startswith(start)]


def complete_cluster(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of clusters."""
    return matching(((known.name, known.state) for known in readable_clusters()), incomplete)


def readable_clusters() -> list[KnownCluster]:
    """All clusters; none if their folder is unreadable, which the command itself will report."""
    from conclave.cluster.client.client import known_clusters

    try:
        return known_clusters()
    except OSError:
        return []


def complete_selector(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete nodes, selectors and services. After `!`, there are no services."""
    words = [(name, "node") for name in node_names(ctx)] + list(SELECTORS.items())
    if incomplete.startswith("!"):
        words = [(f"!{word}", f"all except: {text}") for word, text in words]
    return [*matching(words, incomplete), *complete_service(ctx, param, incomplete)]


def complete_service(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of services."""
    return matching(((name, "service") for name in service_names(ctx)), incomplete)


def complete_trace(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of services, and of other programs that have a trace."""
    files = (path for c in chosen_clusters(ctx) for path in c.directory.glob("services/*/trace.*"))
    names = dict.fromkeys(service_names(ctx), "service") | {p.parent.name: "trace" for p in files}
    return matching(sorted(names.items()), incomplete)


def complete_partition(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete selectors, also after a slash, and shapes."""
    before, slash, last = incomplete.rpartition("/")
    found = complete_selector(ctx, param, last)
    items = [CompletionItem(before + slash + item.value, help=item.help) for item in found]
    return items if slash else items + matching(SHAPES.items(), incomplete)


def complete_failpoint(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete nodes, failpoints and actions."""
    from conclave.node.faults.failpoint_list import POINTS

    point, equals, _ = incomplete.partition("=")
    if equals:
        actions = [(f"{point}={action}", "") for action in ("panic", "error", "sleep:200ms")]
        return matching(actions, incomplete)
    points = [(f"{name}=", found.text) for name, found in POINTS.items()]
    selectors = complete_selector(ctx, param, incomplete)
    return [*selectors, *matching([("ls", "list the failpoints"), *points], incomplete)]


def complete_link(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete nodes and links; after `n1:` or `n1-`, the other end."""
    nodes, clients = node_names(ctx), [*service_names(ctx), "client"]
    begun = [f"{name}{sign}" for name in (*nodes, *clients) for sign in ":-"]
    first = next((start for start in begun if incomplete.startswith(start)), None)
    if first is None:
        names = [(name, "node") for name in nodes] + [(name, "service") for name in clients[:-1]]
        return matching([*names, *((start, "link") for start in begun), *LINKS.items()], incomplete)
    others = nodes if first[:-1] in clients else [*nodes, *clients]
    ends = [(first + end, "link") for end in others if end != first[:-1]]
    return matching(ends + list(LINKS.items()), incomplete)


def complete_node(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of nodes."""
    return matching(((name, "node") for name in node_names(ctx)), incomplete)


def complete_condition(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the conditions of `conclave wait`."""
    return matching(CONDITIONS.items(), incomplete)


def complete_event_type(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    return matching(((name, "") for name in EVENT_TYPES), incomplete)


def node_names(ctx: click.Context) -> list[str]:
    """The nodes that have a directory in the chosen cluster."""
    clusters = chosen_clusters(ctx)
    return sorted(path.parent.name for c in clusters for path in c.directory.glob("n*/log"))


def service_names(ctx: click.Context) -> list[str]:
    """The services of the chosen cluster."""
    from conclave.cluster.host.places import read_json

    names: set[str] = set()
    for cluster in chosen_clusters(ctx):
        with suppress(OSError, ValueError, KeyError, TypeError):  # there are none, or no file
            rows = read_json(cluster.directory / "services.json")["services"]
            names |= {str(row["settings"]["name"]) for row in rows}
    return sorted(names)


def chosen_clusters(ctx: click.Context) -> list[KnownCluster]:
    """The cluster that `-c` names, else those that the command can mean."""
    known = readable_clusters()
    session = ctx.find_object(Session)
    given = session.cluster if session is not None else None
    return (
        [cluster for cluster in known if cluster.name == given] if given else likely_clusters(known)
    )


def likely_clusters(known: list[KnownCluster]) -> list[KnownCluster]:
    """The clusters that a command without `-c` can mean: those that run, else all."""
    return [cluster for cluster in known if cluster.state == "running"] or known
