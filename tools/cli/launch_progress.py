"""The output of `conclave up`: a line for each phase of the launch, then commands to try next.

A terminal and a CI log show the same lines. A long launch also has a progress bar on a terminal.
"""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, cast

from conclave.cluster.client.launch import launch
from conclave.cluster.entry.rights import try_backups
from conclave.cluster.model.document import HealthDocument, Progress, StatusDocument
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.settings.variables import etcdctl_variables
from conclave.tools.cli.framework.session import Session
from conclave.tools.own_program import conclave_command
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.health_view import HEALTH_COLOURS, hint_lines, reason_lines
from conclave.tools.terminal.view.reach_view import RESTRICT_ACCOUNTS, open_to_accounts, reach_lines
from conclave.tools.terminal.view.table import printable
from conclave.transport.local_socket import why_accounts_are_unknown
from conclave.wording import counted, listed

if TYPE_CHECKING:
    from collections.abc import Generator

    from conclave.cluster.settings.config import ClusterConfig


LABEL_WIDTH = 28


@dataclass(slots=True)
class Launch:
    """The progress of a launch so far."""

    node_ms: dict[str, float] = field(default_factory=dict)
    """Time from fork to serving by node, in the order in which they began to serve."""
    phases: dict[str, float] = field(default_factory=dict)
    status: StatusDocument | None = None
    ready_ms: float = 0.0
    already_up: bool = False
    warnings: list[str] = field(default_factory=list)
    """About the destination of its scheduled backups."""

    def take(self, progress: Progress, paint: Paint = PLAIN) -> str:
        """Record one report of the launcher; return the line to print, or ""."""
        phase, ms = progress["phase"], progress.get("ms", 0.0)
        self.status = progress.get("status", self.status)
        if phase == "node":
            self.node_ms[progress["node"]] = ms
        elif phase == "node-failed":
            text = f"{progress['node']} failed: {progress.get('reason') or 'unknown'}"
            return f" {paint('✗', 'red')} {printable(text)}"
        elif phase == "already-up":
            self.already_up = True
        elif phase == "ready":
            self.ready_ms = ms
        else:
            self.phases[phase] = ms
            if alarms := progress.get("alarms"):  # the supervisor's write passes, but puts do not
                return f" {paint('!', 'yellow')} {printable('; '.join(alarms))}"
            return phase_line(self.label(progress), ms, self.detail(phase), paint)
        return ""

    def label(self, progress: Progress) -> str:
        """The result of a finished phase."""
        match progress["phase"]:
            case "snapshot":
                return "snapshot loaded"
            case "zygote":
                return "supervisor started"
            case "nodes":
                return f"{counted(len(self.node_ms), 'node')} serving"
            case "leader":
                return f"leader {progress['node']} elected, term {progress['term']}"
            case "write":
                return "first write committed"
            case other:
                return other

    def detail(self, phase: str) -> str:
        """For the phase that waits for all nodes: the time of each."""
        if phase != "nodes":
            return ""
        return "  ".join(f"{name} {ms:.0f}" for name, ms in sorted(self.node_ms.items()))


def phase_line(label: str, ms: float, detail: str, paint: Paint) -> str:
    """` ✓ 3 nodes serving            41 ms   n1 17  n2 18  n3 41`."""
    text = f" {paint('✓', 'green')} {printable(label):<{LABEL_WIDTH}}{ms:>5.0f} ms"
    return f"{text}   {paint(printable(detail), 'dim')}" if detail else text


def ready_lines(launch: Launch, status: StatusDocument, paint: Paint = PLAIN) -> list[str]:
    """The last lines of `up`: where the data is, and commands to try."""
    count = len(status["nodes"])
    nodes = counted(count, "node")
    if "etcd_version" in status:
        nodes += f" of etcd {printable(status['etcd_version'])}"
    place = tilde(status["directory"])
    health, problems = status["health"], []
    if launch.already_up:
        if down := [each["member"] or "" for each in health["reasons"] if each["code"] == "down"]:
            nodes += f" ({printable(listed(down))} down)"
        colour = HEALTH_COLOURS[health["state"]]
        head = f"{paint('Already up', colour, 'bold')}, {nodes}, data {place}"
        problems = [*reason_lines(health), *hint_lines(health)] if health["reasons"] else []
    else:
        took = f"{launch.ready_ms / 1000:.2f} s"
        head = f"{paint('Ready', 'green', 'bold')} in {took}, {nodes}, data {place}"
    name = status["cluster"]
    variables = etcdctl_variables(status["endpoints"], status["tls"])
    endpoints = variables.pop("ETCDCTL_ENDPOINTS")
    tries = etcdctl_lines(runnable("etcdctl")) if find_program("etcdctl") else kv_lines(name)
    steps = " · ".join(runnable_line(each, name) for each in next_commands(health))
    env = runnable_line(command("env"), name)
    return [
        head,
        *problems,
        f'  export ETCDCTL_ENDPOINTS={shlex.quote(endpoints)}     # or: eval "$({env})"',
        *tls_lines(variables),
        *(f"  {line}" for line in reach_lines(status)),
        *(f"  {line}" for line in tries),
        f"  next: {steps}",
    ]


