"""`conclave heal`: end faults."""

from __future__ import annotations

import click

from conclave.cluster.model.link_selector import is_link
from conclave.tools.cli.fault_actions import change_faults
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_link
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.node_actions import joined


@click.command("heal", cls=Command)
@click.argument("words", metavar="[LINK|NODE|SERVICE]...", nargs=-1, shell_complete=complete_link)
@click.option(
    "--fault",
    "faults",
    type=int,
    multiple=True,
    help="Remove the fault with this ID, as listed by `conclave faults`. Can be repeated.",
)
@pass_session
def heal_command(session: Session, words: tuple[str, ...], faults: tuple[int, ...]) -> None:
    """Remove the faults on the given links, nodes and services.

    Without arguments, remove all faults and resume paused nodes. Nodes that are down are not
    restarted: use `conclave start down`.
    """
    links = [word for word in words if is_link(word)]
    nodes = joined([word for word in words if not is_link(word)])
    change_faults(session, "heal", faults=faults, ways=links, nodes=nodes)
