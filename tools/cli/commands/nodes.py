"""The commands that start, stop, pause and replace nodes: one table, because they differ only in
their options and texts."""

from __future__ import annotations

import signal
from contextlib import nullcontext
from typing import Any

import click

from conclave.tools.cli.external.machine_plan import PLAN_OPTIONS, agreed_nodes
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.member_changes import changing, root_option
from conclave.tools.cli.node_actions import (
    member_timeout_option,
    nodes_argument,
    run_on_nodes,
    stop_timeout_option,
)
from conclave.tools.settings.click_types import share, whole_duration


def _command(name: str, text: str, *options: Any) -> click.Command:
    """The command NAME, which calls the management command of that name."""

    @pass_session
    def run(session: Session, /, **params: Any) -> None:
        with changing(session, name, params.pop("user")) if "user" in params else nullcontext():
            if "yes" in params:
                asked = {key: params.pop(key) for key in ("dry_run", "yes")}
                params["nodes"] = agreed_nodes(session, name, params["nodes"], **asked)
            if params["nodes"] is not None:
                run_on_nodes(session, name, **params)

    for option in reversed((nodes_argument, *options)):
        run = option(run)
    return click.command(name, cls=Command, help=text)(run)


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
        raise click.BadParameter(f"unknown signal {text!r}", param_hint="--signal") from None


force_option = click.option(
    "--force", is_flag=True, help="With --rolling, continue even if quorum would be lost."
)
start_command = _command(
    "start",
    "Start nodes and services. Any that are already running are skipped.\n\n"
    "On a connected cluster, it prints the commands for each machine, and asks. It refuses a "
    "member whose data is gone.",
    click.option(
        "--wait/--no-wait",
        default=True,
        show_default=True,
        help="Wait until the nodes and services are ready.",
    ),
    *PLAN_OPTIONS,
)
stop_command = _command(
    "stop",
    "Stop nodes and services with SIGTERM. The leader transfers leadership before it exits.",
    stop_timeout_option,
)
restart_command = _command(
    "restart",
    "Stop nodes and services gracefully, then start them again. Any that are down are started.\n\n"
    "--rolling restarts nodes that are down first, then followers, then the leader, unless you "
    "list the nodes in a different order. It refuses to restart a node if the others do not form "
    "a healthy quorum. Ctrl-C stops after the current node.",
    click.option(
        "--rolling", is_flag=True, help="Restart one node at a time, waiting for each to catch up."
    ),
    force_option,
    stop_timeout_option,
)
kill_command = _command(
    "kill",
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
        help="Restart the nodes after this duration.",
    ),
    click.option(
        "--power-loss", is_flag=True, help="Also discard writes that were not synced to disk."
    ),
    click.option(
        "--lose-disk",
        is_flag=True,
        help="Also take away the nodes' data. It is set aside, not deleted.",
    ),
    click.option(
        "--rolling", is_flag=True, help="Kill one node at a time, waiting for each to recover."
    ),
    click.option(
        "--gap",
        "gap_ms",
        type=whole_duration,
        default="0",
        help="Kill one node at a time, with this delay between nodes.",
    ),
    force_option,
)
pause_command = _command(
    "pause",
    "Pause nodes and services. Their sockets and files stay open, but they stop responding.",
    click.option(
        "--for", "for_ms", type=whole_duration, help="Resume the nodes after this duration."
    ),
)
resume_command = _command(
    "resume",
    "Resume paused nodes and services with SIGCONT. Any that are not paused are skipped.",
)
defrag_command = _command(
    "defrag",
    "Defragment node databases to free disk space, one node at a time, the leader last.\n\n"
    "A node whose disk lacks the space refuses. The first failure ends the command. "
    "Learners are skipped. A real etcd does not serve requests while it is being defragmented, "
    "so its leader first hands over the leadership.",
    click.option(
        "--if-free",
        type=share,
        help="Skip the nodes whose database has less unused space than this, such as 30%. "
        "A real etcd counts all that a compaction has freed only after the next writes.",
    ),
    click.option(
        "--timeout",
        "timeout_ms",
        type=whole_duration,
        help="Maximum time to wait for all nodes to be defragmented.  "
        "[default: 2m without progress]",
    ),
    root_option,
)
promote_command = _command(
    "promote",
    "Promote learners to voting members once they have caught up. Voting members are skipped.",
    member_timeout_option,
    root_option,
)
remove_command = _command(
    "remove",
    "Remove nodes one at a time, whether or not they are running.\n\n"
    "Their files are moved to removed/ in the cluster's data directory.",
    member_timeout_option,
    root_option,
)
replace_command = _command(
    "replace",
    "Replace nodes, for example after data corruption. New nodes copy the data from their "
    "peers.\n\n"
    "The remaining nodes must form a quorum. On a connected cluster, it prints the commands for "
    "each machine, and asks. The old data is set aside there.",
    member_timeout_option,
    root_option,
    *PLAN_OPTIONS,
)
