"""Writes the files of a pod's volumes, and keeps them up to date.

The layout is the kubelet's, because programs watch it: each file is a link through `..data`, and
an update replaces that one link. A mount with `subPath` gets no updates, as in Kubernetes.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import mkdtemp
from typing import Final, NamedTuple

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.informer import Cache
from conclave.tools.kube.stand_in.container import WITH_FILES, kind_of_volume
from conclave.tools.kube.stand_in.environment import expand
from conclave.tools.kube.stand_in.files.mounts import Mount, container_path
from conclave.tools.kube.stand_in.files.storage import Storage
from conclave.tools.kube.stand_in.pod import Pod, object_path, reference_in, sources_of

ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
DATA: Final = "..data"
DEFAULT_MODE: Final = 0o644
FS_GROUP_MODE: Final = 0o440
"""With an `fsGroup`, a kubelet adds these permissions to the files of a read-only volume."""


class File(NamedTuple):
    """One file of a volume."""

    content: bytes
    mode: int = DEFAULT_MODE


Files = Mapping[str, File]


class Volumes:
    """The mounted volumes of one pod.

    Args:
        directory: for the files that are written at each start.
    """

    def __init__(self, pod: Pod, directory: Path, storage: Storage) -> None:
        self._pod = pod
        self._directory = directory
        self._storage = storage
        self._updated: dict[Path, Document] = {}
        self._written: dict[Path, Files] = {}

    def write(
        self, variables: Mapping[str, str], authority: bytes, unmounted: Iterable[str]
    ) -> list[Mount]:
        """Write the volumes and the ServiceAccount's files, and return their mounts.

        Args:
            unmounted: the paths of the volumes to leave out.

        Raises:
            BadManifest: a `subPath` leads out of its volume.
        """
        pod, mounts = self._pod, []
        skipped = set(map(container_path, unmounted))
        self._directory.mkdir()
        for number, (mount, volume) in enumerate(pod.container.mounts()):
            path = container_path(mount["mountPath"])
            if path in skipped:
                continue
            part = mount.get("subPath") or expand(mount.get("subPathExpr", ""), variables)
            kind = kind_of_volume(volume)
            has_files = kind in WITH_FILES
            if has_files:
                source = self._directory / str(number)
                self._write_volume(source, volume, part)
            else:
                source = _part_of(self._storage.place_of(volume), part, volume)
            read_only = has_files or mount.get("readOnly") or volume[kind].get("readOnly")
            mounts.append(Mount(path, source, volume["name"], bool(read_only), has_files))
        if pod.automounts and ACCOUNT not in (each.path for each in mounts):
            mounts.append(self._write_account(authority))
        self._update()
        return mounts

    async def follow(self, client: KubeClient) -> None:
        """Update the files whenever a mounted object changes."""
        paths = {*map(object_path, self._pod.volume_sources())} - {""}
        await asyncio.gather(*(self._follow_object(client, path) for path in paths))

    def _write_volume(self, place: Path, volume: Document, part: str) -> None:
        if part:
            _write_part(place, self._files_of(volume), Path(part))
        else:
            self._updated[place] = volume

    def _write_account(self, authority: bytes) -> Mount:
        files = {
            "token": File(self._pod.tokens[""].encode()),
            "namespace": File(self._pod.container.namespace.encode()),
            "ca.crt": File(authority),
        }
        _write_files(self._directory / "account", files)
        return Mount(ACCOUNT, self._directory / "account", read_only=True)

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
        pod, files = self._pod, dict[str, File]()
        default_mode = volume[kind_of_volume(volume)].get("defaultMode", DEFAULT_MODE)
        has_group = "fsGroup" in pod.container.template["spec"].get("securityContext", {})

        def add(item: Document, content: bytes) -> None:
            mode = item.get("mode", default_mode)
            files[item["path"]] = File(content, mode | FS_GROUP_MODE if has_group else mode)

        for source in sources_of(volume):
            data = pod.data(source)
            every_key = [{"key": key, "path": key} for key in data]
            for item in reference_in(source).get("items") or every_key:
                if item["key"] in data:
                    add(item, data[item["key"]])
            for item in source.get("downwardAPI", {}).get("items") or ():
                add(item, pod.downward(item).encode())
            if token := source.get("serviceAccountToken"):
                add(token, pod.tokens[token.get("audience", "")].encode())
        return files


def _part_of(place: Path, part: str, volume: Document) -> Path:
    """Return a `subPath` of a writable volume. The program may have left a link there."""
    found = (place / part).resolve()
    if not found.is_relative_to(place.resolve()):
        raise BadManifest(
            f"the subPath {part!r} leads out of the volume {volume['name']}",
            hint="a kubelet refuses that too, so correct the manifest",
        )
    if not found.exists():
        found.mkdir(parents=True, exist_ok=True)
    return found


def _write_part(place: Path, files: Files, part: Path) -> None:
    if str(part) in files:
        _write_file(place, files[str(part)])
    else:
        inside = (name for name in files if Path(name).is_relative_to(part))
        _write_files(place, {os.path.relpath(name, part): files[name] for name in inside})


def _write_files(directory: Path, files: Files) -> None:
    """The API server has refused each name that is absolute or has `..`."""
    directory.mkdir(exist_ok=True)
    for name, file in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        _write_file(directory / name, file)


def _write_file(path: Path, file: File) -> None:
    path.write_bytes(file.content)
    path.chmod(file.mode)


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
