"""Controls the probe, the process that puts load on a cluster: start, live figures, stop."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Self, TypeVar

import msgspec

from conclave.cluster.model.hints import command
from conclave.start import python_command
from conclave.tools.drill.errors import NoLoad
from conclave.tools.drill.probe.message import (
    AskLive,
    Live,
    Question,
    Recording,
    Reply,
    Started,
    StartLoad,
    Stop,
    Trouble,
    decode_reply,
    encode,
)
from conclave.tools.scenario.plan.drill import Workload
from conclave.transport.tls import ClientFiles

HISTORY: Final = "ops.jsonl"
LOG: Final = "probe.log"
START_S: Final = 60.0
"""Ends a start that hangs. The probe has its own, shorter time limit for endpoints."""
ANSWER_S: Final = 30.0
R = TypeVar("R", bound=Reply)


class Probe:
    """A process that puts load on a cluster, and records what its clients see.

    All methods block: `live` for a moment, `stop` until the history is complete.
    """

    def __init__(
        self, process: subprocess.Popen[bytes], connection: socket.socket, log: Path
    ) -> None:
        self._process = process
        self._socket = connection
        self._answers = connection.makefile("rb")
        self._log = log
        self.pid = process.pid
        self.began_ns = 0
        """When the load began (CLOCK_MONOTONIC). The times of a report count from here."""

    @classmethod
    def start(
        cls,
        workload: Workload,
        endpoints: Sequence[str],
        directory: Path,
        seed: int,
        tls: ClientFiles | None = None,
        token: str = "",
        login: tuple[str, str] | None = None,
    ) -> Self:
        """Start a load on `endpoints`, and write its history to `directory`. Returns when it runs.

        Raises:
            NoLoad: no endpoint answers.
        """
        log = directory / LOG
        ours, theirs = socket.socketpair()
        with open(log, "wb") as errors, theirs:
            process = subprocess.Popen(
                python_command("conclave.tools.drill.probe"),
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=errors,
                start_new_session=True,  # so that Ctrl-C does not reach it
            )
        probe = cls(process, ours, log)
        order = StartLoad(
            workload=workload,
            endpoints=tuple(endpoints),
            history=str(directory / HISTORY),
            seed=seed,
            tls=tls,
            token=token,
            login=login,
        )
        try:
            probe.began_ns = probe._ask(order, Started, START_S).began_ns
        except BaseException:
            probe.close()
            raise
        return probe

    def live(self) -> Live:
        """Return the figures of the last two seconds.

        Raises:
            NoLoad: the probe has died.
        """
        return self._ask(AskLive(), Live, ANSWER_S)

    def halt(self) -> None:
        """End the load at once. `stop` still reads the final state.

        Raises:
            NoLoad: the probe has died.
        """
        self._ask(AskLive(halt=True), Live, ANSWER_S)

    def stop(self, patience_s: float = 30.0) -> Recording:
        """Stop the load, and read the final state. All faults must have ended.

        Raises:
            NoLoad: the probe has died.
        """
        return self._ask(Stop(patience_s), Recording, 3 * patience_s + ANSWER_S)

    def close(self) -> None:
        """Kill the process."""
        self._process.kill()
        self._process.wait()
        self._answers.close()
        self._socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _ask(self, question: StartLoad | Question, kind: type[R], patience_s: float) -> R:
        self._socket.settimeout(patience_s)
        try:
            self._socket.sendall(encode(question) + b"\n")
            reply = decode_reply.decode(self._answers.readline())
        except (OSError, msgspec.DecodeError) as error:
            raise NoLoad(
                f"the workload process is not responding: {self._last_log_line() or error}"
            ) from error
        if isinstance(reply, Trouble):
            raise NoLoad(f"failed to start the workload: {reply.reason}", hint=command("status"))
        if not isinstance(reply, kind):
            raise NoLoad(
                f"the workload process sent {type(reply).__name__} instead of {kind.__name__}"
            )
        return reply

    def _last_log_line(self) -> str:
        with suppress(OSError):
            return self._log.read_text().strip().rpartition("\n")[2]
        return ""
