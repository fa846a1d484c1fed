"""Replaces this process (exec) by a program of Kubernetes, for `kube exec` and `kube kubectl`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NoReturn

from conclave import syscalls
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import StartFailed
from conclave.start import python_command
from conclave.tools.kube.control_plane import egress
from conclave.tools.kube.control_plane.address import kubeconfig_here, publish, write_program_config
from conclave.tools.kube.control_plane.arguments import KEEP_HISTORY, NO_COMPACTION, arguments_of
from conclave.tools.kube.control_plane.egress import direct_environment
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER, Part
from conclave.tools.kube.control_plane.plane import running_folders
from conclave.tools.kube.control_plane.programs import HOW_TO_GET, folders, require
from conclave.tools.kube.errors import NoControlPlane

DELETIONS: Final = {"x86_64": (84, 87, 263), "aarch64": (35,)}
"""The numbers of `rmdir`, `unlink` and `unlinkat`. The controller manager deletes the directory of
a released `hostPath` volume on its own machine, if the path has `/tmp/`. No flag prevents that, and
it needs to delete nothing else."""


def become(
    part: Part, port: int, status: StatusDocument, bin_folder: Path | None, more: Sequence[str]
) -> NoReturn:
    """Replace this process by the API server, the controller manager or the scheduler.

    Args:
        status: of the cluster that stores the objects.
        more: further arguments of the user. They come last, so they take precedence.

    Raises:
        ClusterError: it cannot be started.
    """
    program = require(part.program, folders() if bin_folder is None else [bin_folder])
    files, cluster = PlaneFiles(Path(status["directory"])), status["cluster"]
    own = list[str]()
    if part is APISERVER:
        files.prepare(cluster)
        publish(files, cluster, port)
        own = [f"--egress-selector-config-file={egress.begin(files)}"]
        more = [*more, NO_COMPACTION] if KEEP_HISTORY in os.environ else more
    elif files.read_port():
        write_program_config(files, files.part_config(part.name), cluster, part.user)
    else:
        raise NoControlPlane(cluster)
    arguments = [*arguments_of(part, files, port, status["endpoints"], status["tls"]), *own, *more]
    if part is CONTROLLER_MANAGER:
        syscalls.skip(DELETIONS)
    _execute(program, arguments, direct_environment())


def become_kubectl(client: ClusterClient, arguments: Sequence[str]) -> NoReturn:
    """Replace this process by kubectl, with the kubeconfig of the cluster's control plane.

    Raises:
        ClusterError: there is no control plane, or no kubectl.
    """
    status = client.status()
    kubeconfig = kubeconfig_here(PlaneFiles(Path(status["directory"])), status["cluster"])
    program = require("kubectl", [*running_folders(client), *folders()])
    _execute(program, arguments, {**os.environ, "KUBECONFIG": str(kubeconfig)})


def _execute(program: Path, arguments: Sequence[str], environment: dict[str, str]) -> NoReturn:
    try:
        os.execve(program, [str(program), *arguments], environment)  # noqa: S606  without a shell
    except OSError as error:
        raise StartFailed(f"cannot run {program}: {error.strerror}", hint=HOW_TO_GET) from error


def become_fake_nodes(status: StatusDocument, arguments: Sequence[str]) -> NoReturn:
    """Replace this process by fake nodes.

    Args:
        arguments: for `conclave.tools.kube.fake_nodes`, besides the cluster's directory.
    """
    command = python_command(
        "conclave.tools.kube.fake_nodes", "--directory", status["directory"], *arguments
    )
    os.execv(command[0], command)  # noqa: S606  without a shell
