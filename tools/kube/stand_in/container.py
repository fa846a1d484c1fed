"""Finds the container that `deployment` names, and reads its arguments and ports. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import dropwhile
from posixpath import basename
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import BadManifest, NoDeployment
from conclave.tools.kube.informer import key_of
from conclave.tools.kube.stand_in.workload import KINDS

DEFAULT_CONTAINER: Final = "kubectl.kubernetes.io/default-container"
LAUNCHER: Final = re.compile(r"tini(-static)?|dumb-init|catatonit|env")
SHELL: Final = re.compile(r"(a|ba|da|z)?sh")
INTERPRETER: Final = re.compile(rf"python[\d.]*|node|java|ruby|perl|dotnet|{SHELL.pattern}")
PROGRAM_PATH: Final = re.compile(r"(/\S+)?/bin/[^/]+|/\S+\.sh")
"""An image without an entry point has its program in `args`."""
WITH_VALUE: Final = frozenset({"-cp", "-classpath", "--class-path", "-W", "-X", "-r", "--require"})
"""Options of interpreters whose value is the next word."""
WITH_FILES: Final = frozenset({"secret", "configMap", "projected", "downwardAPI"})
"""The kinds of volumes whose content comes from the API server."""


@dataclass(frozen=True, slots=True)
class Container:
    """One container of a Deployment, a StatefulSet or a DaemonSet, or of a single pod."""

    workload: Document
    spec: Document

    @property
    def namespace(self) -> str:
        """The workload's namespace."""
        return str(self.workload["metadata"]["namespace"])

    @property
    def replaces_image(self) -> bool:
        """Whether its program is one of `images`, and not a service."""
        return bool(self.workload["kind"] == "Pod")

    @property
    def template(self) -> Document:
        """The workload's pod template."""
        return dict(self.workload["spec"]["template"])

    @property
    def words(self) -> list[str]:
        """The command with its arguments."""
        return [*map(str, (*(self.spec.get("command") or ()), *(self.spec.get("args") or ())))]

    @property
    def arguments(self) -> list[str] | None:
        """The words after the image's program; None = they are hidden in a script."""
        words = self.words
        has_program = self.spec.get("command") or (words and PROGRAM_PATH.fullmatch(words[0]))
        return _after_program(words) if has_program else words

    def arguments_for(self, program: str) -> list[str]:
        """Return `arguments` without the name of the program that replaces the image.

        Many entry points run their arguments, as in `args: [redis-server, …]`. If the manifest has
        named the program before, the same word is an argument.
        """
        words, name = self.arguments or [], basename(program)
        if not words or name in map(basename, self.words[: -len(words)]):
            return words
        first = basename(words[0]) if PROGRAM_PATH.fullmatch(words[0]) else words[0]
        return words[1:] if first.removeprefix("./") == name else words

    @property
    def probe(self) -> Document:
        """The readiness probe's request, with `port`; {} = there is none, or it is a command."""
        return request_of(self.spec.get("readinessProbe") or {})

    @property
    def ports(self) -> set[int]:
        """The ports that the container declares."""
        declared = (each["containerPort"] for each in self.spec.get("ports") or ())
        return {*declared, self.port(self.probe.get("port", 0))} - {0}

    def port(self, name: int | str) -> int:
        """Return the number of a port; 0 = no port has this name."""
        named = {it.get("name"): it["containerPort"] for it in self.spec.get("ports") or ()}
        return name if isinstance(name, int) else int(named.get(name, 0))

    def mounts(self) -> Iterator[tuple[Document, Document]]:
        """Yield each mount with its volume."""
        volumes = {each["name"]: each for each in self.template["spec"].get("volumes") or ()}
        for mount in self.spec.get("volumeMounts") or ():
            yield mount, volumes.get(mount["name"], {})


def request_of(probe: Document) -> Document:
    """Return the request of a probe, with `port`; {} = it is a command."""
    return probe.get("httpGet") or probe.get("tcpSocket") or probe.get("grpc") or {}


def container_of_pod(kind: str, pod: Document, name: str) -> Container:
    """Return a container of a pod that is its own workload."""
    workload = {"kind": kind, "metadata": pod["metadata"], "spec": {"template": pod}}
    specs = {each["name"]: each for each in pod["spec"]["containers"]}
    return Container(workload, specs[name])


def kind_of_volume(volume: Document) -> str:
    """Return the field with a volume's source, such as `emptyDir`."""
    return next(key for key in volume if key != "name")


def is_file(volume: Document) -> bool:
    """Whether a volume is a single file of its node."""
    return volume.get("hostPath", {}).get("type") in ("File", "FileOrCreate")


def find_container(reference: str, workloads: Iterable[Document]) -> Container:
    """Return the container for `[NAMESPACE/][KIND/]NAME[:CONTAINER]`.

    Raises:
        NoDeployment: no workload has this name.
        BadManifest: several have it, or the container does not exist.
    """
    name, _, wanted = reference.partition(":")
    workload = _find_workload(name, list(workloads))
    template = workload["spec"]["template"]
    containers = {each["name"]: each for each in template["spec"]["containers"]}
    if wanted and wanted not in containers:
        raise BadManifest(
            f"{workload['kind']} {name} has no container {wanted!r}",
            hint=f"use one of: {', '.join(f'{name}:{each}' for each in containers)}",
        )
    default = (template["metadata"].get("annotations") or {}).get(DEFAULT_CONTAINER)
    likely = wanted, default, "manager", *sorted(containers, key=lambda each: "proxy" in each)
    specs = [containers[each] for each in likely if each in containers]
    return Container(workload, specs[0])


def selects(service: Document, workload: Document) -> bool:
    """Whether a Service leads to the pods of a workload."""
    selector = service["spec"].get("selector") or {}
    labels = workload["spec"]["template"]["metadata"].get("labels") or {}
    is_near = service["metadata"]["namespace"] == workload["metadata"]["namespace"]
    return bool(is_near and selector and selector.items() <= labels.items())


def _find_workload(name: str, workloads: Sequence[Document]) -> Document:
    for kind in KINDS:
        found = [each for each in workloads if each["kind"] == kind and name in _names_of(each)]
        if len(found) > 1:
            raise BadManifest(
                f"several namespaces have a {kind} {name!r}",
                hint=f"use one of: {', '.join(map(key_of, found))}",
            )
        if found:
            return found[0]
    known = ", ".join(map(key_of, workloads))
    raise NoDeployment(
        f"Deployment, StatefulSet or DaemonSet {name!r} not found",
        hint=f"use one of: {known}" if known else "add its manifests to 'install'",
    )


def _names_of(workload: Document) -> set[str]:
    name, namespace = workload["metadata"]["name"], workload["metadata"]["namespace"]
    names = {name, f"{workload['kind'].lower()}/{name}"}
    return names | {f"{namespace}/{each}" for each in names}


def _after_program(words: Sequence[str]) -> list[str] | None:
    """The program may be several words, as in `tini -- python -m shop`."""
    program, rest = basename(words[0]), list(words[1:])
    if LAUNCHER.fullmatch(program):
        rest = list(dropwhile(lambda word: word.startswith("-") or "=" in word, rest))
        return _after_program(rest) if rest else []
    if not INTERPRETER.fullmatch(program):
        return rest
    while rest and rest[0].startswith("-"):
        if SHELL.fullmatch(program) and re.match("-[a-z]*c", rest[0]):
            return None
        del rest[: 2 if rest[0] in WITH_VALUE else 1]
    return rest[1:]
