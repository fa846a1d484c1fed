"""The commands that a search prints work when they are pasted into a shell."""

import os
import subprocess
import sys

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from conclave.tools.cli.commands.explore import SEPARATOR, explore_command
from conclave.tools.cli.explore_scenario import command_line
from conclave.tools.cli.framework.session import one_line
from tests.support.command import error_of

# Without a NUL between them, two invalid bytes may form a character. So decoding comes last.
WORDS = (st.text().map(os.fsencode) | st.binary()).map(
    lambda it: os.fsdecode(it.replace(b"\0", b""))
)


def pasted(command):
    """Return the words that a shell makes of a command as it is printed."""
    script = f"printf '%s\\0' {one_line(command)}".encode()
    return os.fsdecode(subprocess.check_output(["bash", "-c", script])).split("\0")[:-1]


def parsed(words):
    context = explore_command.make_context("explore", list(words))
    return context.params["file"], context.meta[SEPARATOR], context.params


@pytest.mark.parametrize(
    "words",
    [
        ["./-my file.yaml", "--kube", "--engine", "etcd", "--etcd", sys.executable],
        ["a.yaml", "--fail-on=--", "--fail-on=--json", "--fail-on", ""],
        ["--test", "a 'b'", "--test", "c", "--allow-error=--- FAIL"],
        ["--step-timeout", "500ms", "--", "app"],
        ["--step-timeout", "1.5s", "--ready-timeout", "25h1s", "--ready", "true", "--", "app"],
        ["--setup", "a\nb\n", "--scenario", "\tc 'd'", "--expect", "e \\\n f", "--", "app", "--"],
    ],
)
def test_command_has_the_same_options(home, words):
    given_options = parsed(words)

    assert parsed(pasted(command_line(*given_options))[2:]) == given_options


@settings(deadline=None)
@given(st.lists(WORDS, min_size=1))
@example(["###[group]", "section_start:1", "::error::a", "\u034f\ufe0f", "\x017", "\\n\n'!", ""])
def test_command_has_the_same_program(program):
    assert pasted(command_line(*parsed(["--", *program])))[3:] == program


@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        ("./-a.yaml", "steps: [kil]", []),
        ("./-a.toml", "steps: [heal]", []),
        ("./-a\n.py", "", []),
        ("./-a\tb", "", ["--"]),
    ],
)
def test_hint_has_the_name_of_the_file(run, home, name, text, words):
    (home / name).write_text(text)

    assert name in pasted(error_of(run("--json", "explore", *words, name))["hint"])
