"""Keeps the writable volumes of stand-ins for as long as Kubernetes would.

A restart of the program is a restart of its container, which loses no volume:

    pods/SERVICE/files/VOLUME    emptyDir, ephemeral and CSI volumes, until the pod is replaced
    claims/DIGEST/files          until the PersistentVolumeClaim is replaced
    others/DIGEST                hostPath, NFS and the like

A search deletes all of them before each run.
"""

from __future__ import annotations

import json
from hashlib import sha256
from pathlib import Path
from typing import Final

from conclave.cluster.directories.removal import remove_tree
from conclave.tools.kube.client import Document
from conclave.tools.kube.stand_in.container import is_file
from conclave.tools.kube.stand_in.pod import Pod

OF_POD: Final = frozenset({"emptyDir", "ephemeral", "csi", "image", "gitRepo"})


class Storage:
    """The writable volumes of one pod.

    Args:
        shared: the directory for the volumes of all pods.
        own: the directory for those that end with this pod.
    """

    def __init__(self, pod: Pod, shared: Path, own: Path) -> None:
        self._pod = pod
        self._shared = shared
        self._own = own

    def place_of(self, volume: Document) -> Path:
        """Return the directory or the file that has a volume's content. A new one is empty."""
        if "persistentVolumeClaim" in volume:
            place = self._of_claim(volume["persistentVolumeClaim"]["claimName"])
        elif volume.keys() & OF_POD:
            place = _files_of(self._pod.metadata, self._own) / volume["name"]
        else:
            place = self._of_other(volume)
        if is_file(volume):
            place.parent.mkdir(parents=True, exist_ok=True)
            place.touch()
        else:
            place.mkdir(parents=True, exist_ok=True)
        return place

    def _of_claim(self, name: str) -> Path:
        claim = self._pod.objects.get(f"persistentvolumeclaims/{name}", {})
        directory = self._shared / "claims" / _digest([self._pod.container.namespace, name])
        return _files_of(claim.get("metadata", {}), directory)

    def _of_other(self, volume: Document) -> Path:
        source = {kind: fields for kind, fields in volume.items() if kind != "name"}
        node = self._pod.node if "hostPath" in volume else None
        return self._shared / "others" / _digest([source, node])


def _files_of(owner: Document, directory: Path) -> Path:
    """Delete the files if they belong to an earlier object. A missing object changes nothing."""
    files, record = directory / "files", directory / "uid"
    directory.mkdir(parents=True, exist_ok=True)
    if "uid" in owner:
        earlier = record.read_text() if record.exists() else None
        if earlier != owner["uid"]:
            if earlier:  # it is empty while another replica writes it
                remove_tree(files)
            record.write_text(owner["uid"])
    return files


def _digest(value: object) -> str:
    return sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]
