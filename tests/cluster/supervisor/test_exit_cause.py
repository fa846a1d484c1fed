"""The cause and the next command for each kind of exit of a node."""

from pathlib import Path
from signal import SIGBUS, SIGHUP, SIGILL, SIGKILL, SIGSEGV, SIGSYS, SIGXCPU, SIGXFSZ

import pytest

from conclave.cluster.process.restart_policy import GiveUp, Restart, decide
from conclave.cluster.supervisor.exit_cause import cause_of
from conclave.cluster.supervisor.memory import MemoryKills


@pytest.mark.parametrize(
    ("status", "cause", "hint"),
    [
        (-SIGKILL, "another program or user killed it", "conclave start n2"),
        (-SIGBUS, "truncated", "conclave start n2"),
        (-SIGXFSZ, "file size limit of this shell or service", "ulimit -f"),
        (-SIGXCPU, "CPU time", "ulimit -t"),
        (-SIGSYS, "seccomp filter", "dmesg"),
        (-SIGILL, "built for a different CPU", "conclave logs n2"),
        (-SIGSEGV, "a native extension crashed", "conclave logs n2"),
        (-SIGHUP, "sent it this signal", "conclave start n2"),
        (-40, "sent it this signal", "conclave start n2"),
        (0, "another program or user stopped it", "conclave start n2"),
        (70, "", "conclave start n2"),
        (71, "", "conclave replace n2"),
        (72, "", "conclave replace n2"),
    ],
)
def test_ending_has_a_cause_and_a_next_command(status: int, cause: str, hint: str) -> None:
    found = cause_of(status, "n2")

    assert cause in found.cause
    assert hint in str(found.hint)


def test_limit_of_the_shell_is_named_instead_of_the_disk() -> None:
    found = cause_of(70, "n2", limit="-v")

    assert (
        str(found.hint)
        == "raise the limit (ulimit -v unlimited), then conclave down, then conclave up"
    )
    assert "disk" not in str(found.relaunch)


def test_crash_after_an_upgrade_names_the_installation() -> None:
    installation = "the installation in /venv was replaced"

    crashed = cause_of(1, "n2", installation=installation)

    assert crashed.cause == installation
    assert "conclave down" in str(crashed.hint)
    assert cause_of(-SIGKILL, "n2", installation=installation).cause != installation


def test_kill_by_the_kernel_names_the_memory(tmp_path: Path) -> None:
    vmstat = tmp_path / "vmstat"
    vmstat.write_text("nr_free_pages 1\noom_kill 4\n")
    kills = MemoryKills(vmstat)
    before = kills.ran_out()
    vmstat.write_text("nr_free_pages 1\noom_kill 5\n")
    kills.look()

    assert (before, kills.ran_out()) == (False, True)
    assert "out of memory" in cause_of(-SIGKILL, "n2", memory_ran_out=kills.ran_out()).cause
    kills.look()
    assert not kills.ran_out()


def test_memory_of_a_sandbox_without_the_count_is_no_cause(tmp_path: Path) -> None:
    assert not MemoryKills(tmp_path / "missing").ran_out()


@pytest.mark.parametrize("number", [SIGBUS, SIGILL, SIGSYS, SIGXCPU, SIGXFSZ])
def test_lasting_failure_is_not_tried_again(number: int) -> None:
    assert decide("always", -number, 0) == GiveUp("crash")
    assert decide("always", -number, 0, killed=True) == Restart(100)
