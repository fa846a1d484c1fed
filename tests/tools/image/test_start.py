"""What the container's command means, and where a member keeps its data."""

from pathlib import Path

import pytest

from conclave.tools.image.container import volume_for
from conclave.tools.image.start import command_of, up_arguments
from conclave.tools.settings.cluster_options.config import config_from


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("", ""),
        ("--nodes 1", ""),
        ("--engine etcd", ""),
        ("-c demo --json status", "status"),
        ("-vv up --attach", "up"),
        ("-cert-file a.crt", ""),
        ("/usr/local/bin/etcd --name a", "/usr/local/bin/etcd"),
    ],
)
def test_command_is_found_after_the_common_options(line, command):
    assert command_of(line.split()) == command


def test_option_of_the_user_replaces_that_of_the_image():
    arguments = up_arguments(["--advertise", "localhost"], "10.88.0.2")

    assert "10.88.0.2" not in " ".join(arguments)
    assert arguments[-2:] == ["--advertise", "localhost"]


@pytest.mark.parametrize(
    ("line", "opens"),
    [
        ("", False),
        ("--advertise db.example", False),
        ("--listen 127.0.0.1", False),
        ("--listen containers", False),
        ("--listen 0.0.0.0 --no-open-to-network", False),
        ("--listen 0.0.0.0", True),
        ("--listen=::1,10.88.0.2", True),
        ("--open-to-network", True),
    ],
)
def test_only_an_address_or_the_option_opens_a_cluster(line, opens):
    _, *options = up_arguments(line.split(), "10.88.0.2")

    assert config_from("image", options).open_to_network == opens


@pytest.mark.parametrize(
    ("data_dir", "mount", "found"),
    [
        ("", "/bitnami/etcd", "/bitnami/etcd/data"),
        ("", "/bitnami", "/bitnami/etcd/data"),
        ("", "/var/lib/etcd", "/var/lib/etcd/a.etcd"),
        ("", "/a.etcd", "/a.etcd"),
        ("store", "/store", "/store"),
        ("/store/a", "/store", "/store/a"),
        ("/store", "/bitnami/etcd", None),
        ("", "/certificates", None),
    ],
)
def test_data_is_where_an_etcd_image_has_it(data_dir, mount, found):
    assert volume_for(data_dir, "a", {Path("/data"), Path(mount)}) == (found and Path(found))
