"""Builds container images from programs of the host, because a site reaches no registry."""

import hashlib
import io
import json
import platform
import re
import subprocess
import tarfile
from pathlib import Path

REPOSITORY = "registry.invalid"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def layer_of(program: Path) -> bytes:
    """The program in /bin, and its shared libraries."""
    libraries = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as archive:
        archive.add(program, f"bin/{program.name}")
        for library in re.findall(r"(/\S+) \(", libraries):
            archive.add(library)
    return layer.getvalue()


def write_image(target: Path, name: str, program: Path, *arguments: str) -> None:
    """Write an archive in the format of `docker save`, which `ctr images import` reads."""
    layer = layer_of(program)
    configuration = {
        "os": "linux",
        "architecture": ARCHITECTURES[platform.machine()],
        "config": {"Env": ["PATH=/bin"], "Cmd": [program.name, *arguments]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    entry = {"RepoTags": [f"{REPOSITORY}/{name}"], "Config": "config", "Layers": ["layer"]}
    files = {
        "layer": layer,
        "config": json.dumps(configuration).encode(),
        "manifest.json": json.dumps([entry]).encode(),
    }
    with tarfile.open(target, "w") as archive:
        for path, content in files.items():
            header = tarfile.TarInfo(path)
            header.size = len(content)
            archive.addfile(header, io.BytesIO(content))
