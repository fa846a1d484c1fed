"""Runs the local programs that stand in for images (`tools.kube.images`).

The pod's status leads, and the process follows: a container that is reported as running gets a
process, and any other one loses it. So a restored or restarted control plane needs no special
case. The process's probes and its exit go back into the status through `state_of`.
"""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import Final

from conclave.cluster.directories.removal import remove_tree
from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.fake_nodes.container import Container, Program, containers_of
from conclave.tools.kube.fake_nodes.machines import Machines
from conclave.tools.kube.fake_nodes.process import Process
from conclave.tools.kube.fake_nodes.reconciler import Reconciler
from conclave.tools.kube.images import Images, read_images, stand_in_name
from conclave.tools.kube.informer import key_of
from conclave.transport.http1 import Request, Responder

OWNER_POLL_S: Final = 1.0
"""The programs end within this time after their drill was killed."""
PROCESSES_MAX: Final = 200
"""An operator with a bug may create pods without end. Further pods never become ready."""


class Programs:
    """The processes of all fake nodes.

    Args:
        files: those of the control plane; None = no program is ever offered.
        at_once: probes and hooks take no time.
    """

    def __init__(self, files: PlaneFiles | None, machines: Machines, *, at_once: bool) -> None:
        self._files = files
        self._machines = machines
        self._at_once = at_once
        self._images = Images()
        self._pods: Reconciler | None = None
        self._processes: dict[str, Process] = {}
        """The last process of each pod, by the pod's key. It may have exited."""
        self._leaving: set[Process] = set()
        """Those of deleted pods, until they have exited."""
        self._timer: asyncio.TimerHandle | None = None
        machines.watchers.append(lambda _: self._follow_all())

    def attach(self, pods: Reconciler) -> None:
        """Follow these pods from now on, and let the reconciler look at one when its program
        changes."""
        self._pods = pods
        self._read_images()

    def handle(self, _: Request, responder: Responder) -> None:
        """Read the offer again, and respond with `work`."""
        self._read_images()
        responder.respond(HTTPStatus.OK, body=self.work().encode())

    def work(self) -> str:
        """Return a program that is starting or stopping; "" = there is none."""
        for process in (*self._leaving, *self._processes.values()):
            if activity := process.activity():
                return f"the program of pod {process.pod_key} is {activity}"
        return ""

    def state_of(self, pod: Document) -> Program | None:
        """Return the state of a pod's program; None = the pod is fake."""
        if not (chosen := self._choose(pod)):
            return None
        process = self._processes.get(key_of(pod))
        if process and process.belongs_to(*chosen):
            return process.state
        return Program(chosen[0].name)

    def follow(self, key: str) -> None:
        """Start or end the process of a pod that has changed."""
        assert self._pods is not None
        pod, process = self._pods.cache.objects.get(key), self._processes.get(key)
        chosen = self._choose(pod) if pod else None
        if process and not (chosen and process.belongs_to(*chosen)):
            process.discard()
            if pod is None or pod["metadata"]["uid"] != process.pod_uid:
                self._remove(self._processes.pop(key))
        if pod is None or chosen is None or chosen[0].running is None:
            return
        conditions = self._machines.conditions(pod["spec"]["nodeName"]) or set()
        if not (process and process.belongs_to(*chosen)):
            if "killed" in conditions or "deletionTimestamp" in pod["metadata"] or self._is_full():
                return
            process = self._start(pod, *chosen, earlier=process)
        if "killed" in conditions:
            process.kill()
        process.pause("paused" in conditions)
        if "deletionTimestamp" in pod["metadata"] and not conditions:
            hook_s = 0.0 if self._at_once else chosen[0].sleep_s("preStop")
            process.stop(hook_s, pod["metadata"].get("deletionGracePeriodSeconds", 0))

    def _choose(self, pod: Document) -> tuple[Container, tuple[str, ...]] | None:
        is_ours = self._machines.conditions(pod["spec"].get("nodeName", "")) is not None
        if not (is_ours and (found := self._images.choose(pod))):
            return None
        spec, command = found
        return next(each for each in containers_of(pod) if each.name == spec["name"]), command

    def _start(
        self, pod: Document, container: Container, command: tuple[str, ...], earlier: Process | None
    ) -> Process:
        assert self._files is not None
        assert self._pods is not None
        process = Process(pod, container, command, self._pods.look)
        process.start(self._files, self._images, earlier, at_once=self._at_once)
        self._processes[key_of(pod)] = process
        return process

    def _is_full(self) -> bool:
        return sum(each.state.is_running for each in self._processes.values()) >= PROCESSES_MAX

    def _remove(self, process: Process) -> None:
        """A pod's logs and `emptyDir` volumes end with it."""

        def finish() -> None:
            assert self._files is not None
            self._leaving.discard(process)
            remove_tree(self._files.of_pod(stand_in_name(process.pod_uid)))

        self._leaving.add(process)
        process.after_exit(finish)

    def _read_images(self) -> None:
        if self._files is None or self._pods is None:
            return
        if self._timer:
            self._timer.cancel()
        images, self._images = self._images, read_images(self._files)
        if self._images.commands:
            self._timer = asyncio.get_running_loop().call_later(OWNER_POLL_S, self._read_images)
        if images != self._images:
            self._follow_all()
            for key in self._processes:
                self._pods.look(key)

    def _follow_all(self) -> None:
        if self._pods and (self._images.commands or self._processes):
            for key in self._pods.cache.objects:
                self.follow(key)
