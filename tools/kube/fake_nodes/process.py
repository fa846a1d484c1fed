"""The stand-in for one start of a container, as its fake node sees it.

`tools.kube.stand_in.of_image` is the other side.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from conclave.cluster.directories.removal import remove_tree
from conclave.start import python_command
from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.fake_nodes.container import Container, Program
from conclave.tools.kube.images import CANNOT_START, Images, log_path, stand_in_name
from conclave.tools.kube.informer import key_of

MODULE: Final = "conclave.tools.kube.stand_in.of_image"
BUSY_S: Final = 15.0
"""A start or a stop counts as work for this time. A program may never become ready."""
KILL_S: Final = 3.0
"""The stand-in gets this time to kill all processes of its program."""
BY_SIGNAL: Final = 128
"""A container's exit code is this plus the signal."""


class Process:
    """One stand-in.

    Args:
        on_change: called with the pod's key when `state` has changed.
    """

    def __init__(
        self,
        pod: Document,
        container: Container,
        command: tuple[str, ...],
        on_change: Callable[[str], None],
    ) -> None:
        self.pod_key, self.pod_uid = key_of(pod), container.pod_uid
        self._container = container
        self._command = command
        self._on_change = on_change
        # A container that was running already keeps its status until a probe has a result.
        started, ready = (bool(container.status.get(key)) for key in ("started", "ready"))
        self.state = Program(container.name, started, ready, is_running=True)
        self._process: asyncio.subprocess.Process | None = None
        self._activity: tuple[str, float] | None = "starting", time.monotonic()
        self._is_paused = self._is_stopping = self._is_killed = self._is_discarded = False

    def belongs_to(self, container: Container, command: tuple[str, ...]) -> bool:
        """Whether a container is running, and this is its process."""
        is_same = container.status.get("containerID") == self._container.status.get("containerID")
        is_wanted = command == self._command and not self._is_discarded
        return container.running is not None and is_same and is_wanted

    def activity(self) -> str | None:
        """Return "starting" or "stopping", unless that has taken too long."""
        if self._activity and self.state.is_running:
            name, since_s = self._activity
            return name if time.monotonic() - since_s < BUSY_S else None
        return None

    def start(
        self, files: PlaneFiles, images: Images, earlier: Process | None, *, at_once: bool
    ) -> None:
        """Start the stand-in, once the pod's earlier one has left its address and its volumes."""
        self._task: asyncio.Task[None] = asyncio.create_task(
            self._run(files, images, earlier._task if earlier else None, at_once)
        )

    def after_exit(self, function: Callable[[], None]) -> None:
        """Call a function when the process has exited."""
        self._task.add_done_callback(lambda _: function())

    def stop(self, hook_s: float, grace_s: float) -> None:
        """Send SIGTERM after the `preStop` hook, and SIGKILL after the grace period."""
        loop = asyncio.get_running_loop()
        if not self._is_stopping:
            self._is_stopping, self._activity = True, ("stopping", time.monotonic())
            self._announce_deletion()
            loop.call_later(hook_s, self._terminate)
        loop.call_later(grace_s, self.kill)  # a second deletion may shorten it

    def kill(self) -> None:
        """Kill the program. Its container has the exit code 137."""
        if self._is_killed:
            return
        self._is_killed, self._activity = True, ("stopping", time.monotonic())
        self.pause(False)
        if self._process and self._process.stdin:
            self._process.stdin.close()
            asyncio.get_running_loop().call_later(KILL_S, self._send, signal.SIGKILL)

    def discard(self) -> None:
        """Kill the program, because its container has ended or has become fake."""
        self._is_discarded = True
        self.kill()

    def pause(self, is_paused: bool) -> None:
        """Pause or resume the program."""
        if is_paused != self._is_paused and not (is_paused and self._is_killed):
            self._is_paused = is_paused
            self._send(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def _announce_deletion(self) -> None:
        """The liveness probe ends before the `preStop` hook, so SIGTERM would come too late."""
        if self._process and self._process.stdin and not self._process.stdin.is_closing():
            self._process.stdin.write(b"deleted\n")

    def _terminate(self) -> None:
        if self._process is None:
            self.kill()
        self._send(signal.SIGTERM)

    def _send(self, number: int) -> None:
        if self._process and self._process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)

    async def _run(
        self, files: PlaneFiles, images: Images, earlier: asyncio.Task[None] | None, at_once: bool
    ) -> None:
        if earlier is not None:
            await earlier
        code: int = -signal.SIGKILL
        if not self._is_killed:
            try:
                code = await self._attend(await self._spawn(files, images, at_once))
            except OSError as error:
                print(f"cannot start the program of pod {self.pod_key}: {error}", flush=True)
                code = CANNOT_START
            remove_tree(files.stand_ins / stand_in_name(self.pod_uid))
        self._change(is_running=False, exit_code=code if code >= 0 else BY_SIGNAL - code)

    async def _spawn(
        self, files: PlaneFiles, images: Images, at_once: bool
    ) -> asyncio.subprocess.Process:
        name, restarts = self._container.name, self._container.status.get("restartCount", 0)
        log_path(files, self.pod_uid, name, restarts - 2).unlink(missing_ok=True)
        path = log_path(files, self.pod_uid, name, restarts)
        path.parent.mkdir(parents=True, exist_ok=True)
        own = str(files.folder.parent), "at-once" if at_once else "", *self.pod_key.split("/")
        words = *own, name, "=".join(images.variables), *self._command
        with open(path, "ab") as log:
            return await asyncio.create_subprocess_exec(
                *python_command(MODULE, *words),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=log,
                cwd=images.directory,
                env=images.inherited | images.variables,
                process_group=0,
            )

    async def _attend(self, process: asyncio.subprocess.Process) -> int:
        assert process.stdin is not None
        assert process.stdout is not None
        self._process = process
        if self._is_killed:  # meanwhile
            process.stdin.close()
        elif self._is_paused:
            self._send(signal.SIGSTOP)
        if self._is_stopping:
            self._announce_deletion()
        async for line in process.stdout:
            change = line.decode().strip()
            if change == "started":
                self._change(started=True)
                continue
            if not (self._is_stopping or self._is_killed):
                self._activity = None
            self._change(ready=change == "ready")
        code = await process.wait()
        if code == -signal.SIGKILL:  # the stand-in itself may have been killed
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        return code

    def _change(self, **fields: Any) -> None:
        self.state = self.state._replace(**fields)
        self._on_change(self.pod_key)
