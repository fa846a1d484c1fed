"""Finds the parts of an operator that the user has not named, where kubebuilder puts them."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.model.errors import BadRequest
from conclave.tools.kube.client import Document
from conclave.tools.kube.manifests.documents import (
    DEPLOYMENT,
    WORKLOADS,
    kind_of,
    of_kind,
    title_of,
)
from conclave.tools.kube.manifests.prepare import Manifests, prepare
from conclave.tools.kube.manifests.read import manifest_files, read_source

SAMPLES_MAX: Final = 20
OPERATOR_NAMES: Final = ("manager", "controller", "operator")


class Sample(NamedTuple):
    """A file with objects for the operator."""

    path: str
    objects: list[Document]
    namespace: str | None = None
    """For the objects that name none; None = `default`."""

    def moved_to(self, namespace: str) -> Sample:
        """Return the sample in another namespace. kubectl refuses that if the file names one."""
        objects = [
            it | {"metadata": it["metadata"] | {"namespace": namespace}} for it in self.objects
        ]
        return Sample(self.path, objects, namespace)


@dataclass(frozen=True, slots=True)
class Project:
    """An operator's manifests, program and samples."""

    install: tuple[str, ...]
    manifests: Manifests
    run: str
    deployment: str
    samples: list[Sample]
    assumed: list[str]


def find_project(
    install: Sequence[str], run: str | None, deployment: str | None, samples: Sequence[str]
) -> Project:
    """Return the project in the working directory. Missing parts get their usual values.

    Raises:
        ClusterError: a part is missing, or cannot be read.
    """
    assumed = list[str]()

    def usual(path: str, subject: str, hint: str) -> str:
        if not os.path.exists(path):
            raise BadRequest(f"cannot find {subject}: {path} does not exist", hint=hint)
        assumed.append(f"{path} has {subject}")
        return path

    elsewhere = "change to the project's root, or name its parts: --install, --run and --sample"
    install = install or [usual("config/default", "the manifests", elsewhere)]
    if not run and os.path.exists("watches.yaml") and os.path.isdir("helm-charts"):
        # `make helm-operator` downloads nothing if the program is on PATH.
        if shutil.which("helm-operator") and not os.path.exists("bin/helm-operator"):
            assumed.append("helm-operator is the program")
            run = "helm-operator run"
        else:
            run = f"{usual('bin/helm-operator', 'the program', 'make helm-operator')} run"
    run = run or usual("bin/manager", "the program", "make build, or add --run COMMAND")
    samples = samples or [usual("config/samples", "the samples", "add --sample FILE")]
    objects = [each for source in install for each in read_source(source)]
    if not deployment:
        operator = _operator_among(objects)
        deployment = _name_of(operator)
        assumed.append(f"the program stands in for {title_of(operator)}")
    manifests = prepare(objects, {deployment: 1}, is_complete=True)
    found = list(_samples(samples, assumed))
    if not 0 < len(found) <= SAMPLES_MAX:
        raise BadRequest(
            f"{', '.join(samples)}: found {len(found)} sample files, but need 1 to {SAMPLES_MAX}",
            hint="name each with --sample FILE",
        )
    return Project(tuple(install), manifests, run, deployment, found, assumed)


def _operator_among(objects: Sequence[Document]) -> Document:
    """Beside a Deployment, a StatefulSet or a DaemonSet is usually a database or an agent."""
    workloads = of_kind(objects, DEPLOYMENT) or of_kind(objects, *WORKLOADS)
    likely = [each for each in workloads if _name_of(each).endswith(OPERATOR_NAMES)] or workloads
    if len(likely) != 1:
        names = [_name_of(each) for each in of_kind(objects, *WORKLOADS)]
        choose = f"add --deployment with one of: {', '.join(names)}"
        raise BadRequest(
            f"the manifests have {len(names)} Deployments, StatefulSets and DaemonSets, so the"
            " operator's is unknown",
            hint=choose if names else "add its manifest with another --install",
        )
    return likely[0]


def _name_of(workload: Document) -> str:
    return str(workload["metadata"].get("name"))


def _samples(paths: Sequence[str], assumed: list[str]) -> Iterator[Sample]:
    seen = set[tuple[str, str, str]]()
    for path in map(Path, paths):
        if not os.path.exists(path):
            raise BadRequest(f"{path} not found", hint="--sample takes a file or a directory")
        for file in manifest_files(path) if path.is_dir() else [path]:
            objects = read_source(str(file))
            names = {(kind_of(it), it["metadata"]["namespace"], title_of(it)) for it in objects}
            if names <= seen:
                assumed.append(f"{file} is not needed: another sample has {title_of(objects[0])}")
            else:
                seen |= names
                yield Sample(str(file), objects)
