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

DEFAULT_CONTAINER: Final = "kubectl.kubernetes.io/default-container"
LAUNCHER: Final = re.compile(r"tini(-static)?|dumb-init|catatonit|env")
SHELL: Final = re.compile(r"(a|ba|da|z)?sh")
INTERPRETER: Final = re.compile(rf"python[\d.]*|node|java|ruby|perl|dotnet|{SHELL.pattern}")
PROGRAM_PATH: Final = re.compile(r"(/\S+)?/bin/[^/]+|/\S+\.sh")
"""An image without an entry point has its program in `args`."""
WITH_VALUE: Final = frozenset({"-cp", "-classpath", "--class-path", "-W", "-X", "-r", "--require"})
"""Options of interpreters whose value is the next word."""
SUPPORTED_VOLUMES: Final = frozenset(
    {"secret", "configMap", "projected", "downwardAPI", "emptyDir"}
)


@dataclass(frozen=True, slots=True)
class Container:
    """One container of a Deployment."""

    deployment: Document
    spec: Document

    @property
    def namespace(self) -> str:
        """The Deployment's namespace."""
        return str(self.deployment["metadata"]["namespace"])

    @property
    def template(self) -> Document:
        """The Deployment's pod template."""
        return dict(self.deployment["spec"]["template"])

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

    @property
    def probe(self) -> Document:
        """The readiness probe's request, with `port`; {} = there is none, or it is a command."""
        probe = self.spec.get("readinessProbe") or {}
        return probe.get("httpGet") or probe.get("tcpSocket") or probe.get("grpc") or {}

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

    def left_out(self) -> Iterator[str]:
        """Yield the parts of the pod that a stand-in lacks."""
        pod = self.template["spec"]
        for other in (*(pod.get("initContainers") or ()), *pod["containers"]):
            if other["name"] != self.spec["name"]:
                yield f"the container {other['name']} does not run"
        if self.arguments is None:
            yield "its command is a script, which does not run; add the arguments to your command"
        if "exec" in (self.spec.get("readinessProbe") or {}):
            yield "its readiness probe is a command, which does not run"
        if self.spec.get("lifecycle"):
            yield "its lifecycle hooks do not run"
        for mount, volume in self.mounts():
            for kind in volume.keys() - {"name", *SUPPORTED_VOLUMES}:
                yield f"an empty directory replaces the {kind} volume at {mount['mountPath']}"


def find_container(reference: str, deployments: Iterable[Document]) -> Container:
    """Return the container for `[NAMESPACE/]NAME[:CONTAINER]`.

    Raises:
        NoDeployment: no Deployment has this name.
        BadManifest: several have it, or the container does not exist.
    """
    name, _, wanted = reference.partition(":")
    known = {key_of(each): each for each in deployments}
    keys = [key for key in known if name in (key, key.partition("/")[2])]
    if not keys:
        hint = f"use one of: {', '.join(known)}" if known else "add its manifests to 'install'"
        raise NoDeployment(f"Deployment {name!r} not found", hint=hint)
    if len(keys) > 1:
        raise BadManifest(
            f"several namespaces have a Deployment {name!r}", hint=f"use one of: {', '.join(keys)}"
        )
    template = known[keys[0]]["spec"]["template"]
    containers = {each["name"]: each for each in template["spec"]["containers"]}
    if wanted and wanted not in containers:
        raise BadManifest(
            f"Deployment {name} has no container {wanted!r}",
            hint=f"use one of: {', '.join(f'{name}:{each}' for each in containers)}",
        )
    default = (template["metadata"].get("annotations") or {}).get(DEFAULT_CONTAINER)
    likely = wanted, default, "manager", *sorted(containers, key=lambda each: "proxy" in each)
    specs = [containers[each] for each in likely if each in containers]
    return Container(known[keys[0]], specs[0])


def selects(service: Document, deployment: Document) -> bool:
    """Whether a Service leads to the pods of a Deployment."""
    selector = service["spec"].get("selector") or {}
    labels = deployment["spec"]["template"]["metadata"].get("labels") or {}
    is_near = service["metadata"]["namespace"] == deployment["metadata"]["namespace"]
    return bool(is_near and selector and selector.items() <= labels.items())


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
