"""Systems that refuse system calls: optional calls are not needed, required ones are named."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import ConclaveHome
from tests.support.dropin import CONCLAVE, Fixture, Seat
from tests.support.refusal import POSSIBLE

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not POSSIBLE, reason="the filter knows the calls of x86-64 only"),
]

SCHED_BATCH = 3
FAVOURS = [
    f"sched_setscheduler={SCHED_BATCH}",
    "sched_setaffinity",
    "setpriority",
    "ioprio_set",
    "mlock",
    "madvise",
    "fadvise64",
    "fallocate",
    "setrlimit",
    "prlimit64",
    "waitid",
    "close_range",
    "copy_file_range",
    "io_uring_setup",
    "prctl",
]


class RefusingHome(ConclaveHome):
    """A home whose commands and their children run with a seccomp filter."""

    calls: str = ""
    error: str = "EPERM"

    def command(self, *arguments: str) -> list[str]:
        usual = super().command(*arguments)
        return [sys.executable, "-m", "tests.support.refusal", self.error, self.calls, *usual]


@pytest.fixture
def refusing(tmp_path: Path) -> Iterator[RefusingHome]:
    home = RefusingHome(tmp_path)
    home.environment["PYTHONPATH"] = str(Path(__file__).parents[3])
    yield home
    home.close()


@pytest.mark.parametrize("error", ["EPERM", "ENOSYS"])
def test_cluster_runs_where_optional_calls_are_refused(refusing: RefusingHome, error: str) -> None:
    refusing.calls, refusing.error = ",".join(FAVOURS), error

    refusing.done("up", "-n", "1", "--ports", "auto")
    refusing.done("kv", "put", "a", "1")
    refusing.done("kill", "n1")
    refusing.done("start", "n1")

    assert "1" in refusing.done("kv", "get", "a")


def test_up_names_all_calls_that_it_needs(refusing: RefusingHome) -> None:
    refusing.calls = "pidfd_open,pidfd_send_signal,memfd_create,eventfd2"

    ran, doctor = refusing("up", "-n", "1", "--ports", "auto"), refusing("doctor")

    assert ran.returncode == Exit.FAILED
    assert "required system calls are not available: " in ran.stderr
    assert "conclave doctor" in ran.stderr
    for call in ("pidfd_open", "pidfd_send_signal", "memfd_create", "eventfd"):
        assert call in ran.stderr
        assert call in doctor.stdout


def test_member_without_a_supervisor_names_the_calls_that_it_needs(tmp_path: Path) -> None:
    program = [sys.executable, "-m", "tests.support.refusal"]
    fixture = Fixture(tmp_path, [*program, "EPERM", "memfd_create,eventfd2", *CONCLAVE])

    ran = fixture.run(*Seat("m1").flags(), PYTHONPATH=str(Path(__file__).parents[3]))

    assert ran.returncode == 1
    assert "required system calls are not available: " in ran.stderr
    assert "memfd_create" in ran.stderr
    assert "eventfd" in ran.stderr


def test_node_names_the_call_that_zeromq_needs(refusing: RefusingHome) -> None:
    """ZeroMQ itself would abort the process."""
    refusing.calls = "sched_setscheduler"

    ran = refusing("up", "-n", "1", "--ports", "auto")

    assert ran.returncode == Exit.FAILED
    assert "ZeroMQ needs the system call sched_setscheduler" in ran.stderr
