"""Commands in terminals, pipelines, scripts and containers, as `conclave run` runs them."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from shlex import join

import pytest

from tests.support.conclave_process import DEADLINE_S
from tests.support.process_end import wait_ended
from tests.support.terminal import Terminal

RUN = """
import os, sys
from conclave.tools.cli.jobs import run_together
sys.exit(run_together([sys.argv[1:]], os.environ, lambda: None)[0])
"""
RUNNER = (sys.executable, "-P", "-c", RUN)
DELAY = """
import os, time
def delayed(*words, spawn=os.posix_spawnp, **options):
    pid = spawn(*words, **options)
    input()
    time.sleep(0.1)  # lets another thread run
    return pid
os.posix_spawnp = delayed
"""
"""As on a busy machine, the command runs before its parent goes on: here, after a line of input."""
THREAD = "import threading; threading.Thread(target=threading.Event().wait, daemon=True).start()"
SLEEPER = "import time; print('begun', flush=True); [time.sleep(0.01) for _ in range(60_000)]"
UPPER = "print('reading', flush=True); print(input().upper())"
LEAVER = (
    "import os; os.setpgid(0, 0); print('left', flush=True); os.execvp('sleep', ['sleep', '600'])"
)
NEW_NAMESPACE = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
ORPHAN = """
import os, time
reader, writer = os.pipe()
if os.fork() == 0:
    if os.fork() == 0:
        os.write(writer, b"%d" % os.getpid())
    os._exit(0)
os.wait()
pid = int(os.read(reader, 16))
while os.path.exists(f"/proc/{pid}"):
    time.sleep(0.01)
print("reaped")
"""


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Terminal]:
    """An interactive shell, in which `$RUN COMMAND...` runs a command."""
    program = tmp_path / "run.py"
    program.write_text(RUN)
    variables = {"PS1": "ready:", "RUN": f"{sys.executable} -P {program}"}
    terminal = Terminal(command=("bash", "--norc", "-i"), environment=os.environ | variables)
    terminal.read_until("ready:")
    try:
        yield terminal
    finally:
        terminal.hang_up()


def test_ctrl_c_reaches_a_command_that_would_leave_its_group() -> None:
    command = ("timeout", "600", "sh", "-c", "echo begun; exec sleep 600")
    terminal = Terminal(*command, command=RUNNER)
    terminal.read_until("begun")

    terminal.interrupt()

    assert terminal.close() != 0


def test_ctrl_c_reaches_a_command_in_a_pipeline_that_has_left_its_group() -> None:
    line = f"{sys.executable} -P -c '{RUN}' {sys.executable} -c \"{LEAVER}\" | cat"
    terminal = Terminal("-c", line, command=("sh",))
    terminal.read_until("left")

    terminal.interrupt()

    terminal.close()


@pytest.mark.parametrize("thread", ["", THREAD], ids=["alone", "with a thread"])
def test_ctrl_c_reaches_the_children_of_a_command_that_lacks_the_terminal_yet(thread: str) -> None:
    script = f"trap 'exit 7' INT; {join([sys.executable, '-c', SLEEPER])}"
    terminal = Terminal("sh", "-c", script, command=(*RUNNER[:-1], thread + DELAY + RUN))
    terminal.read_until("begun")

    terminal.interrupt()
    terminal.read_until("^C")
    terminal.answer("go on")

    assert terminal.close() == 7


def test_early_exit_is_noticed_if_another_thread_receives_its_signal() -> None:
    terminal = Terminal("sh", "-c", "echo $$; exit 7", command=(*RUNNER[:-1], THREAD + DELAY + RUN))
    wait_ended([int(terminal.read_until("\n"))])

    terminal.answer("go on")

    assert terminal.close() == 7


def test_command_that_would_leave_its_group_reads_the_terminal() -> None:
    terminal = Terminal("timeout", "600", sys.executable, "-c", UPPER, command=RUNNER)
    terminal.read_until("reading")

    terminal.answer("word")

    terminal.read_until("WORD")
    assert terminal.close() == 0


def start_reader(shell: Terminal) -> None:
    """Start a command, and let it read a first line. If it reads before it has the terminal, it is
    stopped and continued, and SIGCONT discards a Ctrl-Z of that moment."""
    shell.answer("$RUN sh -c 'echo be''gun; read line; echo ag''ain; read line; echo got $line'")
    shell.read_until("begun")
    shell.answer("first")
    shell.read_until("again")


def test_command_can_be_suspended_and_resumed_by_a_shell(shell: Terminal) -> None:
    start_reader(shell)

    shell.suspend()
    shell.read_until("Stopped")
    shell.answer("fg")
    shell.answer("word")

    shell.read_until("got word")


def test_command_in_the_background_stops_when_it_reads_the_terminal(shell: Terminal) -> None:
    start_reader(shell)
    shell.suspend()
    shell.read_until("Stopped")

    shell.answer("bg; until jobs | grep Stopped; do sleep 0.05; done; fg")
    shell.answer("word")

    shell.read_until("got word")


def test_suspended_command_continues_where_no_shell_could_resume_it() -> None:
    terminal = Terminal(sys.executable, "-c", UPPER, command=RUNNER)
    terminal.read_until("reading")

    terminal.suspend()
    terminal.answer("word")

    terminal.read_until("WORD")
    assert terminal.close() == 0


def test_first_process_of_a_container_reaps_orphans() -> None:
    if os.system(f"{join(NEW_NAMESPACE)} true 2>/dev/null") != 0:
        pytest.skip("this system does not let us create a PID namespace")

    ran = subprocess.run(
        [*NEW_NAMESPACE, *RUNNER, sys.executable, "-c", ORPHAN],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
    )

    assert (ran.stdout, ran.stderr) == ("reaped\n", "")
