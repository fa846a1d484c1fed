"""How a container is found, with small programs in the place of the engines' commands."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path

import pytest

from conclave import BadRequest
from conclave.cluster.services.compose import service_name
from conclave.cluster.services.container import Container, find_container, name_of_this_machine

Install = Callable[..., dict[str, str]]
ENGINE = """#!/bin/sh
echo "WARNING: something is deprecated" >&2
case "$*" in
"container inspect shop" | "container inspect a") printf '%s' '{found}' ;;
"container ls"*) echo shop; echo db ;;
"info "*) echo "{info}" ;;
*) exit 1 ;;
esac
"""
DEAD = """#!/bin/sh
echo "Cannot connect to the Docker daemon" >&2
exit 1
"""
PORTS = {"9000/tcp": None, "8080/tcp": [{"HostIp": "", "HostPort": "80"}], "53/udp": [{}]}


def engine(identity: str, status: str = "running", info: str = "false", **more: object) -> str:
    """The command of an engine that has the containers `shop` and `db`."""
    facts = {
        "Id": identity,
        "Name": "/shop",
        "State": {"Status": status},
        "HostConfig": {"AutoRemove": False},
        "NetworkSettings": {"Ports": PORTS},
    }
    return ENGINE.replace("{found}", json.dumps([facts | more])).replace("{info}", info)


@pytest.fixture
def install(tmp_path: Path) -> Install:
    """Make commands, and return the environment that finds them."""

    def make(**programs: str) -> dict[str, str]:
        for name, text in programs.items():
            program = tmp_path / name
            program.write_text(text)
            program.chmod(0o755)
        return {"PATH": str(tmp_path)}

    return make


def find(text: str, environment: dict[str, str]) -> Container:
    return asyncio.run(find_container(text, environment))


def test_container_is_found_with_its_first_port(install: Install) -> None:
    found = find("shop", install(docker=DEAD, podman=engine("a", info="true")))

    assert (found.engine, found.name, found.port, found.rootless) == ("podman", "shop", 80, True)


@pytest.mark.parametrize("text", ["shop", "docker:shop"])
def test_order_of_ports_comes_from_podman_behind_dockers_program(
    install: Install, text: str
) -> None:
    ports = {"Ports": {**PORTS, "22/tcp": [{"HostPort": "2222"}]}}
    command = {"CreateCommand": ["podman", "run", "-p", "80:8080", "-p", "2222:22", "shop"]}
    docker = engine("a", NetworkSettings=ports)

    alone = find(text, install(docker=docker))
    found = find(text, install(podman=engine("a", NetworkSettings=ports, Config=command)))

    assert (alone.port, alone.unordered_ports) == (2222, (2222, 80))
    assert (found.engine, found.port, found.unordered_ports) == ("docker", 80, ())


def test_docker_may_be_another_name_of_podman(install: Install) -> None:
    assert find("shop", install(docker=engine("a"), podman=engine("a"))).engine == "docker"


def test_container_of_two_engines_is_chosen_by_the_engine(install: Install) -> None:
    environment = install(docker=engine("a"), podman=engine("b"))

    with pytest.raises(
        BadRequest, match="docker and podman both have a container named shop"
    ) as error:
        find("shop", environment)
    assert error.value.hint == "specify the engine: docker:shop"
    assert find("podman:shop", environment).id == "b"


@pytest.mark.parametrize(
    ("name", "programs", "reason", "hint"),
    [
        ("shop", {}, "docker and podman are not installed", "install one"),
        ("podman:shop", {"docker": DEAD}, "podman is not installed", "install one"),
        (
            "shop",
            {"docker": DEAD},
            "docker is not responding: Cannot connect",
            "docker container ls",
        ),
        (
            "cart",
            {"podman": engine("a")},
            "cart not found in podman: its containers are shop db",
            "ls",
        ),
        ("a b", {"podman": engine("a")}, "'a b' is not a valid container name", "ls"),
        ("shop", {"podman": engine("a", "paused")}, "is paused", "podman container unpause shop"),
        (
            "shop",
            {"podman": engine("a", "exited")},
            "is not running",
            "podman container start shop",
        ),
        (
            "shop",
            {"docker": engine("a", "restarting")},
            "keeps restarting",
            "docker container logs shop",
        ),
    ],
)
def test_refusal_names_the_cause_and_the_next_command(
    install: Install, name: str, programs: dict[str, str], reason: str, hint: str
) -> None:
    with pytest.raises(BadRequest, match=reason) as error:
        find(name, install(**programs))

    assert hint in error.value.hint


@pytest.mark.parametrize(
    ("info", "name"),
    [
        ("false", ""),
        ("true", "host.containers.internal"),
        ("[name=seccomp] Debian /var/lib/docker", ""),
        ("[name=rootless] Debian /home/a/.local/share/docker", ""),
        (
            "[name=rootless] debian /home/a/.local/share/containers/storage",
            "host.containers.internal",
        ),
        ("[name=seccomp] Docker Desktop /var/lib/docker", "host.docker.internal"),
    ],
)
def test_engine_decides_how_containers_call_this_machine(
    install: Install, info: str, name: str
) -> None:
    assert asyncio.run(name_of_this_machine(install(docker=engine("a", info=info)))) == name


@pytest.mark.parametrize(
    ("name", "usable"),
    [
        ("shop", "shop"),
        ("Web.UI", "web-ui"),
        ("client", "client-1"),
        ("n1", "n1-1"),
        ("leader", "leader-1"),
        ("DB", "db-1"),
    ],
)
def test_name_in_a_compose_file_becomes_one_for_commands(name: str, usable: str) -> None:
    assert service_name(name, {"db"}) == usable
