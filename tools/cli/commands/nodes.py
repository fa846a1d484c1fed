"""The commands that start, stop, pause and replace nodes: one table, because they differ only in
their options and texts."""

from __future__ import annotations

import signal
from typing import Any

import click

from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.node_actions import (
    member_timeout_option,
    nodes_argument,
    run_on_nodes,
    stop_timeout_option,
)
from conclave.tools.settings.click_types import whole_duration


def _command(name: str, short_help: str, text: str, *options: Any) -> click.Command:
    """The command NAME, which calls the management command of that name."""

    @pass_session
    def run(session: Session, /, **params: Any) -> None:
        run_on_nodes(session, name, **params)

    for option in reversed((nodes_argument, *options)):
        run = option(run)
    return click.command(name, cls=Command, short_help=short_help, help=text)(run)


def signal_name(text: str) -> str:
    """`SIGTERM` for `SIGTERM`, `term` or `15`.

    Raises:
        click.BadParameter: unknown signal.
    """
    try:
        if text.isdecimal():
            return signal.Signals(int(text)).name
        name = text.upper()
        return signal.Signals[name if name.startswith("SIG") else f"SIG{name}"].name
    except (KeyError, ValueError):
        raise click.BadParameter(f"there is no signal {text!r}", param_hint="--signal") from None


force_option = click.option(
    "--force", is_flag=True, help="With --rolling: go on although the quorum will be lost."
)
start_command = _command(
    "start",
    "Start nodes that are down.",
    "Start nodes and services. Those that already run are left alone.",
    click.option(
        "--wait/--no-wait", default=True, show_default=True, help="Wait until they serve."
    ),
)
stop_command = _command(
    "stop",
    "Shut nodes down in good order.",
    "Shut nodes and services down with SIGTERM. A leader first hands leadership over.",
    stop_timeout_option,
)
restart_command = _command(
    "restart",
    "Stop nodes and start them again.",
    "Stop nodes and services as `conclave stop` does, and start them. Those that are down are "
    "started.\n\n"
    "--rolling takes nodes that are down, then followers, then the leader, unless you name the "
    "nodes in another order. It refuses a node if the others are not a healthy quorum. Ctrl-C "
    "stops it after the current node.",
    click.option(
        "--rolling", is_flag=True, help="One by one: wait for each until it has caught up."
    ),
    force_option,
    stop_timeout_option,
)
kill_command = _command(
    "kill",
    "Kill nodes with SIGKILL, as a crash would.",
    "Kill nodes and services. They cannot flush data or notify clients and peers.",
    click.option(
        "--signal",
        default="SIGKILL",
        show_default=True,
        callback=lambda _, __, text: signal_name(text),
        help="Signal to send.",
    ),
    click.option(
        "--restart-after",
        "restart_after_ms",
        type=whole_duration,
        help="Start the nodes again after this time.",
    ),
    click.option("--power-loss", is_flag=True, help="Also drop written data that was not synced."),
    click.option("--rolling", is_flag=True, help="One by one: wait for each until it is back."),
    click.option(
        "--gap",
        "gap_ms",
        type=whole_duration,
        default="0",
        help="One by one, with this pause between two nodes.",
    ),
    force_option,
)
pause_command = _command(
    "pause",
    "Freeze nodes with SIGSTOP.",
    "Freeze nodes and services. They keep sockets and files open, but do not answer.",
    click.option("--for", "for_ms", type=whole_duration, help="Resume the nodes after this time."),
)
resume_command = _command(
    "resume",
    "Continue paused nodes.",
    "Continue paused nodes and services with SIGCONT. Those that run are left alone.",
)
defrag_command = _command(
    "defrag",
    "Rewrite the databases of nodes, to free space.",
    "Rewrite the databases of nodes without their unused space, one node after the other.\n\n"
    "A real etcd answers no request meanwhile.",
    click.option(
        "--timeout",
        "timeout_ms",
        type=whole_duration,
        default="2m",
        show_default=True,
        help="Give up after this time.",
    ),
)
promote_command = _command(
    "promote",
    "Turn learners into voters.",
    "Give learners a vote as soon as they have caught up. Voters are left alone.",
    member_timeout_option,
)
remove_command = _command(
    "remove",
    "Remove nodes from the cluster for good.",
    "Remove nodes one by one, whether they run or not.\n\n"
    "Their files are moved to the folder removed/ in the cluster's data directory.",
    member_timeout_option,
)
replace_command = _command(
    "replace",
    "Replace nodes by new, empty ones.",
    "Replace nodes, for example after damage. The new nodes copy the data from the others.\n\n"
    "The other nodes must be a quorum.",
    member_timeout_option,
)
