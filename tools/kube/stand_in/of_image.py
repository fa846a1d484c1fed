"""Runs the program that stands in for an image, in one pod. The fake nodes start this module.

    DIRECTORY AT_ONCE NAMESPACE POD CONTAINER VARIABLES PROGRAM [ARGUMENT...]

Standard error is the container's log. Standard output gets a line for each `Change` of its
probes. A line on standard input announces the pod's deletion. The end of standard input kills the
program, so it never outlives the fake nodes.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from threading import Thread
from typing import Final, NoReturn

from conclave.cluster.model.errors import ClusterError
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.images import CANNOT_START, REPORT_PREFIX, Change, stand_in_name
from conclave.tools.kube.stand_in import namespaces
from conclave.tools.kube.stand_in.launch import Request
from conclave.tools.kube.stand_in.network import PIECE_BYTES
from conclave.tools.kube.stand_in.pod import read_running_pod
from conclave.tools.kube.stand_in.probes import Prober
from conclave.tools.kube.stand_in.program import exit_with, kill_descendants
from conclave.tools.kube.stand_in.report import report_path, say
from conclave.tools.kube.stand_in.stand_in import Place, StandIn
from conclave.tools.settings.stand_in import FileOptions

LOG_BYTES_MAX: Final = 10 << 20
"""A kubelet rotates a log at this size, and `kubectl logs` then shows only the new one."""
LOG_END_S: Final = 1.0


class Kubelet:
    """The pipes to the fake nodes, and the log. The program gets none of them.

    It writes to a pipe instead, because `echo >/dev/stderr` would empty a file.
    """

    def __init__(self) -> None:
        self._lifeline, self._changes, log = os.dup(0), os.dup(1), os.dup(2)
        output, writer = os.pipe()
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(writer, 1)
        os.dup2(writer, 2)
        os.close(writer)
        self._copier = Thread(target=_copy_log, args=(output, log), daemon=True)
        self._copier.start()
        self.deleted = asyncio.Event()
        """The pod's deletion has begun."""

    def exit(self, code: int) -> NoReturn:
        """Kill what is left of the program, complete the log, and end this process."""
        kill_descendants()
        os.close(1)
        os.close(2)
        self._copier.join(LOG_END_S)
        exit_with(code)

    def report(self, change: Change) -> None:
        """Report a change of the probes."""
        os.write(self._changes, f"{change}\n".encode())

    def on_end(self, function: Callable[[], object]) -> None:
        """From now on, call this function when the fake nodes close their pipe."""

        def read() -> None:
            if os.read(self._lifeline, PIECE_BYTES):
                self.deleted.set()
            else:
                function()

        asyncio.get_running_loop().add_reader(self._lifeline, read)


async def run(words: list[str], kubelet: Kubelet) -> int:
    """Run the program, and return its exit code, or minus the signal."""
    directory, at_once, namespace, name, container, variables, *command = words
    kubelet.on_end(partial(kubelet.exit, -signal.SIGKILL))
    files = PlaneFiles(Path(directory))
    client = KubeClient(own_server(files, ""))
    pod = await read_running_pod(client, namespace, name, container)
    place = Place(name=stand_in_name(pod.metadata["uid"]), api_port=files.read_port())
    stand_in = StandIn(pod, place, files, client)
    await stand_in.prepare(Request(command, variables.split("="), FileOptions()))
    image = pod.container.spec["image"]
    digest = sha256(f"{image} {container}".encode()).hexdigest()[:16]
    stand_in.report.publish(f"image {image}", report_path(files, REPORT_PREFIX + digest))
    prober = Prober(pod.container, stand_in.wiring.inside, kubelet.deleted, at_once=bool(at_once))

    async def attend() -> None:
        kubelet.on_end(kill_descendants)
        say(f"{await prober.run(kubelet.report, say)}, so the program is stopped")
        os.killpg(0, signal.SIGTERM)
        await asyncio.sleep(pod.container.template["spec"]["terminationGracePeriodSeconds"])
        kill_descendants()

    code = await stand_in.run(attend)
    stand_in.close()
    return code


def _copy_log(output: int, log: int) -> None:
    while piece := os.read(output, PIECE_BYTES):
        with suppress(OSError):  # a full disk must not block the program
            if os.fstat(log).st_size > LOG_BYTES_MAX:
                os.ftruncate(log, 0)
            os.write(log, piece)


def main(words: list[str]) -> None:
    """Run the stand-in, or say why it cannot start."""
    namespaces.enter_user_namespace(avoid_root=True)
    kubelet = Kubelet()
    try:
        # `asyncio.run` would wait for the program after an error.
        kubelet.exit(asyncio.new_event_loop().run_until_complete(run(words, kubelet)))
    except (ClusterError, OSError) as error:
        say(f"the stand-in cannot start: {error}")
        kubelet.exit(CANNOT_START)


if __name__ == "__main__":
    main(sys.argv[1:])
