"""Runs a drill's clean-up steps (`always`) at its end, even if the drill's process is killed.

A second process, the *guardian*, reads a pipe from the drill's process. The byte `DONE` says that
all is undone. If the pipe ends without it, the guardian runs the steps.

The guardian has its own session, so neither Ctrl-C nor `kill -9` of the command reaches it. If both
processes are killed, the supervisor ends each fault when its time limit expires.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Final, Self

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.start import python_command
from conclave.tools.drill.run.kubernetes import leave_control_plane, plane_of
from conclave.tools.drill.run.services import end_services
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import read_drill, write_drill
from conclave.tools.scenario.plan.position import Locate, nowhere
from conclave.tools.scenario.plan.step import Remove, Step
from conclave.tools.scenario.run.done_step import DoneStep
from conclave.tools.scenario.run.perform import Performer

DONE: Final = b"."


class GuardianTask(msgspec.Struct, frozen=True, kw_only=True):
    """What the guardian has to undo."""

    cluster: str
    drill: str
    """The drill as YAML."""
    nodes: tuple[str, ...]
    has_new_plane: bool = False
    """The drill has started a control plane for its key `kubernetes`."""


@dataclass(frozen=True, slots=True)
class UndoResult:
    """The executed steps, and the errors of the others."""

    done_steps: tuple[DoneStep, ...]
    failures: tuple[str, ...]


def undo(
    client: ClusterClient,
    always: Iterable[Step],
    nodes: Collection[str],
    now_ms: Callable[[], float],
    on_progress: Callable[[str], None],
    locate: Locate = nowhere,
) -> UndoResult:
    """Execute each step, whether or not others fail. Then remove nodes that the drill added."""
    performer = Performer(client, now_ms, on_progress, lifetime_ms=0)
    failures = []
    for number, step in enumerate(always):
        try:
            performer.perform([step], Random(0))  # noqa: S311
        except ClusterError as error:
            failures.append(locate(f"always[{number}]") + error.message)
    try:
        names = [node["name"] for node in client.status()["nodes"]]
        added = [name for name in names if name not in nodes]
        surplus = len(names) - len(nodes)
        if surplus > 0:
            performer.perform([Remove(nodes=tuple(added[-surplus:]))], Random(0))  # noqa: S311
    except ClusterError as error:
        failures.append(error.message)
    return UndoResult(tuple(performer.done_steps), tuple(failures))


class Guardian:
    """Starts the guardian. Without a call of `dismiss`, the guardian undoes the drill."""

    def __init__(
        self,
        client: ClusterClient,
        drill: Drill,
        nodes: Iterable[str],
        *,
        has_new_plane: bool = False,
    ) -> None:
        self._process = subprocess.Popen(
            python_command("conclave.tools.drill.run.undo"),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        task = GuardianTask(
            cluster=client.name,
            drill=write_drill(drill),
            nodes=tuple(nodes),
            has_new_plane=has_new_plane,
        )
        self._send(msgspec.json.encode(task) + b"\n")

    def dismiss(self) -> None:
        """Tell the guardian that all is undone."""
        self._send(DONE)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._process.stdin is not None:
            self._process.stdin.close()
        self._process.wait()

    def _send(self, content: bytes) -> None:
        if self._process.stdin is not None:
            with suppress(BrokenPipeError):
                self._process.stdin.write(content)
                self._process.stdin.flush()


def main() -> None:
    """Run the guardian's process."""
    task = msgspec.json.decode(sys.stdin.buffer.readline(), type=GuardianTask)
    if sys.stdin.buffer.read(1) == DONE:
        return
    client = ClusterClient(task.cluster)
    drill = read_drill(task.drill, "drill.yaml", os.environ)
    undo(client, drill.always, task.nodes, lambda: time.monotonic() * 1e3, lambda _: None)
    end_services(drill.services, client)
    if plane_of(drill):
        leave_control_plane(client, is_new=task.has_new_plane)


if __name__ == "__main__":
    main()
