"""`start` and `replace` with the presets for a container and a systemd unit."""

import os
import shutil

import pytest

from tests.support.containers import Podman, missing
from tests.support.etcd_choice import chosen_etcd
from tests.support.loopback_etcd import ACTIONS, LoopbackEtcd, new_home

pytestmark = [pytest.mark.e2e, pytest.mark.long, pytest.mark.needs_containers]
home = pytest.fixture(new_home)
ONLY_PRESET = dict.fromkeys((*ACTIONS, "logs", "version"))
SYSTEMD = "/usr/lib/systemd/systemd"
UNIT = """[Unit]
DefaultDependencies=no
[Service]
User=nobody
EnvironmentFile={variables}
ExecStartPre=/bin/true
ExecStart={program} {flags}
"""


@pytest.fixture
def podman(tmp_path, home):
    if reason := missing():
        pytest.skip(reason)
    made = Podman(tmp_path)
    made.check_rights()
    home.environment["CONTAINERS_CONF"] = made.environment["CONTAINERS_CONF"]
    return made


@pytest.fixture
def etcd(tmp_path):
    """The test runs `c` itself."""
    with LoopbackEtcd(tmp_path / "etcd", program=chosen_etcd().path) as made:
        made.put(20)
        made.run("c", "stop")
        yield made


def flags_of_c(etcd):
    return [each for each in etcd.flags("c") if not each.startswith("--data-dir")]


def test_container_is_started_and_replaced(etcd, home, podman, tmp_path):
    keys, data = etcd.keys("a"), etcd.data_dir("c")
    options = f"--network=host -v {etcd.program}:/opt/etcd:ro -v {data}:/data"
    with podman.running(
        "/opt/etcd", "--data-dir=/data", *flags_of_c(etcd), options=options
    ) as name:
        etcd.await_service("c")
        preset = {**ONLY_PRESET, "container": f"podman:{name}"}
        etcd.connect(home, changes={"c": preset})
        podman("kill", name)
        home.done("start", "c", "--yes")

        podman("kill", name)
        (data / "member/snap/db").write_bytes(b"damaged" * 9999)
        assert "failed to open database" in home("start", "c", "--yes").stderr
        shutil.rmtree(data / "member")
        etcd.connect(home, changes={"c": {**preset, "data_dir": str(tmp_path / "mistyped")}})
        assert f"has the data directory {data}," in home("replace", "c", "--yes").stderr
        etcd.connect(home, changes={"c": preset})
        home.done("replace", "c", "--yes")

        assert etcd.keys("c") == keys


@pytest.mark.skipif(not os.path.exists(SYSTEMD), reason="needs systemd")
def test_unit_is_started_and_replaced(etcd, home, podman, tmp_path):
    """This machine's systemd runs in a container, and `systemctl` leads there. The unit's files and
    rights differ from this machine's, so it has `ExecStartPre`, which keeps them from a check."""
    keys, data, units = etcd.keys("a"), etcd.data_dir("c"), tmp_path / "units"
    units.mkdir()
    flags, variables = " ".join(flags_of_c(etcd)), data.parent / "etcd.conf"
    (units / "etcd.service").write_text(
        UNIT.format(flags=flags, variables=variables, program=etcd.program)
    )
    variables.write_text(f"# ETCD_WAL_DIR=/wal\nETCD_DATA_DIR={data}\n")
    for path in (data, *data.rglob("*")):
        shutil.chown(path, "nobody")
    mounts = ["/usr:/usr:ro", f"{etcd.program}:{etcd.program}:ro", f"{units}:/etc/systemd/system"]
    mounts.append(f"{data.parent}:{data.parent}")
    options = "--network=host --systemd=always " + " ".join(f"-v {each}" for each in mounts)
    with podman.running(SYSTEMD, "--unit=etcd.service", options=options) as name:
        (tmp_path / "bin").mkdir()
        (systemctl := tmp_path / "bin/systemctl").write_text(
            f'#!/bin/sh\nexec podman exec {name} systemctl "$@"\n'
        )
        systemctl.chmod(0o755)
        home.environment["PATH"] = f"{systemctl.parent}:{home.environment['PATH']}"
        etcd.await_service("c")
        etcd.connect(home, changes={"c": {**ONLY_PRESET, "unit": "etcd", "start_timeout": None}})
        podman("exec", name, "systemctl", "stop", "etcd")
        home.done("start", "c", "--yes")

        podman("exec", name, "systemctl", "stop", "etcd")
        shutil.rmtree(data)
        home.done("replace", "c", "--yes")

        assert etcd.keys("c") == keys
        assert {path.owner() for path in (data, *data.rglob("*"))} == {"nobody"}
