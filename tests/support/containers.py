"""Real containers, run by podman from an image that needs no registry (`make base-image`)."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from itertools import count
from pathlib import Path
from typing import Any
from zlib import crc32

import pytest

from tests.support.polling import until

ROOT = Path(__file__).parents[2]
CNI_PLUGINS = ("/usr/lib/cni", "/usr/libexec/cni")
BASE = "localhost/conclave-test-base"
"""Debian with Python."""
SETTINGS = """\
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1000:1000"]
[engine]
runtime = "runc"
"""
"""Higher limits than those of this machine cannot be given, and crun needs newer cgroups."""
DEADLINE_S = 300
"""Only ends a hang."""
NUMBERS = count(1)


@cache
def missing() -> str:
    """Why there are no containers; "" = there are."""
    if os.geteuid() != 0:
        return "only root runs containers with an address of their own"
    if not shutil.which("podman"):
        return "podman is not installed"
    found = subprocess.run(["podman", "image", "exists", BASE], capture_output=True, check=False)
    return "" if found.returncode == 0 else f"no image {BASE}: make base-image"


class Podman:
    """Runs podman's command, and removes the containers of a test."""

    def __init__(self, folder: Path) -> None:
        settings = folder / "containers.conf"
        settings.write_text(SETTINGS)
        self.socket = folder / "engine.sock"
        self.environment = {
            **os.environ,
            "CONTAINERS_CONF": str(settings),
            "DOCKER_HOST": f"unix://{self.socket}",  # never a docker of this machine
        }

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command, which may fail."""
        return subprocess.run(
            ["podman", *words],
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )

    def __call__(self, *words: str) -> str:
        """What a command prints.

        Raises:
            AssertionError: it failed.
        """
        ran = self.run(*words)
        assert ran.returncode == 0, f"podman {' '.join(words)}: {ran.stdout}{ran.stderr}"
        return ran.stdout

    def check_rights(self) -> None:
        """Skip the test if this machine runs no containers."""
        ran = self.run("run", "--rm", BASE, "true")
        if ran.returncode:
            pytest.skip(f"podman runs no containers here: {ran.stderr.strip()}")

    @contextmanager
    def running(self, *command: str, image: str = BASE, options: str = "") -> Iterator[str]:
        """A container in the background; its name."""
        name = f"ct{os.getpid()}-{next(NUMBERS)}"
        self("run", "--detach", "--name", name, *options.split(), image, *command)
        try:
            yield name
        finally:
            self("rm", "--force", "--ignore", "--time", "0", "--volumes", name)

    @contextmanager
    def serving(self) -> Iterator[None]:
        """Serve docker's API at `socket`, for the programs of docker and docker-compose."""
        if not shutil.which("docker-compose"):
            pytest.skip("docker-compose is not installed")
        has_names = any(Path(folder, "dnsname").exists() for folder in CNI_PLUGINS)
        if not has_names and self("info", "--format={{.Host.NetworkBackend}}").strip() == "cni":
            pytest.skip("containers have no names here: podman lacks the CNI plug-in dnsname")
        command = ["podman", "system", "service", "--time=0", f"unix://{self.socket}"]
        with subprocess.Popen(command, env=self.environment, stderr=subprocess.DEVNULL) as service:
            try:
                until(self.socket.exists)
                yield
            finally:
                service.terminate()

    def build_image(self, target: str = "") -> str:
        """The name of the image of this checkout. Layers are kept, so only a change costs time.

        Args:
            target: a stage of the Containerfile; "" = the default one.
        """
        image = f"localhost/conclave-test-image:{crc32(bytes(ROOT)):x}{target}"
        with open(ROOT / "Containerfile") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # files of tests run in parallel
            former = self.run("image", "inspect", "--format={{.Id}}", image).stdout.strip()
            built = self.run(
                "build", "--format=docker", "--layers", "--network=host",
                f"--build-arg=BASE={BASE}", f"--target={target}", f"--tag={image}", str(ROOT),
            )  # fmt: skip
            if "No matching distribution" in built.stdout + built.stderr:
                pytest.skip("a build reaches no packages here")
            assert built.returncode == 0, built.stdout + built.stderr
            if former and former not in built.stdout:
                self.run("image", "rm", former)
        return image

    def state(self, name: str) -> str:
        """What a container does: running, paused, exited, …"""
        return str(self.inspect(name)["State"]["Status"])

    def inspect(self, name: str) -> dict[str, Any]:
        """All that podman knows about a container."""
        (found,) = json.loads(self("container", "inspect", name))
        return dict(found)


def need_podman(folder: Path) -> Podman:
    """podman's command. Without it, skip the test, or let it fail where containers are required.

    Args:
        folder: for its settings.
    """
    if reason := missing():
        (pytest.fail if os.environ.get("CONTAINERS_REQUIRED") else pytest.skip)(reason)
    podman = Podman(folder)
    podman.check_rights()
    return podman
