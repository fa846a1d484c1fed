"""Commands of the user in a drill: their exit codes, their output, and what they leave."""

import os
import sys

import pytest

from conclave.tools.scenario.errors import ExecFailed
from conclave.tools.scenario.run.execute import execute, last_line
from tests.support.process_end import wait_ended

LONG_S = 600.0


def run(program, timeout_s=LONG_S, stopped=lambda: False):
    return execute([sys.executable, "-c", program], os.environ, timeout_s, stopped)


def test_exit_code_0_passes_with_the_last_line_of_the_output():
    assert last_line(run("print('first\\nwell\\n')")) == "well"


@pytest.mark.parametrize(
    ("program", "reason"),
    [
        ("print('3 orders are lost'); raise SystemExit(4)", "exit code 4: 3 orders are lost"),
        ("import os; os.abort()", "killed by signal 6"),
        ("print('x' * 10_000_000); raise SystemExit(1)", "exit code 1: x{1999}$"),
    ],
)
def test_failure_is_told_with_the_end_of_the_output(program, reason):
    with pytest.raises(ExecFailed, match=reason):
        run(program)


def test_unknown_program_is_named():
    with pytest.raises(ExecFailed, match="No such file"):
        execute(["./missing"], {}, LONG_S, lambda: False)


def test_stopped_command_ends_with_its_children(tmp_path):
    noted = tmp_path / "pid"
    child = (
        "import subprocess, sys; p = subprocess.Popen(['sleep', '1000']); "
        f"open({str(noted)!r}, 'w').write(f'{{p.pid}}.'); p.wait()"
    )

    with pytest.raises(ExecFailed):
        run(child, stopped=lambda: noted.exists() and noted.read_text().endswith("."))

    wait_ended([int(noted.read_text().rstrip("."))])


def test_command_is_killed_after_its_time():
    with pytest.raises(ExecFailed, match=r"killed after 0\.1 s"):
        run("import time; time.sleep(1000)", timeout_s=0.1)
