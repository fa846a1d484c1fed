"""A real Kubernetes control plane on a cluster, by `conclave kube up`.

The programs are searched in the folder `KUBE_BIN`, on PATH, in KUBEBUILDER_ASSETS, and beside those
that `KUBE_APISERVER` and `KUBE_CONTROLLER_MANAGER` name. There are no kubelets: pods stay Pending,
unless fake nodes seem to run them.
"""

from __future__ import annotations

import json
import os
import subprocess
from base64 import b64decode
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlsplit

import pytest
import yaml

from conclave import Cluster
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER, PARTS
from conclave.tools.kube.control_plane.programs import find, folders
from conclave.tools.pytest.kube import (
    PytestKube,
    new_plane,
)
from tests.support.kube_client import KubeClient
from tests.support.live_cluster import LiveCluster
from tests.support.polling import until

DEADLINE_S = 300.0
"""Only ends a hang."""
NAMED = [Path(os.environ["KUBE_BIN"])] if "KUBE_BIN" in os.environ else []
NAMED += [
    Path(os.environ[variable]).parent
    for variable in ("KUBE_APISERVER", "KUBE_CONTROLLER_MANAGER")
    if variable in os.environ
]
PLACES = [*NAMED, *folders()]
SEARCH_PATH = os.pathsep.join(map(str, PLACES))


def needs(*programs: str) -> pytest.MarkDecorator:
    """Put a slow test into the group `kubernetes`. Skip it if one of the programs is missing."""
    missing = [name for name in programs if not find(name, PLACES)]
    return pytest.mark.needs_kubernetes(missing=missing)


NEEDS_BOTH = needs(APISERVER.program, CONTROLLER_MANAGER.program)
NEEDS_ALL = needs("kubectl", *(part.program for part in PARTS.values()))


def unprobed_plane(cluster: Cluster) -> PytestKube[Cluster]:
    """The control plane of `conclave_kube` without its probe, which uses a tenth of a CPU."""
    return new_plane(cluster, probe=False)


class ControlPlane:
    """The parts of a control plane, and a client.

    Args:
        options: of `kube up`.
    """

    def __init__(self, cluster: LiveCluster, *options: str) -> None:
        self._cluster = cluster
        self._options = options
        self.client: KubeClient
        self.folder = cluster.data / "kube"

    def __enter__(self) -> Self:
        """Start the parts, and wait until the API server is ready."""
        told = self.run("up", *self._options)
        config = yaml.safe_load(Path(told["kubeconfig"]).read_text())
        authority = Path(told["kubeconfig"]).with_name("ca.crt")
        data = config["clusters"][0]["cluster"]["certificate-authority-data"]
        assert b64decode(data) == authority.read_bytes()
        port = urlsplit(told["server"]).port
        assert port is not None
        self.client = KubeClient(port, config["users"][0]["user"]["token"], authority)
        return self

    def __exit__(self, *_: object) -> None:
        self.run("down")

    def environment(self, home: Path) -> dict[str, str]:
        """The variables for a client that knows no other cluster."""
        kubeconfig = str(self.folder / "kubeconfig")
        return {"PATH": SEARCH_PATH, "HOME": str(home), "KUBECONFIG": kubeconfig}

    def ready(self) -> bool:
        return self.client.text("/readyz")[0] == 200

    def run(self, *arguments: str) -> dict[str, Any]:
        """Run `conclave kube`, and return its document."""
        home = self._cluster.home
        ran = subprocess.run(
            home.command("--json", "-c", self._cluster.name, "kube", *arguments),
            env=home.environment | {"PATH": SEARCH_PATH},
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )
        assert ran.returncode == 0, ran.stderr
        found: dict[str, Any] = json.loads(ran.stdout)
        return found


class Kubectl:
    """Runs kubectl on a control plane. Its lists are those of the namespace `shop`."""

    def __init__(self, plane, home):
        self.variables = plane.environment(home)

    def __call__(self, words, program="kubectl"):
        ran = self.run(words, program)
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def run(self, words, program="kubectl"):
        command = [program, *words.split()]
        return subprocess.run(
            command, env=self.variables, text=True, timeout=180, capture_output=True
        )

    def shell(self, line):
        subprocess.run(["/bin/sh", "-c", line], env=self.variables, timeout=180, check=True)

    def apply(self, found):
        """Create or update an object, and return it."""
        command = ["kubectl", "apply", "-f", "-", "-o", "json"]
        sent = json.dumps(found).encode()
        return json.loads(
            subprocess.check_output(command, env=self.variables, input=sent, timeout=180)
        )

    def items(self, kinds):
        return json.loads(self(f"get {kinds} -n shop -o json"))["items"]

    def uids(self, kinds):
        return {(e["kind"], e["metadata"]["name"]): e["metadata"]["uid"] for e in self.items(kinds)}

    def await_pods(self, number):
        def are_ready():
            conditions = (each["status"].get("conditions", ()) for each in self.items("pods"))
            ready = [
                {"Ready": "True"}.items() <= {c["type"]: c["status"] for c in each}.items()
                for each in conditions
            ]
            return ready == [True] * number

        until(are_ready, f"{number} ready pods")
