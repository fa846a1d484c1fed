"""Shares one Kubernetes control plane among tests, for the fixture `conclave_kube`."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Generic, TypeVar

import pytest

from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.drill.load import DrillCluster
from conclave.tools.kube.control_plane.plane import NAMES

PACKAGES: Final = ("kubernetes.", "kubernetes_asyncio.")
READ_AT_IMPORT: Final = "KUBE_CONFIG_DEFAULT_LOCATION"
"""Modules of these packages copy KUBECONFIG into this constant when they are imported."""
Some = TypeVar("Some", bound=DrillCluster)


class SharedPlane(Generic[Some]):
    """A new control plane, with its initial state, which is restored before each test."""

    def __init__(self, kube: KubeControlPlane[Some]) -> None:
        self._kube = kube.save()
        self._saved = dict(kube.saved)
        self._kubeconfig = kube.kubeconfig.read_bytes()

    @contextmanager
    def lend(self) -> Iterator[KubeControlPlane[Some]]:
        """Undo the last test, and point Kubernetes clients in this process at the control plane."""
        kube, cluster = self._kube, self._kube.cluster
        down = [
            each["name"]
            for each in cluster.status()["services"]
            if each["name"] in NAMES and each["state"] != "running"
        ]
        cluster.heal().start().wait_leader()
        for name in (*down, ",".join(kube.nodes)):
            cluster.start(name)
        kube.saved.update(self._saved)  # the last test may have called `save`
        kube.restore()
        kube.kubeconfig.write_bytes(self._kubeconfig)  # `kubectl config` changes it
        with as_only_cluster(kube):
            yield kube


@contextmanager
def as_only_cluster(kube: KubeControlPlane[Some]) -> Iterator[None]:
    """Point all Kubernetes clients in this process, and in its children, at a control plane."""
    with pytest.MonkeyPatch.context() as patch:
        for name in os.environ.keys() - kube.env().keys():
            patch.delenv(name)
        patch.setenv("KUBECONFIG", str(kube.kubeconfig))
        for name, module in [*sys.modules.items()]:
            if name.startswith(PACKAGES) and READ_AT_IMPORT in vars(module):
                patch.setattr(module, READ_AT_IMPORT, str(kube.kubeconfig))
            # An operator may have called `load_kube_config` when it was imported.
            if name.startswith(PACKAGES) and name.endswith(".client.configuration"):
                ours = kube.configuration() if name == "kubernetes.client.configuration" else None
                patch.setattr(module.Configuration, "_default", ours, raising=False)
        yield
