"""What a program prints for a terminal becomes plain lines, in logs and in errors."""

import pytest

from conclave.cluster.host.log_file import last_lines
from conclave.cluster.model.errors import StartFailed
from conclave.tools.cli.framework.errors import failure_from
from conclave.tools.cli.framework.session import Session, error_lines
from conclave.tools.scenario.errors import ExecFailed
from conclave.tools.scenario.run.execute import execute
from conclave.tools.terminal.view.colour import PLAIN
from conclave.tools.terminal.view.log_view import read_log

PRINTED = {
    "colours": ("\x1b[1;38;5;196mERROR\x1b[0m no port", "ERROR no port"),
    "tput": ("\x1b[32mok\x1b(B\x1b[m\x0f", "ok"),
    "link": ("\x1b]8;;http://localhost\x1b\\here\x1b]8;;\x07", "here"),
    "bar": ("\r 10%|█   |\r 50%|██  |\r100%|████|", "100%|████|"),
    "bar that is wiped": ("50%\r\x1b[K   \r", "50%"),
    "spinner": ("\x1b[?25l⠋ load\x1b[2K\x1b[1G⠙ load\x1b[2K\x1b[G✔ loaded\x1b[?25h", "✔ loaded"),
    "backspaces": ("wait |\b/\b-\bdone\x07", "wait done"),
    "saved cursor": ("\x1b7up\x1b8", "up"),
    "windows": ("line\r", "line"),
    "emoji": ("\u2139\ufe0f listening", "\u2139\ufe0f listening"),
}
each_output = pytest.mark.parametrize(("printed", "shown"), PRINTED.values(), ids=PRINTED)


@each_output
def test_log_shows_what_a_terminal_would(printed, shown, tmp_path):
    log = tmp_path / "log"
    log.write_text(f"first\n\n{printed}\n")

    assert last_lines(log, 3) == ["first", "", shown]
    assert [line.text for line in read_log("web", log)] == ["first", "", shown]


@each_output
def test_error_shows_the_end_of_a_log_without_replacement_characters(printed, shown, tmp_path):
    log = tmp_path / "log"
    log.write_text(f"{printed}\n\tmain.go:12\n")
    error = StartFailed("web has ended", data={"log": last_lines(log, 2)})

    lines = error_lines(failure_from(error, Session()), PLAIN)

    assert lines[-2:] == [f"  cause: {shown}", "  cause:     main.go:12"]


def test_output_of_a_drills_command_is_plain():
    command = ["/bin/sh", "-c", r"printf '1%%\r\033[31mfailed\033[0m\n'; exit 1"]

    with pytest.raises(ExecFailed, match=r"^exit code 1: failed$"):
        execute(command, {}, 60, lambda: False)
