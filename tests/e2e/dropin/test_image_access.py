"""Which machines the image's entry point serves, in a network of its own and without an engine."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path

import pytest

from tests.support.conclave_process import ConclaveHome
from tests.support.etcdctl import BINARY, Etcdctl
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, ONLY_ROOT]
ENTRY = "import sys; del sys.argv[0]; from conclave.tools.image.start import main; main()"
OWN_MEMORY = ("unshare", "--mount", "sh", "-c", 'mount -t tmpfs shm /dev/shm && exec "$@"', "sh")
"""A member leaves its private socket in /dev/shm, which ends with a container."""
ALLOWED = {"ALLOW_NONE_AUTHENTICATION": "yes"}
ADVICE = "ALLOW_NONE_AUTHENTICATION=yes"
INSIDE = Etcdctl(["127.0.0.1:2379"])

Start = Callable[..., AbstractContextManager[Path]]


@pytest.fixture
def other() -> Iterator[OtherHost]:
    with own_network(), OtherHost("machine") as other:
        yield other


@pytest.fixture
def start(other: OtherHost, tmp_path: Path) -> Iterator[Start]:
    """Runs a program of the image until it serves a client inside, and gives its log."""

    @contextmanager
    def running(line: str, *, under: tuple[str, ...] = (), **variables: str) -> Iterator[Path]:
        log = tmp_path / "log"
        command = [*under, *OWN_MEMORY, sys.executable, "-c", ENTRY, *line.split()]
        environment = home.environment | variables
        with (
            log.open("w") as output,
            subprocess.Popen(
                command, cwd=tmp_path, env=environment, stdout=output, stderr=output
            ) as process,
        ):
            try:
                ask = ["--command-timeout=1s", "endpoint", "status"]
                until(lambda: process.poll() is not None or INSIDE.run(ask).code == 0)
                assert process.poll() is None, log.read_text()
                yield log
            finally:
                process.terminate()

    with closing(ConclaveHome(tmp_path)) as home:
        yield running


def is_served(other: OtherHost, *flags: str) -> bool:
    words = [f"--endpoints={other.gateway}:2379", "--command-timeout=2s", *flags, "get", "a"]
    return other.run(str(BINARY), *words).returncode == 0


def test_cluster_serves_another_machine_only_while_that_is_allowed(
    start: Start, other: OtherHost
) -> None:
    with start("start --nodes 1", **ALLOWED) as log:
        assert is_served(other)
        assert ADVICE not in log.read_text()

    with start("start --nodes 1") as log:
        assert not is_served(other)
        assert ADVICE in log.read_text()


def test_member_without_a_password_refuses_another_machine(start: Start, other: OtherHost) -> None:
    with start("start", ETCD_NAME="a") as log:
        assert not is_served(other)
        assert ADVICE in log.read_text()


@pytest.mark.long
@pytest.mark.parametrize("line", ["start up --attach", "conclave up --attach"])
def test_command_up_forgets_that_the_cluster_was_open(
    start: Start, other: OtherHost, line: str
) -> None:
    with start("start --nodes 1 --open-to-network"):
        assert is_served(other)

    with start(line):
        assert not is_served(other)


@pytest.mark.long
def test_cluster_with_users_serves_another_machine(start: Start, other: OtherHost) -> None:
    with start("start --nodes 1"):
        INSIDE.done("user", "add", "root:secret")
        INSIDE.done("auth", "enable")

        assert is_served(other, "--user=root:secret")


@pytest.mark.long
def test_rootless_cluster_is_closed_at_its_own_address(start: Start, other: OtherHost) -> None:
    """A rootless engine connects there from inside, for each client of a published port."""
    with start("start --nodes 1", under=("unshare", "--map-root-user")):
        forwarded = Etcdctl([f"{other.gateway}:2379"]).run(["--command-timeout=1s", "get", "a"])

    assert forwarded.code == 1


@pytest.mark.long
@pytest.mark.parametrize(
    ("line", "variables", "served"),
    [
        ("start --nodes 1 --listen 0.0.0.0", {}, True),
        ("bitnami-etcd", {}, False),
        ("bitnami-etcd", ALLOWED, True),
        ("start --advertise-client-urls http://etcd:2379", {}, False),
        ("etcd", {"ETCD_START_FROM_SNAPSHOT": "no"}, False),
        ("etcd", {"ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379"}, True),
    ],
)
def test_other_ways_of_starting_follow_the_same_rule(
    start: Start, other: OtherHost, line: str, variables: dict[str, str], served: bool
) -> None:
    with start(line, **variables) as log:
        assert is_served(other) == served
        assert (ADVICE in log.read_text()) != served
