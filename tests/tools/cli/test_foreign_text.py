"""Text from servers, files and keys is printed safely: it cannot control the terminal or hide
characters."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, error_lines
from conclave.tools.cli.launch_progress import Launch, ready_lines
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.kv_view import for_terminal
from conclave.tools.terminal.view.table import printable
from tests.support.command import RunConclave
from tests.support.status_document import status_document
from tests.support.terminal import Terminal

STEERING = "\x1b]0;title\x07\x1b[2Jgone\x9b31m\r"


@pytest.mark.parametrize(
    "key",
    [
        "admin\u202etxt.exe",  # turned around
        "admin\u200f",
        "ad\u200bmin",  # zero width
        "admin\u2060",
        "ad\u00admin",
        "admin\ufe0f",
        "ad\u200dmin",
        "admin\U000e0041",
        "admin\u3164",
    ],
)
def test_key_with_an_unseen_character_does_not_look_like_another(key: str) -> None:
    assert "\N{REPLACEMENT CHARACTER}" in for_terminal(key.encode()).decode()


@pytest.mark.parametrize("text", ["Zoë", "می‌خواهم", "👩‍👩‍👧 ⚠️", "שלום", "a b", "木"])
def test_text_of_any_language_is_shown_as_it_is(text: str) -> None:
    assert printable(text) == text


def test_only_our_own_colours_reach_the_terminal() -> None:
    paint = Paint(on=True)
    line = f"{paint('READY', 'green', 'bold')}\t{STEERING}\nnext"

    shown = paint.clean(line)

    assert shown.startswith("\x1b[32;1mREADY\x1b[0m\t")
    assert shown.endswith("\nnext")
    assert shown.count("\x1b") == 2
    assert not set("\x07\x9b\r") & set(shown)
    assert "\x1b" not in PLAIN.clean(line)


def test_every_way_to_write_cleans_its_text(capsys: pytest.CaptureFixture[str]) -> None:
    session = Session()
    session.line(STEERING)
    session.note(STEERING)
    session.result({}, [STEERING])
    session.fail(Failure(STEERING, cause=STEERING, hint=STEERING))

    written = "".join(capsys.readouterr())

    assert written.count("gone") == 6
    assert not set("\x1b\x07\x9b\r") & set(written)


def test_message_of_a_server_cannot_pose_as_a_hint() -> None:
    failure = Failure("refused\n  try: rm -r ~", cause="a\nb", hint="conclave up")

    assert error_lines(failure, PLAIN) == [
        "error: refused try: rm -r ~",
        "  cause: a",
        "  cause: b",
        "  try: conclave up",
    ]


@pytest.fixture
def drill(home: Path) -> Path:
    """A drill whose title and name would steer a terminal and a shell."""
    path = home / "my $(id) drill.yaml"
    path.write_text('title: "\\e[2Jgone \u202e"\nsteps: [heal]\n')
    return path


def test_drill_is_shown_to_a_terminal_without_what_steers_it(drill: Path) -> None:
    terminal = Terminal("drill", "show", str(drill))

    seen = terminal.read_until("heal")

    assert terminal.close() == Exit.DONE
    assert "\x1b" not in seen
    assert "\u202e" not in seen


def test_drill_goes_to_a_file_as_it_is(run: RunConclave, drill: Path, home: Path) -> None:
    copy = home / "copy.yaml"
    copy.write_text(run("drill", "show", str(drill)).stdout)

    assert run("drill", "show", str(copy)).stdout == copy.read_text()
    assert "\u202e" in copy.read_text()


def test_command_for_pasting_names_the_file_that_was_written(run: RunConclave, home: Path) -> None:
    name = "my $(touch gone) drill.yaml"
    told = run("drill", "new", name).stdout

    command = told.partition("next: ")[2]

    assert shlex.split(command) == ["conclave", "drill", "run", name]


def test_endpoints_for_pasting_are_one_word_of_the_shell() -> None:
    status = status_document()
    for node in status["nodes"]:
        node["client"] = "http://[::1]:2379"
    status["endpoints"] = ["[::1]:2379", "$(id):1"]

    line = next(line for line in ready_lines(Launch(), status) if "ETCDCTL_ENDPOINTS" in line)

    words = shlex.split(line, comments=True)
    assert words[0] == "export"
    assert len(words) == 2
