"""conclave's programs react correctly to signals, also if the caller blocks or ignores them."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import DEADLINE_S, ConclaveHome, first_lines
from tests.support.live_cluster import processes_in
from tests.support.process_end import wait_ended
from tests.support.terminal import Terminal

pytestmark = pytest.mark.e2e

ATTACHED = ("up", "-n", "1", "--attach", "--ephemeral", "--ports", "auto")
INTERRUPTED_IMPORT = """
import os, signal, sys

class Interrupt:
    def find_spec(self, name, path=None, target=None):
        if name == {module!r}:
            os.kill(os.getpid(), signal.SIGINT)

sys.meta_path.insert(0, Interrupt())
from conclave import programs
programs.{program}()
"""


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    """A home in which no cluster may be left."""
    home = ConclaveHome(tmp_path)
    home.environment |= {"CONCLAVE_UP_TIMEOUT": "5m", "CONCLAVE_RUN_TIMEOUT": "5m"}
    try:
        yield home
        wait_ended(processes_in(home.runtime))
        assert list(home.runtime.glob("conclave/*")) == []
        assert list(tmp_path.glob("conclave-*/*")) == []
    finally:
        home.close()


def start(
    home: ConclaveHome, *arguments: str, inherit: Callable[[], object]
) -> subprocess.Popen[str]:
    """Start a command from a process that has first changed its own state, such as its signal
    mask."""
    return subprocess.Popen(
        home.command(*arguments),
        env=home.environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=inherit,
    )


@pytest.mark.parametrize(
    ("number", "code"),
    [
        (signal.SIGINT, Exit.INTERRUPTED),
        (signal.SIGHUP, Exit.HUNG_UP),
        (signal.SIGTERM, Exit.TERMINATED),
        (signal.SIGKILL, -signal.SIGKILL),
    ],
)
def test_attached_cluster_ends_with_its_command(
    home: ConclaveHome, number: signal.Signals, code: int
) -> None:
    attached = home.start(*ATTACHED)
    first_lines(attached, 1)

    attached.send_signal(number)

    attached.communicate(timeout=DEADLINE_S)
    assert attached.returncode == code


def test_attached_cluster_ends_with_the_reader_of_its_events(home: ConclaveHome) -> None:
    attached = home.start(*ATTACHED)
    first_lines(attached, 1)
    assert attached.stdout is not None

    attached.stdout.close()
    home("kill", "n1")  # its event goes to a closed terminal

    assert attached.wait(DEADLINE_S) == Exit.PIPE_CLOSED


def test_attached_cluster_ends_with_its_terminal(home: ConclaveHome) -> None:
    terminal = Terminal(*ATTACHED, environment=home.environment)
    terminal.read_until("conclave down")

    terminal.hang_up()


def test_run_ends_with_its_terminal(home: ConclaveHome) -> None:
    command = ("run", "-n", "1", "--", "sh", "-c", "echo running; exec sleep 600")
    terminal = Terminal(*command, environment=home.environment)
    terminal.read_until("running")

    assert terminal.hang_up() == Exit.HUNG_UP


@pytest.mark.first_in_ci
@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_top_ends_by_a_signal(home: ConclaveHome, number: signal.Signals) -> None:
    home.done("up", "-n", "1", "--ports", "auto")
    terminal = Terminal("top", environment=home.environment)
    terminal.read_until("running")

    if number == signal.SIGHUP:
        code = terminal.hang_up()
    else:
        terminal.process.send_signal(number)
        terminal.read_until("\x1b[?1049l")  # the screen from before
        code = terminal.close()

    assert code == 128 + number
    home.done("down")


@pytest.mark.parametrize(
    "arguments", [ATTACHED, ("run", "-n", "1", "--", "sh", "-c", "echo running; exec sleep 600")]
)
def test_background_job_of_a_script_ends_by_an_interrupt(
    home: ConclaveHome, arguments: tuple[str, ...]
) -> None:
    def as_a_shell_starts_it() -> None:
        signal.signal(signal.SIGINT, signal.SIG_IGN)

    job = start(home, *arguments, inherit=as_a_shell_starts_it)
    first_lines(job, 1)

    job.send_signal(signal.SIGINT)

    _, err = job.communicate(timeout=DEADLINE_S)
    assert job.returncode == Exit.INTERRUPTED, err


def test_run_works_where_deaths_of_children_are_ignored(home: ConclaveHome) -> None:
    def ignore_and_block() -> None:
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD, signal.SIGTERM})

    job = start(home, "run", "-n", "1", "--", "sh", "-c", "exit 3", inherit=ignore_and_block)

    _, err = job.communicate(timeout=DEADLINE_S)
    assert (job.returncode, err) == (3, "")


def test_supervisor_inherits_no_descriptors_and_signals(home: ConclaveHome) -> None:
    reader, writer = os.pipe()

    def inherit() -> None:
        os.set_inheritable(writer, True)
        for number in (signal.SIGHUP, signal.SIGCHLD, signal.SIGUSR1, signal.SIGINT):
            signal.signal(number, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGUSR2})

    up = subprocess.run(
        home.command("up", "-q", "-n", "1", "--ports", "auto"),
        env=home.environment,
        preexec_fn=inherit,
        close_fds=False,
        capture_output=True,
        timeout=DEADLINE_S,
    )
    os.close(writer)

    assert (up.returncode, up.stderr) == (0, b"")
    assert os.read(reader, 1) == b""  # at its end, or this would wait for the cluster's
    os.close(reader)
    for process in processes_in(home.runtime):
        ignored, blocked = signals_of(process.pid, "SigIgn"), signals_of(process.pid, "SigBlk")
        assert blocked == set(), process
        assert not ignored & {signal.SIGHUP, signal.SIGCHLD, signal.SIGUSR1}, process
    home.done("down")


def signals_of(pid: int, field: str) -> set[int]:
    """A set of signals as the kernel shows it."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(field):
            mask = int(line.split()[1], 16)
            return {number for number in range(1, 32) if mask >> (number - 1) & 1}
    raise AssertionError(field)


@pytest.mark.parametrize(
    ("program", "module", "line"),
    [
        ("conclave", "click", ""),
        ("conclave", "click", "status -c absent"),  # for the report of an error
        ("conclave", "click", "kv get a b --prefix"),
        ("conclave", "conclave.tools.cli.framework.suggestion", "statsu"),
        ("conclave_etcd", "conclave.node.flags.flag", ""),
    ],
)
def test_interrupt_while_a_program_loads_is_silent(program: str, module: str, line: str) -> None:
    script = INTERRUPTED_IMPORT.format(module=module, program=program)

    ended = subprocess.run(
        [sys.executable, "-c", script, *line.split()],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
    )

    assert (ended.returncode, ended.stdout, ended.stderr) == (Exit.INTERRUPTED, "", "")
