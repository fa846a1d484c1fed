"""Finds the programs, such as kube-apiserver, that a file's key `kubernetes` needs."""

from __future__ import annotations

import os
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.tools.kube.control_plane import plane
from conclave.tools.kube.control_plane.part import APISERVER
from conclave.tools.kube.control_plane.programs import find_with_preset
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import KubernetesPlan


def require_programs(plan: KubernetesPlan | None, running: ClusterClient | None) -> None:
    """Check that a control plane can start, before anything is started for it.

    Raises:
        ClusterError: a program of Kubernetes is missing, or does not work.
    """
    if plan is None or (running and APISERVER.name in plane.part_names(running.status())):
        return
    find_with_preset(require_bin_directory(plan))


def require_bin_directory(plan: KubernetesPlan) -> Path | None:
    """Return the directory of the programs; None = the usual ones.

    Raises:
        BadDrill: it does not exist.
    """
    folder = bin_directory(plan)
    if folder is not None and not os.path.isdir(folder):
        raise BadDrill(
            f"kubernetes.bin: {folder!r} is not a directory",
            hint="specify the directory that contains kube-apiserver, or remove 'bin'",
            data={"key": "kubernetes.bin"},
        )
    return None if folder is None else Path(folder).resolve()


def bin_directory(plan: KubernetesPlan) -> str | None:
    """Return the directory that `bin` names; None = the default of `conclave kube up`."""
    return os.path.expanduser(plan.bin) if plan.bin else None
