"""Finds the programs of Kubernetes on this machine, and checks their versions.

The folders are searched in this order: that of the API server that runs already, PATH, the conda
environment that the command `INSTALL` creates, KUBEBUILDER_ASSETS, and those of `setup-envtest`,
newest first. Folders with both an API server and a controller manager come before the others.
`--bin DIR` replaces all of them. The other programs are first searched beside kube-apiserver,
because their versions must fit together.
"""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from conclave.cluster.model.errors import ClusterError, Conflict, StartFailed
from conclave.tools.kube.control_plane.part import APISERVER, CLIENTS, CONTROLLER_MANAGER, Part
from conclave.tools.kube.control_plane.preset import preset

MINOR_MIN: Final = 28
"""Kubernetes 1.28 is the oldest version whose arguments are known to fit."""
VERSION: Final = re.compile(r"Kubernetes v1\.(\d+)\.\S+")
STORED: Final = re.compile(r"(\d+)\.(\d+)\.(\d+)-linux-(\w+)")
VERSION_S: Final = 60.0
"""Limit for an answer to `--version`. A large program on a cold disk needs seconds."""
ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64"}
"""Go's names of processors."""
CONDA_FOLDER: Final = ".local/share/conclave-kubernetes"
"""Below the home directory. Programs are found there without an activated environment."""
INSTALL: Final = (
    f"micromamba create -y -p ~/{CONDA_FOLDER} -c conda-forge kubernetes-server kubernetes-client"
)
RELEASE: Final = "the server binaries from https://kubernetes.io/releases/download"
HOW_TO_GET: Final = f"{INSTALL} (conda works too), or put {RELEASE} on PATH"
MISSED: Final = {
    "controller-manager": "Deployments create no pods, and garbage collection does not run",
    "scheduler": "without fake nodes, pods stay Pending",
}
"""What does not work in Kubernetes without each program."""


class NoProgram(ClusterError):
    """A program of Kubernetes is not on this machine."""

    code = "no-program"
    exit_code = 127


@dataclass(frozen=True, slots=True)
class Program:
    """One program that can run on this machine."""

    path: Path
    minor: int
    version: str
    """Such as v1.36.2."""


def folders(environment: Mapping[str, str] = os.environ) -> list[Path]:
    """The folders in which programs are searched, in this order."""
    found = [Path(part) for part in environment.get("PATH", "").split(os.pathsep) if part]
    found.append(Path(environment.get("HOME", "/"), CONDA_FOLDER, "bin"))
    if assets := environment.get("KUBEBUILDER_ASSETS"):
        found.append(Path(assets))
    return sorted([*found, *stored_folders(environment)], key=_lacks_a_part)


def _lacks_a_part(folder: Path) -> bool:
    return not all(find(part.program, [folder]) for part in (APISERVER, CONTROLLER_MANAGER))


def stored_folders(environment: Mapping[str, str]) -> list[Path]:
    """The folders of `setup-envtest` for this machine, newest version first."""
    home = environment.get("XDG_DATA_HOME") or os.path.join(
        environment.get("HOME", "/"), ".local/share"
    )
    store = Path(home, "kubebuilder-envtest", "k8s")
    machine = ARCHITECTURES.get(platform.machine(), platform.machine())
    found = []
    for folder in store.glob("*-linux-*"):
        named = STORED.fullmatch(folder.name)
        if named and named[4] == machine:
            found.append((tuple(int(number) for number in named.groups()[:3]), folder))
    return [folder for _, folder in sorted(found, reverse=True)]


def find(program: str, places: Sequence[Path]) -> Path | None:
    """The first executable file of this name."""
    found = shutil.which(program, path=os.pathsep.join(map(str, places))) if places else None
    return Path(found).absolute() if found else None


def require(program: str, places: Sequence[Path]) -> Path:
    """The first executable file of this name.

    Raises:
        NoProgram: there is none; the text says how to get it.
    """
    found = find(program, places)
    if found is None:
        raise NoProgram(f"{program} not found", hint=HOW_TO_GET)
    return found


def examine(path: Path) -> Program:
    """Ask a program for its version.

    Raises:
        StartFailed: it is no program of Kubernetes, or cannot run here.
        Conflict: it is too old.
    """
    try:
        asked = subprocess.run(
            [path, "--version"], capture_output=True, text=True, errors="replace", timeout=VERSION_S
        )
        answer = (asked.stdout + asked.stderr).strip()
    except OSError as error:
        raise StartFailed(f"cannot run {path}: {error.strerror}", hint=HOW_TO_GET) from error
    except subprocess.TimeoutExpired as error:
        raise StartFailed(f"{path} --version timed out", hint="--bin DIR") from error
    told = VERSION.search(answer)
    if told is None:
        shown = answer.splitlines()[0][:80] if answer else "nothing"
        raise StartFailed(
            f"{path} is not a Kubernetes binary: --version printed {shown!r}",
            hint="--bin DIR",
        )
    version = told[0].removeprefix("Kubernetes ")
    if int(told[1]) < MINOR_MIN:
        raise Conflict(
            f"{path} is Kubernetes {version}, but 1.{MINOR_MIN} or newer is required",
            hint=HOW_TO_GET,
        )
    return Program(path, int(told[1]), version)


def find_all(
    bin_folder: Path | None, running: Sequence[Path] = ()
) -> tuple[dict[Part, Program], list[str]]:
    """The programs of a control plane, and notes about those that are left out.

    Args:
        running: the folder of the API server that runs already, if there is one.

    Raises:
        NoProgram, StartFailed, Conflict: there is no usable kube-apiserver.
    """
    places = [bin_folder] if bin_folder is not None else [*running, *folders()]
    server = examine(require(APISERVER.program, places))
    found, notes = {APISERVER: server}, []
    for part in CLIENTS:
        path = find(part.program, [server.path.parent, *places])
        if path is None:
            notes.append(f"{part.program} not found: {MISSED[part.name]}")
            continue
        program = examine(path)
        # Kubernetes allows these programs to be one minor version older than the API server.
        if server.minor - 1 <= program.minor <= server.minor:
            found[part] = program
        else:
            versions = (
                f"{program.version} is incompatible with {APISERVER.program} {server.version}"
            )
            notes.append(f"skipping {path}: {versions}")
    if CONTROLLER_MANAGER not in found:
        notes.append(f"to install all components: {INSTALL}")
    return found, notes


def find_with_preset(folder: Path | None, running: Sequence[Path] = ()) -> dict[Part, Program]:
    """The programs of `find_all`. The setting `bin` of `kube up` is the last resort.

    Raises:
        ClusterError: as `find_all`.
    """
    try:
        return find_all(folder, running)[0]
    except NoProgram:
        if folder is not None or not (chosen := preset("bin")):
            raise
    return find_all(Path(chosen).resolve(), running)[0]
