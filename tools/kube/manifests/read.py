"""Reads the objects of a *source*: a file, directory, kustomization, Helm chart or command."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from glob import glob
from pathlib import Path
from tempfile import TemporaryFile
from threading import Timer
from typing import Final

from conclave.cluster.settings.variables import with_cluster
from conclave.tools.kube import NOWHERE
from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.programs import examine, folders, require
from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.manifests.documents import parse_objects
from conclave.tools.settings.shell_command import shell_command
from conclave.transport.text_file import BadText
from conclave.transport.yaml_tree import read_yaml_text, yaml_text

SUFFIXES: Final = (".yaml", ".yml", ".json")
KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
HELM_NAMESPACE: Final = re.compile(r"\bhelm\s[^|;&]*?(?<=\s)(?:-n|--namespace)[=\s]+['\"]?([\w-]+)")
BYTES_MAX: Final = 256 << 20
COMMAND_S: Final = 300.0
ERROR_BYTES: Final = 1_000


def is_command(source: str) -> bool:
    """Return whether a source is a command that prints manifests."""
    paths = _paths_of(source)
    return _is_script(paths[0]) if paths else len(source.split()) > 1


def _paths_of(source: str) -> list[str]:
    pattern = os.path.expanduser(source)
    return [pattern] if os.path.exists(pattern) else sorted(glob(pattern))


def read_source(
    source: str, script: str = "", variables: Mapping[str, str] | None = None
) -> list[Document]:
    """Return the objects of a source. Each has a namespace, even if its kind needs none.

    Args:
        script: the source as the shell gets it, with the names of `variables` for their values.

    Raises:
        ClusterError: it cannot be read, or has no objects.
    """
    if is_command(source):
        objects = _read_output(shell_command(script or source), source, variables or {})
    elif paths := _paths_of(source):
        objects = [each for path in paths for each in _read_path(Path(path))]
    else:
        hint = "download it first" if "://" in source else "paths start at the working directory"
        raise BadManifest(f"{source} not found", hint=hint)
    if not objects:
        raise BadManifest(
            f"{source} has no Kubernetes objects",
            hint="use manifests, a kustomization, a chart, or a command that prints manifests",
        )
    namespace = (
        found[1] if (found := HELM_NAMESPACE.search(os.path.expandvars(source))) else "default"
    )
    for each in objects:
        each["metadata"]["namespace"] = each["metadata"].get("namespace") or namespace
    return objects


def manifest_files(directory: Path) -> list[Path]:
    """Return the files in a directory that may be manifests."""
    files = (it for it in sorted(directory.glob("[!.]*")) if it.suffix.lower() in SUFFIXES)
    return [each for each in files if each.is_file() and each.name not in KUSTOMIZATIONS]


def _is_script(path: str) -> bool:
    return os.path.isfile(path) and os.access(path, os.X_OK) and not path.lower().endswith(SUFFIXES)


def _read_path(path: Path) -> list[Document]:
    if path.name in (*KUSTOMIZATIONS, "Chart.yaml"):
        path = path.parent
    whole = str(path.absolute())  # neither program may take it for a URL or an option
    if any(os.path.exists(path / each) for each in KUSTOMIZATIONS):
        kubectl = str(require("kubectl", folders()))
        return _read_output([kubectl, "kustomize", whole], f"kubectl kustomize {path}", {})
    if os.path.exists(path / "Chart.yaml"):
        release = re.sub("[^a-z0-9]+", "-", path.resolve().name.lower()).strip("-")
        version = examine(require("kube-apiserver", folders())).version
        server = f"--kube-version={version}", "--api-versions=cert-manager.io/v1"
        command = "helm", "template", release, whole, "--include-crds", *server
        return _read_output(command, f"helm template {path}", {})
    if path.is_dir():
        inner = (it for it in sorted(path.glob("[!.]*")) if it.is_dir() and not it.is_symlink())
        return [each for it in (*manifest_files(path), *inner) for each in _read_path(it)]
    try:
        return parse_objects(read_yaml_text(path, BYTES_MAX), str(path))
    except BadText as error:
        raise BadManifest(error.message, hint=error.hint) from error
    except OSError as error:
        raise BadManifest(f"cannot read {path}: {error.strerror}") from error


def _read_output(command: Sequence[str], name: str, variables: Mapping[str, str]) -> list[Document]:
    hint = "run it yourself; it must print manifests, and gets no cluster"
    try:
        return parse_objects(yaml_text(_run(command, variables), name), f"the output of {name!r}")
    except (OSError, BadText) as error:
        raise BadManifest(f"{name!r} failed: {error}", hint=hint) from error


def _run(command: Sequence[str], variables: Mapping[str, str]) -> bytes:
    """Return the output of a command, which cannot find the user's own cluster."""
    environment = with_cluster(os.environ, {**variables, "KUBECONFIG": str(NOWHERE)})
    with (
        TemporaryFile() as errors,
        subprocess.Popen(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            start_new_session=True,
        ) as process,
    ):

        def kill() -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        assert process.stdout is not None
        timer = Timer(COMMAND_S, kill)
        timer.start()
        try:
            output = process.stdout.read(BYTES_MAX + 1)
            if len(output) > BYTES_MAX or process.wait() == -signal.SIGKILL:
                raise OSError(f"it exceeded {COMMAND_S:g} s or {BYTES_MAX >> 20} MiB")
        finally:
            timer.cancel()
            kill()
        if process.returncode:
            errors.seek(max(0, errors.seek(0, os.SEEK_END) - ERROR_BYTES))
            reason = errors.read().decode(errors="replace").strip()
            raise OSError(reason or f"exit code {process.returncode}")
        return output
