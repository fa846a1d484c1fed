"""Finds the API server of a cluster in the files of its control plane, for the supervisor.

`tools.kube.control_plane.files` describes these files.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from conclave.atomic_file import replacing
from conclave.cluster.host.ownership import read_own
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import command
from conclave.cluster.model.trace import APISERVER
from conclave.cluster.settings.variables import KUBE_FOLDER, PROGRAMS_KUBECONFIG
from conclave.cluster.traffic.plan import Member, PlaneTls
from conclave.transport.tls import ClientFiles, ServerFiles

HOST: Final = "127.0.0.1"
PORTS: Final = range(1, 1 << 16)


class ControlPlane:
    """A control plane's files, which may change at any time. `data` is the cluster's directory."""

    def __init__(self, data: Path) -> None:
        self._folder = data / KUBE_FOLDER
        self._kubeconfig = self._folder / PROGRAMS_KUBECONFIG

    @property
    def exists(self) -> bool:
        """Whether an API server has started, or is announced."""
        return os.path.exists(self._kubeconfig)

    def api_server(self) -> Member | None:
        """Return the API server at its last port; None = there is none."""
        folder = self._folder
        try:
            port = int((folder / "port").read_bytes())
        except (OSError, ValueError):
            return None
        tls = PlaneTls(
            server=ServerFiles(cert_file=f"{folder}/server.crt", key_file=f"{folder}/server.key"),
            client=ClientFiles(cacert=f"{folder}/ca.crt"),
        )
        endpoint = f"https://{HOST}:{port}"
        member = Member(name=APISERVER, id=0, endpoint=endpoint, state="unsure", plane=tls)
        return member if port in PORTS else None

    def write_kubeconfig(self, path: Path, port: int) -> None:
        """Write a private copy of the programs' kubeconfig that names another port.

        Raises:
            Conflict: the original is not a kubeconfig.
            OSError: it cannot be read, or the copy cannot be written.
        """
        # Most clusters have no control plane, and need no YAML.
        from conclave.cluster.settings.kubeconfig import format_kubeconfig, parse_kubeconfig

        try:
            document = parse_kubeconfig(read_own(self._kubeconfig))
            for entry in document["clusters"]:
                entry["cluster"]["server"] = f"https://{HOST}:{port}"
        except (LookupError, TypeError, ValueError) as error:
            text = f"{self._kubeconfig} is not a valid kubeconfig"
            raise Conflict(text, hint=command("restart", APISERVER)) from error
        with replacing(path, sync=False) as file:
            file.write(format_kubeconfig(document))
