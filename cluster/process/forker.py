"""Forks nodes through the zygote without blocking the event loop, and replaces a dead zygote.

The zygote is a fork server, a process with all modules loaded (`cluster.process.zygote`). Nodes
survive it: the supervisor adopts them. A zygote that does not answer, because it was suspended for
example, is killed and replaced.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from conclave.cluster.host.installation import HINT, OWN
from conclave.cluster.host.refusal import with_limit
from conclave.cluster.model.errors import StartFailed
from conclave.cluster.model.hints import command
from conclave.cluster.process.child import wait_exit
from conclave.cluster.process.zygote import EntryPoint, ForkedChild, Zygote
from conclave.node.faults.service_sockets import state_of

ANSWER_TIMEOUT_S = 10.0
"""Timeout of a fork by a zygote that has forked before."""
LOADING_TIMEOUT_S = 60.0
"""Timeout of a zygote's first fork, which waits for its imports. On a busy machine with two cores
they take more than ten seconds."""
EXIT_TIMEOUT_S = 2.0
ATTEMPTS = 2
REPLACE_PAUSE_S = 0.1
REPLACE_PAUSE_MAX_S = 30.0
Fork = Callable[[str, bytes, EntryPoint], Awaitable[ForkedChild]]
"""`Forker.fork`."""
OnEvent = Callable[[str, int | None], None]
"""Called with "zygote.started" or "zygote.exited", and the pid."""


class Forker:
    """One zygote, and the thread that talks to it."""

    def __init__(self, zygote: Zygote, enter: EntryPoint, on_event: OnEvent) -> None:
        self._zygote = zygote
        self._enter = enter
        self._on_event = on_event
        self._thread = ThreadPoolExecutor(1, "zygote")
        self._warm_pid: int | None = None
        """The zygote that has last forked, and so has finished its imports."""
        self.warm_at: float | None = None
        """When the first fork succeeded, on the monotonic clock."""

    @property
    def pid(self) -> int | None:
        """The zygote's pid."""
        return self._zygote.pid

    def alive(self) -> bool:
        """Whether the zygote's process exists."""
        return self._zygote.pid is not None and os.path.exists(f"/proc/{self._zygote.pid}")

    async def fork(self, name: str, payload: bytes, enter: EntryPoint | None = None) -> ForkedChild:
        """Fork a process that runs `enter`, by default a node, and send it the payload.

        Raises:
            StartFailed: the fork failed, also with a new zygote.
        """
        reason = "the zygote process is not responding"
        for _ in range(ATTEMPTS):
            request = asyncio.get_running_loop().run_in_executor(
                self._thread, self._zygote.fork, name, enter or self._enter, payload
            )
            pid = self._zygote.pid
            answered, _ = await asyncio.wait([request], timeout=self._timeout_s())
            if not answered:
                self._kill_zygote()
            try:
                # Killing the zygote ends the request. If it had already answered, use that child:
                # it runs and locks the data directory, so a second fork could not start.
                child = await asyncio.shield(request)
            except (OSError, EOFError) as error:
                if answered:
                    reason = f"the zygote process exited: {str(error) or type(error).__name__}"
                if pid is not None and isinstance(error, ConnectionError | EOFError):
                    # A dying process closes its files before it can be reaped and replaced.
                    with suppress(TimeoutError):
                        await asyncio.wait_for(wait_exit(pid), EXIT_TIMEOUT_S)
            else:
                self.warm_at = self.warm_at or time.monotonic()
                self._warm_pid = self._zygote.pid
                return child
        change = OWN.change()
        text = with_limit(f"cannot fork {name}: {change or reason}")
        raise StartFailed(text, hint=HINT if change else command("doctor"))

    def _timeout_s(self) -> float:
        if state_of(self._zygote.pid or 0) == "T":  # paused
            return 0.0
        return ANSWER_TIMEOUT_S if self._zygote.pid == self._warm_pid else LOADING_TIMEOUT_S

    async def watch(self) -> None:
        """Replace the zygote whenever it ends, until cancelled.

        If zygotes end soon after their start, back off exponentially. `fork` does not back off.
        """
        pause_s = 0.0
        while True:
            began = time.monotonic()
            pid = self._zygote.pid
            if pid is not None:
                await wait_exit(pid)
                self._on_event("zygote.exited", pid)
            if time.monotonic() - began > REPLACE_PAUSE_MAX_S:
                pause_s = 0.0
            await asyncio.sleep(pause_s)
            pause_s = min(max(REPLACE_PAUSE_S, 2 * pause_s), REPLACE_PAUSE_MAX_S)
            loop = asyncio.get_running_loop()
            await loop.run_in_executor(self._thread, self._zygote.start)
            self._on_event("zygote.started", self._zygote.pid)

    def close(self) -> None:
        """End the zygote at once, even while it loads or is suspended."""
        self._kill_zygote()
        self._thread.shutdown(wait=False, cancel_futures=True)
        self._zygote.stop()

    def _kill_zygote(self) -> None:
        if self._zygote.pid is not None:
            with suppress(ProcessLookupError):
                os.kill(self._zygote.pid, signal.SIGKILL)
