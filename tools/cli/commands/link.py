"""`conclave link`: make links slow, lossy or blocked."""

from __future__ import annotations

from typing import Any, get_args

import click

from conclave.cluster.model.document import ProfileName, WrongAnswer
from conclave.tools.cli.fault_actions import change_faults, for_option
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_link
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import duration, share, throughput


@click.command("link", cls=Command)
@click.argument("ways", metavar="LINK...", nargs=-1, required=True, shell_complete=complete_link)
@click.option("--block", "blocked", is_flag=True, help="Drop all messages.")
@click.option("--delay", "delay_ms", type=duration, help="Delay each message by this duration.")
@click.option(
    "--jitter", "jitter_ms", type=duration, help="Add a random delay of up to this duration."
)
@click.option("--loss", type=share, help="Percentage of messages to drop, such as 5%.")
@click.option(
    "--dup",
    "duplicate",
    type=share,
    help="Percentage of messages to duplicate. Only for links between nodes.",
)
@click.option(
    "--reorder", type=share, help="Percentage of messages to reorder. Only for links between nodes."
)
@click.option(
    "--corrupt",
    type=share,
    help="Percentage of messages to corrupt by flipping one bit. Only for links between nodes.",
)
@click.option("--rate", "rate_bytes", type=throughput, help="Bandwidth limit, such as 1MB/s.")
@click.option(
    "--count",
    type=click.IntRange(min=1),
    help="Affect only this many messages (with --answer, this many writes).",
)
@click.option(
    "--answer",
    type=click.Choice(get_args(WrongAnswer)),
    help="Fail a client's writes with this etcd error. With `lost`, the write still commits.",
)
@click.option(
    "--profile",
    type=click.Choice(get_args(ProfileName)),
    help="Apply the delay, jitter and loss that are typical of this kind of network.",
)
@for_option
@pass_session
def link_command(session: Session, /, **params: Any) -> None:
    """Inject network faults into links.

    LINK is n1:n2 (from n1 to n2), n1-n2 (both directions), leader-followers or all. One end can be
    a service, as in lockd-n2 for a service named lockd, or the word `client` for all etcd clients.

    Services and clients connect over TCP, so all their data eventually arrives. Blocked data
    arrives when the fault ends, and lost data is retransmitted after 200ms or more. On these links,
    and on all links with --engine etcd, --dup, --reorder and --corrupt are rejected, and --count
    requires --answer.
    """
    change_faults(session, "link", **params)
