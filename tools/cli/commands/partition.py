"""`conclave partition`: cut the links between groups of nodes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, get_args

import click

from conclave.cluster.model.document import PartitionShape
from conclave.cluster.model.hints import command
from conclave.tools.cli.fault_actions import change_faults, for_option
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_partition
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.node_actions import joined

SHAPES = [(shape,) for shape in get_args(PartitionShape)]


@click.command("partition", cls=Command)
@click.argument(
    "groups",
    metavar="NODE...[/NODE...]",
    nargs=-1,
    required=True,
    shell_complete=complete_partition,
)
@click.option("--one-way", is_flag=True, help="Drop only the messages that the first group sends.")
@for_option
@pass_session
def partition_command(session: Session, /, groups: tuple[str, ...], **params: Any) -> None:
    """Partition the network between groups of nodes, such as `minority` or `n1 n2/n3`.

    Nodes that are not listed form a separate group. A group can include services, as in `lockd n1`,
    or the word `client` for all etcd clients.

    You can specify a shape instead of groups. In a `ring`, each node reaches a different majority.
    In a `bridge`, one node reaches both halves.
    """
    shape = groups[0] if groups in SHAPES else None
    cut = () if shape else groups_of(session, groups)
    change_faults(session, "partition", groups=cut, shape=shape, **params)


def groups_of(session: Session, words: Sequence[str]) -> list[tuple[str, ...]]:
    """The groups of selectors in `n1 n2/n3`.

    Raises:
        click.BadParameter: a group is empty, or a word names a link.
    """
    links = [word for word in words if ":" in word]
    if links:
        block = session.addressed(command("link", links[0], block=True))
        raise click.BadParameter(f"{links[0]} is a link: use {block}")
    groups = [joined(group.split()) for group in " ".join(words).split("/")]
    if not all(groups):
        raise click.BadParameter("a group is empty: expected groups such as n1 n2/n3")
    return groups
