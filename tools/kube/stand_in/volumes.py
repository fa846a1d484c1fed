"""Writes the files of a pod's volumes below one directory, and keeps them up to date.

The layout is the kubelet's, because programs watch it: each file is a link through `..data`, and
an update replaces that one link. A mount with `subPath` gets no updates, as in Kubernetes.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from conclave.tools.kube.client import Document, KubeClient
from conclave.tools.kube.informer import Cache
from conclave.tools.kube.stand_in.environment import expand
from conclave.tools.kube.stand_in.pod import Pod, object_path, reference_in, sources_of

ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
DATA: Final = "..data"
Files = Mapping[str, bytes]


class Volumes:
    """The mounted volumes of one pod.

    Args:
        directory: stands for the container's `/`.
    """

    def __init__(self, pod: Pod, directory: Path) -> None:
        self._pod = pod
        self._directory = directory
        self._updated: dict[Path, Document] = {}
        self._written: dict[Path, Files] = {}
        self.places: dict[Path, Path] = {}
        """Each path in the container, with its path on this machine."""
        self.read_only = set[Path]()
        """Those paths on this machine that the program cannot change."""

    def write(self, variables: Mapping[str, str], authority: bytes) -> None:
        """Write all volumes, and the ServiceAccount's files."""
        pod = self._pod
        for mount, volume in pod.container.mounts():
            place = self.add(mount["mountPath"])
            has_files = any(map(_has_files, sources_of(volume)))
            if has_files or mount.get("readOnly"):
                self.read_only.add(place)
            if part := mount.get("subPath") or expand(mount.get("subPathExpr", ""), variables):
                _write_part(place, self._files_of(volume), Path(part))
            elif has_files:
                self._updated[place] = volume
            else:
                place.mkdir(exist_ok=True)
        if pod.automounts and ACCOUNT not in self.places:
            texts = {"token": pod.tokens[""], "namespace": pod.container.namespace}
            files = {name: text.encode() for name, text in texts.items()}
            _write_files(self.add(str(ACCOUNT)), files | {"ca.crt": authority})
        self._update()

    def add(self, mount_path: str) -> Path:
        """Return the place for one more mount. No `..` leads out of the directory."""
        path = Path(os.path.normpath("/" + mount_path.lstrip("/")))
        place = self.places[path] = self._directory / path.relative_to("/")
        place.parent.mkdir(parents=True, exist_ok=True)
        return place

    async def follow(self, client: KubeClient) -> None:
        """Update the files whenever a mounted object changes."""
        paths = {*map(object_path, self._pod.volume_sources())} - {""}
        await asyncio.gather(*(self._follow_object(client, path) for path in paths))

    async def _follow_object(self, client: KubeClient, path: str) -> None:
        def take(key: str) -> None:
            sources = (it for it in self._pod.volume_sources() if object_path(it) == path)
            if key in cache.objects:
                self._pod.objects[path] = cache.objects[key]
            elif all(reference_in(each).get("optional") for each in sources):
                self._pod.objects.pop(path, None)  # a required volume keeps its last files
            self._update()

        query = path.replace("/", "?fieldSelector=metadata.name=")
        cache = Cache(f"{self._pod.namespace_path}/{query}", take)
        await cache.run(client, lambda _: None)

    def _update(self) -> None:
        for place, volume in self._updated.items():
            if (files := self._files_of(volume)) != self._written.get(place):
                _replace_files(place, files)
                self._written[place] = files

    def _files_of(self, volume: Document) -> Files:
        files = dict[str, bytes]()
        for source in sources_of(volume):
            data = self._pod.data(source)
            if items := reference_in(source).get("items"):
                data = {it["path"]: data[it["key"]] for it in items if it["key"] in data}
            files |= data
            for item in source.get("downwardAPI", {}).get("items") or ():
                files[item["path"]] = self._pod.downward(item).encode()
            if token := source.get("serviceAccountToken"):
                files[token["path"]] = self._pod.tokens[token.get("audience", "")].encode()
        return files


def _has_files(source: Document) -> bool:
    return bool(reference_in(source) or source.keys() & {"downwardAPI", "serviceAccountToken"})


def _write_part(place: Path, files: Files, part: Path) -> None:
    if str(part) in files:
        place.write_bytes(files[str(part)])
    else:
        inside = (name for name in files if Path(name).is_relative_to(part))
        _write_files(place, {os.path.relpath(name, part): files[name] for name in inside})


def _write_files(directory: Path, files: Files) -> None:
    """The API server has refused each name that is absolute or has `..`."""
    directory.mkdir(exist_ok=True)
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)


def _replace_files(place: Path, files: Files) -> None:
    place.mkdir(parents=True, exist_ok=True)
    data, link = place / DATA, place / f"{DATA}_tmp"
    old = data.resolve() if data.exists() else None
    new = Path(mkdtemp(prefix="..", dir=place))
    _write_files(new, files)
    link.symlink_to(new.name)
    link.replace(data)
    # Programs wait for the certificate, and then expect its key: `tls.key` precedes `tls.crt`.
    for name in sorted(os.listdir(new), reverse=True):
        if not os.path.lexists(place / name):
            (place / name).symlink_to(f"{DATA}/{name}")
    if old is not None:
        for name in {*os.listdir(old)} - {*os.listdir(new)}:
            (place / name).unlink(missing_ok=True)
        shutil.rmtree(old)
