"""Containers as services of a real cluster. They stay those of their engine."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from urllib.request import urlopen

import psutil
import pytest

from conclave import BadRequest, Cluster, ClusterError
from conclave.cluster.services.compose import NUMBER, compose_containers
from conclave.cluster.services.container import find_container
from conclave.cluster.services.published_port import DIRECTORY, FILES, SERVICE
from conclave.tools.drill.run.services import end_services
from conclave.tools.scenario.plan.service import ServicePlan
from tests.support.containers import BASE, Podman, need_podman
from tests.support.home import at_home
from tests.support.other_host import own_network
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.process_end import end_all, wait_ended

pytestmark = [pytest.mark.e2e, pytest.mark.needs_containers]
URL = "http://127.0.0.1:{port}/"
SERVE = ("python3", "-u", "-m", "http.server", "8000")
ASK = """
import sys, time, urllib.request
request = urllib.request.Request(f"http://{sys.argv[1]}/v3/kv/range", b'{"key": "YQ=="}')
while True:
    try:
        urllib.request.urlopen(request, timeout=1).read()
        print("answered", flush=True)
    except OSError:
        print("failed", flush=True)
    time.sleep(0.05)
"""
"""Requests to a member, each by a connection of its own."""


@pytest.fixture(scope="module")
def podman(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Podman]:
    podman = need_podman(tmp_path_factory.mktemp("podman"))
    with own_network(), pytest.MonkeyPatch.context() as patch:
        for name in ("CONTAINERS_CONF", "DOCKER_HOST"):
            patch.setenv(name, podman.environment[name])
        yield podman


@pytest.fixture(scope="module")
def cluster(podman: Podman, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with (
        at_home(tmp_path_factory.mktemp("home")),
        Cluster.up(1, ephemeral=True, listen="containers") as cluster,
    ):
        yield cluster


@pytest.fixture
def shop(podman: Podman) -> Iterator[str]:
    """A web server with a port of this machine."""
    port = free_block(1)
    with podman.running(
        *SERVE, options=f"--stop-signal=INT --publish 127.0.0.1:{port}:8000"
    ) as name:
        yield name


def test_container_is_killed_and_started(cluster: Cluster, podman: Podman, shop: str) -> None:
    with cluster.service("shop", container=shop, probe=URL) as service:
        service.kill()
        assert podman.state(shop) == "exited"
        cluster.start("down")
        urlopen(URL.format(port=service.port)).close()
        until(lambda: service.outages != [] and service.outages[-1]["ended_ms"] is not None)

    assert podman.state(shop) == "running"


def test_container_is_paused_and_resumed(cluster: Cluster, podman: Podman, shop: str) -> None:
    with cluster.service("shop", container=shop) as service:
        with service.paused():
            assert podman.state(shop) == "paused"
        assert podman.state(shop) == "running"


@pytest.mark.first_in_ci
@pytest.mark.parametrize("fault", ["kill", "pause", "stop"])
def test_end_of_a_service_undoes_its_faults(
    cluster: Cluster, podman: Podman, shop: str, fault: str
) -> None:
    with cluster.service("shop", container=shop) as service:
        getattr(service, fault)()

    assert podman.state(shop) == "running"


def test_killed_supervisor_leaves_no_container_paused(
    podman: Podman, shop: str, tmp_path: Path
) -> None:
    with at_home(tmp_path):
        cluster = Cluster.up(1, ephemeral=True)
        cluster.service("shop", container=shop).pause()
        supervisor = cluster.status()["supervisor"]["pid"]
        os.kill(supervisor, signal.SIGKILL)
        wait_ended([supervisor])

        until(lambda: podman.state(shop) == "running")


def test_killed_attendant_is_replaced(cluster: Cluster, podman: Podman, shop: str) -> None:
    with cluster.service("shop", container=shop) as service:
        service.pause()
        below = psutil.Process(cluster.status()["supervisor"]["pid"]).children(recursive=True)
        end_all([process for process in below if process.name() == "conclave-shop"])

        until(lambda: service.status()["state"] == "running")
        assert podman.state(shop) == "running"


def test_container_that_its_engine_removes_is_only_paused(cluster: Cluster, podman: Podman) -> None:
    with podman.running("sleep", "1000", options="--rm") as name:
        with cluster.service("job", container=name) as service:
            for refused in (service.kill, service.stop, service.restart):
                with pytest.raises(ClusterError, match="removes it when it exits"):
                    refused()
            service.pause()
            service.resume()
            assert service.status()["state"] == "running"
        assert podman.state(name) == "running"


def test_container_that_is_started_by_others_is_served_again(
    cluster: Cluster, podman: Podman, shop: str
) -> None:
    with cluster.service("shop", container=shop) as service:
        podman("kill", shop)
        until(lambda: service.status()["state"] == "exited")
        podman("start", shop)
        until(lambda: service.status()["state"] == "running")


def test_link_fault_concerns_one_container(
    cluster: Cluster, podman: Podman, tmp_path: Path
) -> None:
    script = tmp_path / "ask.py"
    script.write_text(ASK)
    port = cluster.status()["reach"]["endpoints"][0].rpartition(":")[2]
    command = ("python3", "/ask.py", f"host.containers.internal:{port}")
    mount = f"--volume {script}:/ask.py:ro"

    def last(name: str) -> str:
        """podman also prints the lines that arrive while it reads."""
        return podman("logs", "--tail", "1", name).strip().rpartition("\n")[2]

    with (
        podman.running(*command, options=mount) as cut,
        podman.running(*command, options=mount) as other,
        cluster.service("cut", container=cut),
    ):
        until(lambda: last(cut) == last(other) == "answered")
        with cluster.link("cut-n1", blocked=True):
            until(lambda: last(cut) == "failed")
            assert last(other) == "answered"
        until(lambda: last(cut) == "answered")


def test_log_has_what_the_container_prints(cluster: Cluster, shop: str) -> None:
    with cluster.service("shop", container=shop) as service:
        log = Path(cluster.client.logs(["shop"])["paths"]["shop"])
        urlopen(f"http://127.0.0.1:{service.port}/?greeting").close()
        until(lambda: "greeting" in log.read_text())


def test_container_in_another_state_is_refused(cluster: Cluster, podman: Podman, shop: str) -> None:
    podman("pause", shop)
    with pytest.raises(BadRequest, match="is paused") as paused:
        cluster.service("shop", container=shop)
    podman("unpause", shop)
    podman("kill", shop)
    podman("wait", shop)
    with pytest.raises(BadRequest, match="is not running") as ended:
        cluster.service("shop", container=f"podman:{shop}")

    assert paused.value.hint == f"podman container unpause {shop}"
    assert ended.value.hint == f"podman container start {shop}"


def test_services_of_a_compose_file_have_their_names(podman: Podman, tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"

    def container(service: str, number: int = 1, files: str = "compose.yaml") -> str:
        found = {FILES: files, DIRECTORY: tmp_path, SERVICE: service, NUMBER: number}
        return " ".join(f"--label={name}={value}" for name, value in found.items())

    def found(*names: str) -> dict[str, str]:
        return asyncio.run(compose_containers(file, names, os.environ))

    with (
        podman.running("sleep", "1000", options=container("db", files=str(file))) as db,
        podman.running("sleep", "1000", options=container("shop", 1)) as first,
        podman.running("sleep", "1000", options=container("shop", 2)) as second,
        podman.running("sleep", "1000", options=container("other", files="other.yaml")),
    ):
        shops = {"shop-1": f"podman:{first}", "shop-2": f"podman:{second}"}
        assert found() == {"db": f"podman:{db}", **shops}
        assert found("shop") == shops
        with pytest.raises(BadRequest, match="no running container for cache"):
            found("cache")


@pytest.mark.parametrize(("command", "state"), [("pause", "paused"), ("kill", "exited")])
def test_container_that_its_owner_has_halted_is_shown_so_and_left_alone(
    cluster: Cluster, podman: Podman, shop: str, command: str, state: str
) -> None:
    with cluster.service("shop", container=shop) as service:
        podman(command, shop)
        until(lambda: service.status()["state"] == state)

        cluster.heal().start()
        cluster.client.resume(["paused"])
        end_services({"shop": ServicePlan()}, cluster.client)

    assert podman.state(shop) == state


def test_pause_that_comes_after_that_of_the_owner_is_not_undone(
    cluster: Cluster, podman: Podman, shop: str
) -> None:
    with cluster.service("shop", container=shop) as service:
        podman("pause", shop)
        with suppress(ClusterError):  # unless conclave has seen the pause already
            service.pause()
        until(lambda: service.status()["by_owner"])

    assert podman.state(shop) == "paused"


def test_port_follows_the_container(cluster: Cluster, podman: Podman) -> None:
    """docker gives a container another random port at each start. podman needs a new container."""
    ports = "--publish 127.0.0.1::8000 --publish 127.0.0.1::22"
    with (
        podman.running(*SERVE, options=ports) as name,
        cluster.service("shop", container=name, ready=URL) as service,
    ):
        service.kill()
        podman("create", "--replace", f"--name={name}", *ports.split(), BASE, *SERVE)
        service.start()

        assert podman("port", name, "8000").strip() == f"127.0.0.1:{service.status()['port']}"


def test_docker_may_be_podman_and_print_warnings(podman: Podman, tmp_path: Path) -> None:
    (tmp_path / "docker").write_text('#!/bin/sh\necho "WARNING: podman" >&2\nexec podman "$@"\n')
    (tmp_path / "docker").chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    labels = f"--label={FILES}={tmp_path}/compose.yaml --label={SERVICE}=Web.UI"

    with podman.running("sleep", "1000", options=labels) as name:
        found = asyncio.run(compose_containers(tmp_path / "compose.yaml", ["Web.UI"], environment))
        assert found == {"web-ui": f"docker:{name}"}
        assert not asyncio.run(find_container(name, environment)).rootless


def test_container_is_traced_if_it_has_the_endpoints_of_its_trace(
    podman: Podman, shop: str, tmp_path: Path
) -> None:
    with at_home(tmp_path) as home:
        home.done("up", "1", "--ports", "auto", "--listen", "containers")
        tap = home.document("env", "--for", "container", "--trace", "asker")["variables"]
        with podman.running("python3", "-c", ASK, tap["ETCDCTL_ENDPOINTS"]) as asker:
            until(lambda: "range" in home.done("trace", "asker"))
            traced = home("service", "add", "asker", "--container", asker, "--trace")
            untraced = home("service", "add", "shop", "--container", shop, "--trace")
            home.done("down")

    assert (traced.returncode, traced.stderr) == (0, "")
    assert "conclave env --for container --trace shop" in untraced.stderr
