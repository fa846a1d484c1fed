"""A Kubernetes control plane that keeps creating pods."""

from __future__ import annotations

import shutil
import subprocess
import threading

from conclave.tools.kube.control_plane.part import PARTS
from tests.sequences.blind.clients import Loop
from tests.sequences.blind.cluster import NAME
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import SEARCH_PATH


def missing_for_kubernetes() -> str:
    programs = "kubectl", *(part.program for part in PARTS.values())
    missing = [name for name in programs if not shutil.which(name, path=SEARCH_PATH)]
    return f"{', '.join(missing)} (KUBE_BIN=DIRECTORY)" if missing else ""


def start_control_plane(home: ConclaveHome) -> Loop:
    """Return the loop that creates the pods. The control plane ends with its cluster."""
    home.environment["PATH"] = SEARCH_PATH
    plane = home.document("-c", NAME, "kube", "up", "--fake-nodes=3")
    assert "kubeconfig" in plane, plane

    def kubectl(words: str) -> None:
        options = f"--kubeconfig={plane['kubeconfig']}", f"--cache-dir={home.directory}/kubectl"
        command = ["kubectl", *options, *words.split()]
        subprocess.run(command, env=home.environment, check=True, capture_output=True, timeout=30)

    def scale(stop: threading.Event) -> None:
        for replicas in range(10, 200, 5):
            if stop.wait(2):
                return
            kubectl(f"scale deployment web --replicas={replicas}")

    kubectl("create deployment web --image=web --replicas=5")
    return scale
