"""`{port}` of a container is the first port that its user has published."""

import pytest

from conclave.cluster.services.published_port import FILES, SERVICE, first_port

PORTS = {
    "22/tcp": [{"HostPort": "2222"}],
    "53/udp": [{"HostPort": "5353"}],
    "8000/tcp": [{"HostPort": "80"}],
}


def container(**config):
    return {"NetworkSettings": {"Ports": PORTS}, "Config": config}


@pytest.mark.parametrize(
    "first",
    [
        "80:8000",
        "8000",
        '"[::1]:80:8000/tcp"',
        "{target: 8000}",
        '"${A:-80}:${B:-8000}"',
        "53:53/udp, 8000",
    ],
)
def test_order_is_that_of_the_compose_file(tmp_path, first):
    file = tmp_path / "compose.yaml"
    file.write_text(f"services:\n  shop:\n    ports: [{first}, 2222:22]\n")

    assert first_port(container(Labels={FILES: str(file), SERVICE: "shop"})) == 80


@pytest.mark.parametrize("first", ["-p 80:8000", "--publish=80:8000", "-dp 8000", "-p8000"])
def test_order_is_that_of_podmans_command(first):
    assert first_port(container(CreateCommand=f"podman run {first} -p 2222:22 shop".split())) == 80


def test_lowest_port_counts_where_the_order_is_unknown():
    assert first_port(container(Labels={FILES: "/gone.yaml", SERVICE: "shop"})) == 2222
