"""The image in compose files that were written for other etcd images, run by docker-compose."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.containers import DEADLINE_S, Podman, need_podman
from tests.support.etcdctl import Etcdctl
from tests.support.other_host import own_network
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, pytest.mark.needs_containers]
HOST = Etcdctl(["127.0.0.1:2379"])
ROOT_USER = "--user=root:s3cret: $x"


@pytest.fixture(scope="module")
def podman(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Podman]:
    podman = need_podman(tmp_path_factory.mktemp("podman"))
    podman.environment["IMAGE"] = podman.build_image()
    with own_network(), podman.serving():
        yield podman


class Project:
    """A compose file of the folder `compose`, in a folder of its own."""

    def __init__(self, podman: Podman, folder: Path, shape: str) -> None:
        shutil.copyfile(
            Path(__file__).with_name("compose") / f"{shape}.yaml", folder / "compose.yaml"
        )
        self.name, self.folder, self._podman = f"ct{os.getpid()}{shape}", folder, podman

    def __call__(self, *words: str) -> str:
        ran = subprocess.run(
            ["docker-compose", "--project-name", self.name, *words],
            cwd=self.folder,
            env=self._podman.environment,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return ran.stdout

    def container(self, service: str = "etcd") -> str:
        return f"{self.name}-{service}-1"

    def wait_healthy(self, service: str = "etcd") -> None:
        name, run = self.container(service), self._podman.run

        def is_healthy() -> bool:
            assert self._podman.state(name) == "running", run("logs", name).stderr
            return run("healthcheck", "run", name).returncode == 0

        until(is_healthy)

    def etcdctl(self, *words: str, service: str = "etcd") -> str:
        return self._podman("exec", self.container(service), "etcdctl", *words)

    def renew(self) -> None:
        """Replace the container. `down` leaves the image's own volume, which no file names."""
        self("stop", "--timeout=60")
        ended = self._podman.inspect(self.container())
        (unnamed,) = (each["Name"] for each in ended["Mounts"] if each["Destination"] == "/data")
        assert ended["State"]["ExitCode"] == 0
        self("down")
        self._podman("volume", "rm", unnamed)
        self("up", "--detach")
        self.wait_healthy()


@pytest.fixture
def project(podman: Podman, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Project]:
    project = Project(podman, tmp_path, request.param)
    try:
        project("up", "--detach")
        yield project
    finally:
        project("down", "--volumes", "--timeout=0")


@pytest.mark.parametrize("project", ["command"], indirect=True)
def test_command_and_variables_are_obeyed_and_the_data_outlives_the_container(
    project: Project,
) -> None:
    project.wait_healthy()
    assert "is healthy" in project.etcdctl("endpoint", "health")
    assert project.etcdctl("put", "greeting", "--", "-hello") == "OK\n"

    project.renew()

    assert project.etcdctl("get", "greeting", "--print-value-only") == "-hello\n"
    assert (project.folder / "volumes/etcd/member/conclave.json").exists()
    assert "http://etcd:2379" in project.etcdctl("member", "list")
    as_json = ("member", "list", "-w", "json")
    assert json.loads(project.etcdctl(*as_json)) == json.loads(HOST.done(*as_json))
    assert "| IS LEADER |" in project.etcdctl("endpoint", "status", "-w", "table")
    assert "too many operations" in HOST.run(["txn"], "\nget a\nget b\nget c\n\n\n").error


@pytest.mark.parametrize("project", ["variables"], indirect=True)
def test_password_is_in_force_from_the_first_answer_and_the_data_is_in_the_volume(
    project: Project, podman: Podman
) -> None:
    def is_refused() -> bool:
        written = HOST.run(["put", "greeting", "stranger"])
        assert written.code != 0
        return "user name is empty" in written.error

    until(is_refused)
    assert project.etcdctl(ROOT_USER, "put", "greeting", "hello") == "OK\n"
    assert "s3cret" not in podman.run("logs", project.container()).stderr

    project.renew()

    assert HOST.done(ROOT_USER, "get", "greeting") == "greeting\nhello\n"
    assert is_refused()
    assert podman("exec", project.container(), "stat", "-c%u", "/proc/1").strip() == "1000"


@pytest.mark.long
@pytest.mark.parametrize("project", ["scripts"], indirect=True)
def test_command_may_call_the_scripts_of_bitnami(project: Project) -> None:
    project.wait_healthy()
    HOST.done("put", "greeting", "hello")

    project.renew()

    assert HOST.done("get", "greeting") == "greeting\nhello\n"
    assert (project.folder / "store/data/member").stat().st_uid == 1000


@pytest.mark.parametrize("project", ["members"], indirect=True)
def test_three_containers_form_a_cluster_that_follows_new_addresses(
    project: Project, podman: Podman
) -> None:
    for service in ("one", "two", "three"):
        project.wait_healthy(service)
    HOST.done("put", "greeting", "hello")
    assert len(json.loads(HOST.done("endpoint", "status", "--cluster", "-w", "json"))) == 3

    podman("kill", project.container("two"), project.container("three"))
    podman("start", project.container("three"))  # with another address
    project.wait_healthy("three")

    assert project.etcdctl("get", "greeting", service="three") == "greeting\nhello\n"
