"""Prepares the files, variables and arguments with which a stand-in's program starts."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.model.service_settings.command import command_text
from conclave.tools.kube.control_plane.kubeconfig_file import HOST, new_document, replace_document
from conclave.tools.kube.stand_in.differences import left_out, missing_content, of_empty_volume
from conclave.tools.kube.stand_in.environment import (
    OF_THIS_MACHINE,
    expand,
    for_other_home,
    service_variables,
    variables_of,
)
from conclave.tools.kube.stand_in.files import layer
from conclave.tools.kube.stand_in.files.mounts import (
    OWN,
    TMP,
    container_path,
    needed_paths,
    relocate,
)
from conclave.tools.kube.stand_in.files.root import change_root
from conclave.tools.kube.stand_in.files.storage import Storage
from conclave.tools.kube.stand_in.files.view import View
from conclave.tools.kube.stand_in.files.volumes import ACCOUNT, Volumes
from conclave.tools.kube.stand_in.files.working_directory import (
    for_modules,
    with_whole_paths,
)
from conclave.tools.kube.stand_in.network import Side
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.pod_network.ports import PROXY_VARIABLE
from conclave.tools.kube.stand_in.report import Report
from conclave.tools.settings.stand_in import FileOptions

ELECTION: Final = re.compile(r"(--?(?:leader-elect|enable-leader-election))(=true)?")
WRITABLE: Final = re.compile(r"TMPDIR|KUBECACHEDIR|HOME|XDG_\w+|CONCLAVE_SOCKET|ETCDCTL_\w+")
"""Variables with paths of this machine that conclave or the user's tools need."""


class Request(NamedTuple):
    """The user's part of a stand-in."""

    command: Sequence[str]
    variables: Collection[str]
    """The names of those that the user has set. They override the manifest's."""
    options: FileOptions


