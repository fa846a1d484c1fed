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


@click.command("link", cls=Command, short_help="Make links slow, lossy or blocked.")
@click.argument("ways", metavar="LINK...", nargs=-1, required=True, shell_complete=complete_link)
@click.option("--block", "blocked", is_flag=True, help="Drop all messages.")
@click.option("--delay", "delay_ms", type=duration, help="Delay each message by this time.")
@click.option("--jitter", "jitter_ms", type=duration, help="Random extra delay, up to this time.")
@click.option("--loss", type=share, help="Share of messages to drop, such as 5%.")
@click.option("--dup", "duplicate", type=share, help="Share of messages to deliver twice.")
@click.option("--reorder", type=share, help="Share of messages to deliver after later ones.")
@click.option("--corrupt", type=share, help="Share of messages in which one bit is flipped.")
@click.option("--rate", "rate_bytes", type=throughput, help="Bandwidth limit, such as 1MB/s.")
@click.option(
    "--count", type=click.IntRange(min=1), help="Affect only this many messages, or writes."
)
@click.option(
    "--answer",
    type=click.Choice(get_args(WrongAnswer)),
    help="Answer writes of a client with this error of etcd. A lost one is applied.",
)
@click.option(
    "--profile",
    type=click.Choice(get_args(ProfileName)),
    help="Delay, jitter and loss of a typical network.",
)
@for_option
@pass_session
def link_command(session: Session, /, **params: Any) -> None:
    """Impair LINKs: n1:n2 (from n1 to n2), n1-n2 (both directions), leader-followers, all.

    One end can be a service, such as lockd-n2, or `client` for all etcd clients. TCP repairs these
    connections, so everything arrives: blocked data after the fault, lost data when TCP sends it
    again, after 200ms or more. --dup, --reorder and --corrupt have no effect there, and --count
    only with --answer.
    """
    change_faults(session, "link", **params)
