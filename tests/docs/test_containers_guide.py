"""A newcomer types docs/guide/containers.md, with podman under the name `docker`.

The page has fixed names and ports. So the newcomer's podman has a store, networks and a network
namespace of its own. It only reads the images of this machine.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support.containers import BASE, SETTINGS, Podman, need_podman
from tests.support.guide import NO_TEST_HAS, ROOT, newcomer_in, search_path, typed_commands
from tests.support.other_host import own_network

pytestmark = [pytest.mark.e2e, pytest.mark.needs_containers, pytest.mark.quiet]
DOCKER = """#!/bin/sh
echo "This is podman under another name." >&2
[ "$1" = compose ] && shift && exec docker-compose "$@"
exec podman "$@"
"""
STORAGE = """[storage]
driver = "{driver}"
graphroot = "{folder}/store"
runroot = "{folder}/run"
[storage.options]
additionalimagestores = ["{shared}"]
"""
OWN_PLACES = """tmp_dir = "{folder}/tmp"
[network]
network_backend = "{backend}"
network_config_dir = "{folder}/networks"
"""
INFO = "{{.Store.GraphDriverName}} {{.Store.GraphRoot}} {{.Host.NetworkBackend}}"


@pytest.fixture
def podman(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Podman]:
    with TemporaryDirectory(prefix="cl-", dir="/tmp") as name:  # podman wants short paths
        folder = Path(name)
        podman = need_podman(folder)
        image = podman.build_image()
        driver, shared, backend = podman("info", f"--format={INFO}").split()
        (folder / "storage.conf").write_text(
            STORAGE.format(driver=driver, folder=folder, shared=shared)
        )
        (folder / "containers.conf").write_text(
            SETTINGS + OWN_PLACES.format(folder=folder, backend=backend)
        )
        podman.environment["CONTAINERS_STORAGE_CONF"] = str(folder / "storage.conf")
        assert podman("info", "--format={{.Store.GraphRoot}}").strip() == f"{folder}/store"
        podman("tag", image, "localhost/conclave")
        podman("tag", BASE, "docker.io/library/python:3.13-slim")
        with own_network(), podman.serving():
            try:
                yield podman
            finally:
                for container in podman("ps", "--all", "--quiet").split():
                    podman("rm", "--force", "--time=0", container)
        subprocess.run(["umount", "--quiet", f"{folder}/store/{driver}"])


def test_commands_of_the_page_do_what_it_shows(podman: Podman, tmp_path: Path) -> None:
    page = (ROOT / "docs/guide/containers.md").read_text()
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/docker").write_text(DOCKER)
    (tmp_path / "bin/docker").chmod(0o755)
    for command in (
        "link add lan type bridge",
        "link set lan up",
        "addr add 192.168.1.5/24 dev lan",
        "route add default via 192.168.1.1",
    ):
        subprocess.run(["ip", *command.split()], check=True)
    names = ("CONTAINERS_CONF", "CONTAINERS_STORAGE_CONF", "DOCKER_HOST")
    variables = {name: podman.environment[name] for name in names}

    with newcomer_in(tmp_path, (), PATH=f"{tmp_path}/bin:{search_path()}", **variables) as newcomer:
        trouble = newcomer.try_page(page)

    assert not trouble, "\n".join(trouble)
    assert {need for typed in typed_commands(page) for need in typed.needs} <= NO_TEST_HAS.keys()
