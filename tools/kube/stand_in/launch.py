"""Prepares the files, variables, arguments and ports with which a stand-in starts."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from conclave.cluster.model.errors import Conflict
from conclave.tools.kube.control_plane.files import API_NAMES, CUT_OFF
from conclave.tools.kube.control_plane.kubeconfig_file import HOST, new_document, replace_document
from conclave.tools.kube.stand_in.environment import OF_THIS_MACHINE, expand, variables_of
from conclave.tools.kube.stand_in.mounts import TMP, hides_program, link_into, paths_in, relocate
from conclave.tools.kube.stand_in.namespaces import HOW_TO_ALLOW, change_root, isolate_thread
from conclave.tools.kube.stand_in.network import Side, Streams
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.volumes import ACCOUNT, Volumes

HOST_NAME_MAX: Final = 63
HTTPS_PORT: Final = 443
LOCAL_ADDRESS: Final = re.compile(r"(?:localhost|127\.0\.0\.1):(\d{1,5})\b")
ELECTION: Final = re.compile(r"(--?(?:leader-elect|enable-leader-election))(=true)?")


def say(text: str) -> None:
    """Write a line into the program's log."""
    sys.stderr.write(f"conclave: {text}\n")


class Launch:
    """One start of a program. Call `write_files`, and then `isolate` or `share_machine`.

    Args:
        own_variables: the names of those that the user has set. They override the manifest's.
        directory: an empty one, for the pod's files.
        api_port: the port of the API server, or of the proxy that traces the program.
    """

    def __init__(
        self,
        pod: Pod,
        command: Sequence[str],
        own_variables: Collection[str],
        directory: Path,
        api_port: int,
    ) -> None:
        self._pod = pod
        self._command = command
        self._directory = directory
        self._api_port = api_port
        self._own = {name: os.environ[name] for name in own_variables if name in os.environ}
        self._variables = variables_of(pod, self._own)
        self._arguments = [
            expand(each, self._variables | self._own) for each in pod.container.arguments or ()
        ]
        for name in list(filter(OF_THIS_MACHINE.fullmatch, self._variables)):
            say(f"the manifest's variable {name} is ignored; to set it, use the service's 'env'")
            del self._variables[name]
        self._host_name = pod.metadata["name"][:HOST_NAME_MAX]
        self._outside, self.inside = Side(), Side()
        self.volumes = Volumes(pod, directory / "files")

    @property
    def command(self) -> list[str]:
        """The user's command, with the container's arguments."""
        return [*self._command, *self._arguments]

    @property
    def environment(self) -> dict[str, str]:
        """All variables of the program."""
        kubeconfig = {"KUBECONFIG": str(self._directory / "kubeconfig")}
        inherited = dict(os.environ)
        if self._pod.container.ports and not re.search(
            r"\bPORT\b", " ".join([*self._command, *self._own])
        ):
            inherited.pop("PORT", None)  # many programs would prefer it to the container's port
        return {**inherited, "HOSTNAME": self._host_name, **self._variables, **kubeconfig}

    def write_files(self, authority: bytes) -> None:
        """Write the volumes, and a kubeconfig for programs that prefer one."""
        self.volumes.write(self._variables | self._own, authority)
        token = self._pod.tokens[""] if ACCOUNT in self.volumes.places else "none"
        if ACCOUNT not in self.volumes.places:
            say("the program has no token, because automountServiceAccountToken is false")
        document = new_document("pod", self._api_port, authority, token)
        document["contexts"][0]["context"]["namespace"] = self._pod.container.namespace
        replace_document(self._directory / "kubeconfig", document)

    async def isolate(self, own_ports: Mapping[str, int], other_ports: Collection[int]) -> None:
        """Give the program its mounts and its network.

        Args:
            own_ports: the service's ports on this machine, by name; "" = `{port}`.
            other_ports: those of the other services.
        """
        names = " ".join(["localhost", self._host_name, *API_NAMES[:-1]])
        self.volumes.add("/etc/hosts").write_text(f"{HOST} {names}\n")
        self._set_temporary(TMP)
        self.inside.call(partial(isolate_thread, self._host_name))
        self._mount()
        self._variables["KUBERNETES_SERVICE_HOST"] = HOST
        self._variables["KUBERNETES_SERVICE_PORT"] = str(self._api_port)
        await self._forward_outward(other_ports)
        for name, port in own_ports.items():
            await self._outside.forward(port, partial(self._connect_inward, name, port))

    def share_machine(self, webhook_ports: Collection[int], replica: int) -> None:
        """Do without namespaces.

        Raises:
            Conflict: a port of the container is in use.
        """
        ports = {*self._pod.container.ports, *webhook_ports}
        for port in ports if replica > 1 else ports & self._outside.listening():
            raise Conflict(
                f"another program or replica uses the container's port {port}",
                hint=f"stop it, or allow user namespaces; {HOW_TO_ALLOW}",
            )
        moved = partial(relocate, places=self.volumes.places)
        self._variables = {name: moved(text) for name, text in self._variables.items()}
        self._arguments = list(map(moved, self._arguments))
        for number, word in enumerate(self._arguments):
            if flag := ELECTION.fullmatch(word):
                say(f"{flag[1]} is turned off, because it needs the pod's namespace file")
                self._arguments[number] = f"{flag[1]}=false"
        tmp = self.volumes.add(str(TMP))
        tmp.mkdir(exist_ok=True)
        self._set_temporary(tmp)

    def _set_temporary(self, tmp: Path) -> None:
        if "TMPDIR" in self._own:  # the steps of a search share it
            link_into(Path(self._own["TMPDIR"]), self.volumes.places, tmp)
        else:
            self._variables["TMPDIR"] = str(tmp)

    def _mount(self) -> None:
        needed = self._directory, Path(self.environment["TMPDIR"]), *paths_in(self._command)
        mounts = {path.resolve(): place for path, place in self.volumes.places.items()}
        for path in [each for each in mounts if hides_program(each, needed)]:
            del mounts[path]
            if path != TMP:
                say(f"the volume at {path} is not mounted, because the program needs those files")
        root = self._directory / "root"
        root.mkdir()
        self.inside.call(
            partial(change_root, root, mounts, self.volumes.read_only, [TMP.resolve()])
        )

    async def _forward_outward(self, other_ports: Collection[int]) -> None:
        """Only the user's own words open a port of this machine to the program."""
        texts = " ".join([*self._command, *os.environ.values()])
        named = {*map(int, LOCAL_ADDRESS.findall(texts))} & self._outside.listening()
        targets = {port: port for port in (*named, *other_ports, self._api_port)}
        targets[HTTPS_PORT] = self._api_port  # for https://kubernetes.default.svc
        for port in targets.keys() - self._pod.container.ports:
            connect = partial(self._outside.connect, targets[port])
            with suppress(PermissionError):
                await self.inside.forward(port, connect, self._directory / CUT_OFF)

    async def _connect_inward(self, name: str, port: int) -> Streams:
        """The program may listen on the service's port itself."""
        container = self._pod.container
        with suppress(OSError):
            return await self.inside.connect(port)
        return await self.inside.connect(container.port(name or container.probe.get("port", 0)))
