"""The image of the `Containerfile`, built and run by podman."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.containers import Podman, need_podman
from tests.support.etcdctl import BINARY, Etcdctl
from tests.support.polling import until
from tests.support.ports import free_block

pytestmark = [pytest.mark.e2e, pytest.mark.needs_containers]
MEMBERS = 3
USER = "1000"
TERMINATED = 128 + signal.SIGTERM
"""The first process of a container has this exit code only if it handles the signal."""
LEAVE_ORPHAN = ("sh", "-c", "sleep 0.1 &")
DRILL = """\
steps:
  - kill: leader
  - wait: new leader
  - start: down
  - wait: converged
"""


@pytest.fixture(scope="module")
def podman(tmp_path_factory: pytest.TempPathFactory) -> Podman:
    return need_podman(tmp_path_factory.mktemp("podman"))


@pytest.fixture(scope="module")
def image(podman: Podman) -> str:
    return podman.build_image()


def wait_ready(podman: Podman, name: str) -> None:
    def is_ready() -> bool:
        assert podman.state(name) == "running", podman("logs", name)
        return not podman.run("exec", name, "conclave", "wait", "ready").returncode

    until(is_ready)


@pytest.fixture(scope="module")
def endpoints(podman: Podman, image: str) -> Iterator[list[str]]:
    """Where the host reaches the members of a container that is open to the network."""
    first = free_block(MEMBERS)
    ports = f"127.0.0.1:{first}-{first + MEMBERS - 1}:2379-2381"
    options = f"--read-only --publish {ports}"
    with podman.running("--open-to-network", image=image, options=options) as name:
        podman("exec", name, *LEAVE_ORPHAN)
        wait_ready(podman, name)
        yield [name, *(f"127.0.0.1:{first + number}" for number in range(MEMBERS))]


@pytest.fixture
def container(endpoints: list[str]) -> str:
    return endpoints[0]


def test_host_reaches_each_member_at_its_mapped_port(endpoints: list[str]) -> None:
    members = set()
    for endpoint in endpoints[1:]:
        client = Etcdctl([endpoint])
        client.done("put", endpoint, "hello")
        (row,) = json.loads(client.done("endpoint", "status", "-w", "json"))
        members.add(row["Status"]["header"]["member_id"])

    assert len(members) == MEMBERS


def test_image_runs_without_root_and_writes_only_its_data(podman: Podman, container: str) -> None:
    rows = podman("exec", container, "ps", "-eo", "uid=,comm=").splitlines()
    assert {row.split()[0] for row in rows if row.split()[1] not in ("ps", "sleep")} == {USER}
    written = podman.run("exec", "--user=0", container, "touch", "/opt/conclave/written")
    assert "Read-only file system" in written.stderr


def test_health_check_succeeds(podman: Podman, container: str) -> None:
    podman("healthcheck", "run", container)


def test_first_process_waits_for_orphans(podman: Podman, container: str) -> None:
    podman("exec", container, *LEAVE_ORPHAN)  # another is from before the cluster was ready

    def processes() -> str:
        return podman("exec", container, "ps", "-eo", "stat,comm")

    until(lambda: "sleep" not in processes())
    assert not [line for line in processes().splitlines() if line.startswith("Z")]


def test_stop_ends_the_cluster_in_order(podman: Podman, image: str) -> None:
    with podman.running(image=image) as name:
        wait_ready(podman, name)
        podman("stop", name)

        assert podman.inspect(name)["State"]["ExitCode"] == TERMINATED


def test_volume_of_another_user_is_refused_with_a_way_out(
    podman: Podman, image: str, tmp_path: Path
) -> None:
    ran = podman.run("run", "--rm", f"--volume={tmp_path}:/data", image)

    assert "belongs to root, not to uid 1000" in ran.stderr
    assert "--user 0" in ran.stderr
    assert "chown -R 1000 DIR, the directory mounted at /data" in ran.stderr


def test_folder_of_the_usual_user_serves_without_any_capability(
    podman: Podman, image: str, tmp_path: Path
) -> None:
    os.chown(tmp_path, int(USER), int(USER))
    tmp_path.chmod(0o700)
    options = f"--cap-drop=ALL --network=none --volume={tmp_path}:/data"
    with podman.running("--nodes", "1", image=image, options=options) as name:
        wait_ready(podman, name)

        podman("healthcheck", "run", name)
        assert podman("exec", name, "ps", "-o", "ruid=,euid=,suid=", "1").split() == [USER] * 3


def test_usual_user_can_change_no_file_that_root_runs(podman: Podman, image: str) -> None:
    def find(*words: str) -> list[str]:
        search = ("--entrypoint=find", image, "/", "-xdev", *words)
        return podman.run(
            "run", "--rm", "--network=none", "--user=1000:1000", *search
        ).stdout.split()

    # The owner of a file can make it writable. In a sticky directory, others' files are safe.
    changeable = find(
        "(", "-uid", USER, "-o", "-writable", "!", "-perm", "-1000", ")", "!", "-type", "l"
    )

    assert [path for path in changeable if not path.startswith("/dev/")] == []
    assert "/opt/conclave/image/start" in find("-name", "start")


def test_root_runs_no_file_of_the_data_volume(podman: Podman, image: str, tmp_path: Path) -> None:
    (tmp_path / ".profile").write_text("echo ran\n")
    run = ("run", "--rm", "--network=none", f"--volume={tmp_path}:/data")
    tmp_path.chmod(0o1777)

    assert podman(*run, image, "sh", "-lc", "true") == ""
    assert podman(*run, f"--user={USER}", image, "sh", "-lc", "true") == "ran\n"


@pytest.mark.long
def test_nonroot_target_serves_under_the_restricted_profile(podman: Podman) -> None:
    options = "--cap-drop=ALL --security-opt=no-new-privileges --read-only --network=none"
    with podman.running(
        "--nodes", "1", image=podman.build_image("nonroot"), options=options
    ) as name:
        wait_ready(podman, name)

        podman("healthcheck", "run", name)
        assert podman.inspect(name)["Config"]["User"] == f"{USER}:{USER}"
        assert podman("exec", "--user=0", name, "find", "/", "-xdev", "-perm", "/6000") == ""


@pytest.mark.long
def test_variables_of_etcd_neither_stop_nor_hide_a_cluster(
    podman: Podman, image: str, tmp_path: Path
) -> None:
    os.chown(tmp_path, int(USER), int(USER))
    options = (
        f"--network=none --volume={tmp_path}:/data --env=ETCD_NAME=a "
        "--env=ALLOW_NONE_AUTHENTICATION=yes"
    )
    with podman.running("--nodes", "1", image=image, options=options) as name:
        wait_ready(podman, name)
        podman("exec", name, "etcdctl", "put", "greeting", "hello")

    with podman.running(image=image, options=options) as name:
        wait_ready(podman, name)

        assert podman("exec", name, "etcdctl", "get", "greeting") == "greeting\nhello\n"
        warning = "ignoring environment variables: ETCD_NAME"
        assert warning in podman.run("logs", name).stderr


@pytest.mark.long
def test_command_may_be_a_drill(podman: Podman, image: str, tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text(DRILL)
    tmp_path.chmod(0o755)

    ran = podman.run(
        "run", "--rm", f"--volume={tmp_path}:/drills:ro", image, "drill", "run", "/drills/mine.yaml"
    )

    assert "0 lost" in ran.stdout, ran.stderr


def test_member_list_serves_the_host_and_the_next_container(
    podman: Podman, image: str, endpoints: list[str]
) -> None:
    address = podman.inspect(endpoints[0])["NetworkSettings"]["IPAddress"]

    said = podman(
        "run",
        "--rm",
        image,
        "etcdctl",
        f"--endpoints={address}:2379",
        "endpoint",
        "health",
        "--cluster",
    )

    assert said.count("is healthy") == MEMBERS
    Etcdctl(endpoints[1:2]).done("endpoint", "health", "--cluster")


def test_any_account_runs_it_and_a_second_container_on_its_volume_is_refused(
    podman: Podman, image: str
) -> None:
    account = "--user=4242:0 --network=none"
    with podman.running("--nodes", "1", image=image, options=account) as first:
        wait_ready(podman, first)

        second = podman.run(
            "run", "--rm", *account.split(), f"--volumes-from={first}", image, "--nodes", "1"
        )

        assert second.returncode == Exit.CONFLICT
        assert "is already running in another container" in second.stderr
        status = json.loads(podman("exec", first, "conclave", "status", "--json"))
        assert (status["state"], len(status["nodes"])) == ("READY", 1)


def test_health_check_asks_the_port_of_a_member(podman: Podman, image: str) -> None:
    url = "http://127.0.0.1:4001"
    flags = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
    with podman.running(
        *flags, image=image, options="--network=none --entrypoint=conclave-etcd"
    ) as name:
        until(lambda: "ready to serve" in podman.run("logs", name).stderr)
        podman("healthcheck", "run", name)


def test_health_check_fails_where_nothing_serves(podman: Podman, image: str) -> None:
    with podman.running("sleep", "1000", image=image, options="--network=none") as name:
        assert "refused" in podman.run("exec", name, "/opt/conclave/image/health").stderr


def test_data_of_a_real_etcd_stays_as_it_is_and_is_imported_as_the_message_says(
    podman: Podman, image: str, tmp_path: Path
) -> None:
    old, saved = tmp_path / "old", tmp_path / "saved"
    saved.mkdir()
    first = free_block(2)
    client, peer = (f"http://127.0.0.1:{first + number}" for number in range(2))
    flags = [f"--data-dir={old}/data", f"--listen-peer-urls={peer}"]
    flags += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
    with subprocess.Popen(
        [BINARY.with_name("etcd"), *flags], stderr=subprocess.DEVNULL, start_new_session=True
    ) as etcd:
        try:
            until(lambda: Etcdctl([client]).run(["put", "greeting", "hello"]).code == 0)
            Etcdctl([client]).done("snapshot", "save", str(saved / "old.db"))
        finally:
            os.killpg(etcd.pid, signal.SIGKILL)
    assert (saved / "old.db").stat().st_mode & 0o077 == 0  # only root reads it
    before = {path: path.is_file() and path.read_bytes() for path in old.rglob("*")}

    refused = podman.run("run", "--rm", "--network=none", f"--volume={old}:/bitnami/etcd", image)

    assert refused.returncode == 1
    assert "ETCD_START_FROM_SNAPSHOT=yes" in refused.stderr
    assert {path: path.is_file() and path.read_bytes() for path in old.rglob("*")} == before
    options = (
        f"--network=none --volume={saved}:/init-snapshot:ro --env=ETCD_START_FROM_SNAPSHOT=yes "
        "--env=ETCD_INIT_SNAPSHOT_FILENAME=old.db"
    )
    (saved / "cut.db").write_bytes((saved / "old.db").read_bytes()[:-32])
    unchecked = podman.run("run", "--rm", *options.replace("old.db", "cut.db").split(), image)
    assert "has no checksum" in unchecked.stderr
    with podman.running(image=image, options=options) as name:
        until(
            lambda: (
                "ready to serve" in podman.run("logs", name).stderr
                or podman.state(name) != "running"
            )
        )
        assert podman("exec", name, "etcdctl", "get", "greeting") == "greeting\nhello\n"


def test_up_refuses_a_password_that_it_would_ignore(podman: Podman, image: str) -> None:
    ran = podman.run(
        "run", "--rm", "--network=none", "--env=ETCD_ROOT_PASSWORD=secret", image, "--nodes", "1"
    )

    assert ran.returncode == Exit.USAGE
    assert "ETCD_ROOT_PASSWORD would have no effect" in ran.stderr