class Launch:
    """One start of a program. Call `mount` or `share_machine`, and then read the attributes.

    Args:
        directory: an empty one, for the pod's files.
        api_port: the port of the API server, or of the proxy that traces the program.
        authority: the API server's CA.
        is_isolated: the program will have its own namespaces.

    Raises:
        BadManifest: a volume cannot be at its path.
    """

    def __init__(
        self,
        pod: Pod,
        request: Request,
        directory: Path,
        storage: Storage,
        api_port: int,
        authority: bytes,
        report: Report,
        *,
        is_isolated: bool,
    ) -> None:
        self._pod = pod
        self._request = request
        self._directory = directory
        self._is_isolated = is_isolated
        self._report = report
        report.notes += left_out(pod.container)
        self._own = {name: os.environ[name] for name in request.variables if name in os.environ}
        self._inherited = self._shell_variables()
        self._announced = self._service_variables(api_port)
        self._variables = variables_of(pod, self._own, self._announced)
        self.volumes = Volumes(pod, directory / "volumes", storage)
        self._view = self._write_volumes(authority)
        self._keep_writable_paths()
        self._add_home()
        self._arguments = [expand(each, self._known()) for each in self._given_arguments()]
        place = "your command" if pod.container.replaces_image else "the service's 'env'"
        for name in list(filter(OF_THIS_MACHINE.fullmatch, self._variables)):
            self._report.note(f"the variable {name} is ignored; to set it, use {place}")
            del self._variables[name]
        self._command = list(request.command)
        self.working_directory = self._view.outside(Path.cwd())
        self._enter_working_directory()
        self._add_temporary()
        self._write_kubeconfig(api_port, authority)

    @property
    def command(self) -> list[str]:
        """The user's command, with the container's arguments."""
        return [*self._command, *self._arguments]

    @property
    def environment(self) -> dict[str, str]:
        """All variables of the program."""
        return {**self._announced, **self._inherited, **self._variables}

    def mount(self, inside: Side, name_files: Mapping[Path, str]) -> None:
        """Give an isolated thread the pod's files.

        Args:
            name_files: the content of /etc/hosts and similar files.
        """
        for path, content in name_files.items():
            (self._directory / path.name).write_text(content)
            self._view.add_own(path, self._directory / path.name)
        root = self._directory / "root"
        root.mkdir()
        inside.call(partial(change_root, root, self._view.mounts(), is_sealed=self._view.is_sealed))
        for path in self._view.kept_in_tmp():
            self._report.note(
                f"the volume at {TMP} also has {path}, read-only, because the command needs it"
            )
        self._report_volumes()

    def share_machine(self) -> None:
        """Do without namespaces."""
        self._view.link_nested_volumes()
        moved = partial(relocate, places=self._view.places())
        self._variables = {name: moved(text) for name, text in self._variables.items()}
        self._arguments = list(map(moved, self._arguments))
        for number, word in enumerate(self._arguments):
            if flag := ELECTION.fullmatch(word):
                self._report.note(f"{flag[1]} is turned off: it needs the pod's namespace file")
                self._arguments[number] = f"{flag[1]}=false"
        if paths := [str(each) for each in self._view.places() if self._has_volume(each)]:
            self._report.note(
                f"nothing is mounted at {', '.join(paths)}; the manifest's arguments and variables"
                " name writable directories of conclave instead"
            )
        self._report_volumes()

    def _given_arguments(self) -> list[str]:
        container = self._pod.container
        if not container.replaces_image:
            return container.arguments or []
        return container.arguments_for(command_text(tuple(self._request.command)).split()[0])

    def _known(self) -> dict[str, str]:
        """Return the variables to which the manifest may refer."""
        return self._announced | self._variables | self._own

    def _shell_variables(self) -> dict[str, str]:
        found = dict(os.environ) | {"HOSTNAME": self._pod.host_name}
        words = " ".join([*self._request.command, *self._own])
        if self._pod.container.ports and not re.search(r"\bPORT\b", words):
            found.pop("PORT", None)  # many programs would prefer it to the container's port
        if self._is_isolated:  # the program cannot reach the shell's proxy
            for name in {*filter(PROXY_VARIABLE.fullmatch, found)} - self._own.keys():
                del found[name]
        return found

    def _service_variables(self, api_port: int) -> dict[str, str]:
        if not self._is_isolated:  # the addresses would be those of real machines
            if self._pod.services:
                self._report.note("the program gets no variables for Services")
            return {}
        ports = [{"name": "https", "port": api_port}]
        api = {"metadata": {"name": "kubernetes"}, "spec": {"clusterIP": HOST, "ports": ports}}
        of_api = service_variables([api])
        for name in of_api:  # the shell may have those of another cluster
            self._inherited.pop(name, None)
        return service_variables(self._pod.services) | of_api

    def _write_volumes(self, authority: bytes) -> View:
        needed = needed_paths(self._request.command, self._own)
        options = self._request.options
        view = View(
            self.volumes.write(self._known(), authority, options.unmounted),
            self._directory / "view",
            needed,
            self._report,
            is_isolated=self._is_isolated,
            is_sealed=self._pod.container.replaces_image,
        )
        for wanted, local in options.files.items():
            view.supply(wanted, local)
        return view

    def _keep_writable_paths(self) -> None:
        """A volume may hide this machine's /tmp, and with it paths such as the search's TMPDIR."""
        places = {}
        for name, value in self._inherited.items():
            if WRITABLE.fullmatch(name) and TMP in Path(value).parents:
                places[Path(value)] = self._view.outside(Path(value))
        for name, value in self._inherited.items():
            if WRITABLE.fullmatch(name) or name in self._own:
                self._inherited[name] = relocate(value, places)

    def _add_home(self) -> None:
        """Programs clear the caches below HOME, so it must not be the user's."""
        if self._view.is_sealed:
            self._variables.setdefault("HOME", layer.HOME)
        if "HOME" not in self._variables:
            return
        wanted = container_path(self._variables["HOME"])
        home = self._view.add_directory(wanted, "HOME")
        if home != wanted:  # other variables may refer to it
            self._variables = variables_of(
                self._pod, self._own | {"HOME": str(home)}, self._announced
            )
        self._variables["HOME"] = str(home)
        own = {name: self._inherited[name] for name in self._own}
        self._inherited = for_other_home(self._inherited, os.path.expanduser("~")) | own

    def _enter_working_directory(self) -> None:
        project = self.working_directory
        wanted = self._pod.container.spec.get("workingDir")
        if self._view.is_sealed:
            self._enter_image_directory(container_path(wanted or layer.HOME), project)
        elif wanted and self._view.outside(container_path(wanted)) != project:
            around = self._view.mount_at(container_path(wanted))
            path = self._view.add_directory(container_path(wanted), "workingDir")
            source = self._view.source_of(path)
            assert source is not None
            own_entries = {*os.listdir(source), *self._view.entries_with_mounts(path)}
            has_project = self._is_isolated and (around is None or around.volume is None)
            if has_project:
                self._view.show_project(path)
            self._command = with_whole_paths(
                self._command, project, own_entries, has_project=has_project
            )
            self.working_directory = path if self._is_isolated else source
            self._inherited["OLDPWD"] = str(project)
            self._inherited |= for_modules(self._command, self._inherited, project)
            content = "has your project's files, read-only" if has_project else "lacks your files"
            self._report.note(f"its workingDir {content}; $OLDPWD is your project")
        self._inherited["PWD"] = str(self.working_directory)

    def _enter_image_directory(self, wanted: Path, project: Path) -> None:
        """The project's entries would be in the way of the application's data."""
        self.working_directory = self._view.add_directory(wanted, "workingDir")
        self._command = with_whole_paths(self._command, project, (), has_project=False)
        self._inherited["OLDPWD"] = str(project)
        self._inherited |= for_modules(self._command, self._inherited, project)

    def _add_temporary(self) -> None:
        if "TMPDIR" in self._own and self._view.is_sealed:
            self._view.share(Path(self._own["TMPDIR"]).resolve())
        elif "TMPDIR" in self._own:
            # The steps of a search share it. controller-runtime seeks its certificate there.
            self._view.link_volumes(TMP, Path(self._own["TMPDIR"]))
        else:
            self._inherited["TMPDIR"] = str(self._view.add_temporary())

    def _write_kubeconfig(self, api_port: int, authority: bytes) -> None:
        """Some programs prefer it to the in-cluster configuration."""
        token = self._pod.tokens[""]
        if not self._pod.automounts and not self._has_volume(ACCOUNT):
            self._report.note("it has no token, because automountServiceAccountToken is false")
            token = "none"  # noqa: S105  the API server refuses it
        document = new_document("pod", api_port, authority, token)
        document["contexts"][0]["context"]["namespace"] = self._pod.container.namespace
        file = self._directory / "kubeconfig"
        replace_document(file, document)
        self._inherited["KUBECONFIG"] = str(self._view.add_own(OWN / file.name, file))

    def _has_volume(self, path: Path) -> bool:
        mount = self._view.mount_at(path)
        return mount is not None and mount.path == path and mount.volume is not None

    def _report_volumes(self) -> None:
        container = self._pod.container
        supplied = [container_path(each) for each in self._request.options.files]
        unmounted = [container_path(each) for each in self._request.options.unmounted]
        for mount, volume in container.mounts():
            path = container_path(mount["mountPath"])
            if path in unmounted:
                self._report.note(f"the volume at {path} is not mounted, as 'unmounted' asks")
            elif self._has_volume(path) and not any(it.is_relative_to(path) for it in supplied):
                self._report.notes += of_empty_volume(volume, path)
                if hint := missing_content(container, volume, path):
                    self._report.note(hint)
                    self._report.hint = "; ".join(filter(None, (self._report.hint, hint)))