def next_commands(health: HealthDocument) -> list[Hint]:
    """Commands to try. None of them loses the quorum."""
    last = [command("logs", f=True), command("down")]
    if health["state"] != "healthy":
        return [command("health"), command("status"), *last]
    if health["may_fail"]:
        return [command("status"), command("kill", "leader"), *last]
    return [command("status"), *last]


def tls_lines(variables: Mapping[str, str]) -> list[str]:
    """The variables that etcdctl needs for TLS; no line for a cluster without TLS."""
    pairs = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
    return [f"  export {' '.join(pairs)}"] if pairs else []


def kv_lines(cluster: str) -> list[str]:
    """Commands to paste on a machine without etcdctl."""
    return [
        runnable_line(command("kv.put", "greeting", "hello"), cluster),
        runnable_line(command("kv.get", "greeting"), cluster),
        runnable_line(command("kv.watch", "greeting", rev=1), cluster),
    ]


def etcdctl_lines(etcdctl: str) -> list[str]:
    """Commands to paste, which show that etcdctl works."""
    txn = r"""printf 'value("greeting") = "hello"\n\nput greeting again\n\nget greeting\n\n'"""
    return [
        f"{etcdctl} put greeting hello",
        f"{etcdctl} get greeting",
        f"{txn} | {etcdctl} txn",
        f"{etcdctl} lease grant 60",
        f"{etcdctl} watch greeting --rev 1",
    ]


def find_program(program: str) -> str | None:
    """The path of a program, on PATH or in this virtual environment."""
    return shutil.which(program) or shutil.which(program, path=os.path.dirname(sys.executable))


def directory_prefix(program: str) -> str:
    """The quoted directory to type before the name of a program; empty if it is on PATH.

    After `make up`, the virtual environment is not activated, so its programs are not on PATH.
    """
    beside = find_program(program)
    if beside is None or shutil.which(program):
        return ""
    directory = os.path.dirname(beside)
    return shlex.quote(min(directory, os.path.relpath(directory), key=len)) + "/"


def runnable(program: str) -> str:
    """How to call a program: by name if it is on PATH, else by its path."""
    return directory_prefix(program) + program


def runnable_line(step: Hint, cluster: str) -> str:
    """A command for a cluster, with the path of `conclave` if that is not on PATH."""
    return f"{directory_prefix('conclave')}{step.on(cluster)}"


def tilde(path: str) -> str:
    """A path with `~` for the home directory."""
    home = os.path.expanduser("~")
    inside = home != "/" and (path == home or path.startswith(home + "/"))
    return "~" + path[len(home) :] if inside else path


def up_document(launch: Launch, status: StatusDocument) -> dict[str, object]:
    """Schema `conclave/up.v1`. The sum of the phases is a little below `ready_ms`."""
    return {
        "schema": "conclave/up.v1",
        "cluster": status["cluster"],
        "already_up": launch.already_up,
        "ready_ms": launch.ready_ms,
        "phases_ms": launch.phases,
        "nodes_ms": launch.node_ms,
        "endpoints": status["endpoints"],
        "directory": status["directory"],
        "status": status,
    }


def launch_cluster(
    session: Session,
    config: ClusterConfig,
    *,
    timeout_s: float | None,
    retain: bool = False,
    owner: int | None = None,
    level: int = 0,
) -> Launch:
    """Start a cluster and print each phase as it ends.

    Args:
        retain: keep the cluster if it does not become ready.
        owner: process id; the cluster ends with this process, also if that is killed.
        level: the verbosity from which the phases are printed.
    """
    if config.seed_path:
        from conclave.cluster.entry.operations import flush_changes_into

        flush_changes_into(config.seed_path, times=config.seed_at is not None)
    launched = Launch(warnings=try_backups(config))
    steps = launch(
        config, timeout_s=timeout_s, retain=retain, owner=owner, conclave=conclave_command()
    )
    with (
        # Undo an interrupted launch now, not when the generator is collected.
        closing(cast("Generator[Progress]", steps)),
        # A snapshot or a large log can make a launch long enough for a progress bar.
        WorkBar("waiting for the nodes", shown=session.draws),
    ):
        for progress in steps:
            line = launched.take(progress, session.err)
            if line:
                session.note(line, level)
            if warnings := progress.get("warnings"):
                session.warn(warnings)
    is_private = config.capabilities.runs_members and not config.admits_all_accounts
    if is_private and (obstacle := why_accounts_are_unknown()):
        session.warn([f"{open_to_accounts(obstacle)}; try: {RESTRICT_ACCOUNTS.on(config.name)}"])
    if not launched.already_up and launched.status and (etcd := launched.status.get("etcd")):
        from conclave.cluster.engine.binary import skipped_script

        if script := skipped_script(config.etcd_path):
            session.warn([f"{script} is a script, so the members run {etcd}"])
    return launched
