"""A Kubernetes control plane on a cluster, for tests of controllers.

    with cluster.kube(fake_nodes=3, node_timeout="5s") as kube:
        kube.save("clean")
        subprocess.run(["kubectl", "create", "deployment", "web", "--image=web"], env=kube.env())
        cluster.kill("fake-2")
        …
        kube.restore("clean")

`restore` writes the old objects as new revisions. So the API server, all controllers and watches
notice the changes (`kube_restore`). `Cluster.restore` takes the whole store back, with its
revisions, and then starts the control plane again.
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from conclave.cluster.client.handle import Duration, seconds
from conclave.cluster.client.kube_objects import OBJECTS, Objects
from conclave.cluster.client.kube_restore import CONTROLLER_MANAGER, Restorer
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    NotRunning,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.settings.variables import PROGRAMS_KUBECONFIG
from conclave.start import python_command

if TYPE_CHECKING:
    from conclave.cluster.client.api import Cluster

NOT_READY: Final = b"node.kubernetes.io/not-ready"
"""A taint that new nodes have until the controller manager has seen them."""
SETTLED_S: Final = 120.0
LOOK_S: Final = 0.1
OTHER_CLUSTER_VARIABLES: Final = ("KUBERNETES_SERVICE_", "KUBERNETES_MASTER", "HELM_KUBE")
"""Beginnings of variables with which clients of Kubernetes would ignore KUBECONFIG."""


class KubeControlPlane:
    """A running control plane. Leaving its context ends it."""

    def __init__(self, cluster: Cluster, options: Sequence[str], fake_nodes: int) -> None:
        self.cluster = cluster
        """The cluster that keeps the objects."""
        told = self._run("up", *options)
        self.server: str = told["server"]
        """The address of the API server: https://127.0.0.1:PORT."""
        self.kubeconfig: Path = Path(told["kubeconfig"]).with_name(PROGRAMS_KUBECONFIG)
        """For kubectl and client libraries."""
        self.nodes = [f"fake-{number}" for number in range(1, fake_nodes + 1)]
        """The names of the fake nodes, for `cluster.kill` and others."""
        self.saved: dict[str, Objects] = {}
        """The states of `save`, by name."""
        if CONTROLLER_MANAGER in told["services"]:
            self._await_settled()
        self._restorer = Restorer(cluster, self.kubeconfig.parent)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.down()

    def down(self) -> None:
        """End the control plane. The cluster runs on and keeps the objects."""
        try:
            self._run("down")
        except NotRunning:
            return

    def env(self) -> dict[str, str]:
        """The environment for kubectl, and for a controller under test."""
        kept = (name for name in os.environ if not name.startswith(OTHER_CLUSTER_VARIABLES))
        return {name: os.environ[name] for name in kept} | self.cluster.env()

    def configuration(self) -> Any:
        """The configuration for clients of the package `kubernetes`.

        Raises:
            ImportError: the package is not installed.
        """
        from kubernetes import client, config  # type: ignore[import-not-found]

        found = client.Configuration()
        config.load_kube_config(str(self.kubeconfig), client_configuration=found)
        return found

    def save(self, name: str = "clean") -> Self:
        """Remember all objects under a name, for `restore` of this object. Waits up to 20 s for the
        controllers of Kubernetes to finish their work."""
        self.saved[name] = self._restorer.save()
        return self

    def restore(self, name: str = "clean") -> Self:
        """Bring back the objects of `save`, and delete newer ones; returns when no earlier work of
        Kubernetes can change them. Controllers notice it as any other change.

        Raises:
            BadRequest: nothing was saved under this name.
            WaitTimeout: another program creates objects again and again.
        """
        if name not in self.saved:
            raise BadRequest(f"no objects were saved as {name!r}", hint="kube.save() first")
        self._restorer.restore(self.saved[name])
        return self

    def _await_settled(self) -> None:
        """Wait until pods can be created, and all fake nodes take them.

        Raises:
            WaitTimeout: that did not happen in time.
        """
        deadline = time.monotonic() + SETTLED_S
        while waits := self._waits_for():
            if time.monotonic() > deadline:
                raise WaitTimeout(
                    f"Kubernetes has not made {waits}", hint="conclave logs apiserver"
                )
            time.sleep(LOOK_S)

    def _waits_for(self) -> str:
        account = f"{OBJECTS}serviceaccounts/default/default"
        nodes = {name: f"{OBJECTS}minions/{name}" for name in self.nodes}
        if self.cluster.kv.get(account) is None:
            return "the default service account"
        for name, key in nodes.items():
            if NOT_READY in (self.cluster.kv.get(key) or NOT_READY):
                return f"node {name} ready"
        return ""

    def _run(self, *words: str) -> dict[str, Any]:
        """Run `conclave kube`, which is a layer above this one.

        Raises:
            NotRunning: there is no control plane. StartFailed: with its message.
        """
        name = self.cluster.client.name
        command = python_command("conclave.tools.cli", "--json", "-c", name, "kube", *words)
        ran = subprocess.run(command, capture_output=True, text=True, errors="replace")
        if ran.returncode == 0:
            document: dict[str, Any] = json.loads(ran.stdout)
            return document
        raise error_of(ran.stderr)


def options_of(
    *, fake_nodes: int, node_timeout: Duration | None, bin_folder: str | None, flags: Sequence[str]
) -> list[str]:
    """The options of `conclave kube up`."""
    found = ["--fake-nodes", str(fake_nodes)]
    if node_timeout is not None:
        found += ["--node-timeout", f"{round(1e3 * seconds(node_timeout))}ms"]
    if bin_folder is not None:
        found += ["--bin", bin_folder]
    return [*found, "--", *flags]


def error_of(text: str) -> ClusterError:
    """The failure that a command has printed as JSON."""
    try:
        told = json.loads(text.splitlines()[-1])
        kind = NotRunning if told["exit"] == NotRunning.exit_code else StartFailed
        cause = f"\n{told['cause']}" if told["cause"] else ""
        return kind(told["message"] + cause, hint=told["hint"] or "")
    except (ValueError, KeyError, IndexError, TypeError):
        return StartFailed(f"conclave kube failed: {text[-1000:]}")
