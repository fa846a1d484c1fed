"""The harmless form of a command finds a missing program, and runs nothing."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from conclave.tools.drill.target.programs import harmless_command


def tried(text: str, folder: Path) -> str:
    """Return what the harmless form objects to."""
    (folder / "bin").mkdir()
    (folder / "bin" / "start").write_text("#!/bin/sh\ntouch ran\n")
    (folder / "bin" / "start").chmod(0o755)
    (folder / "plain").touch()
    command = ["/bin/sh", "-c", harmless_command(text)]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    said = (ended.stdout + ended.stderr).strip()
    assert bool(said) == bool(ended.returncode)
    assert not [*folder.rglob("ran")]
    return said


@pytest.mark.parametrize(
    "text",
    [
        "typo",
        "true && typo",
        "true\ntypo",
        "true | typo -x",
        "A=1 typo >ran",
        ">ran 2>&1 typo",
        "if true; then typo; fi",
        "for n in 1 2; do typo $n; done",
        "(cd bin && typo)",
        "kill -CONT $(cat pid); typo",
        "nohup setsid -f typo &",
        "env -u A B=1 nice -n 5 timeout -k 1 5 typo",
        "sh -c 'true; typo'",
        "'typo' now",
    ],
)
def test_missing_program_is_named(text: str, tmp_path: Path) -> None:
    assert tried(text, tmp_path) == "typo is missing"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("./plain", "./plain is missing or not executable"),
        ("./bin", "./bin is missing or not executable"),
        ("sh start.sh", "start.sh is missing"),
        ("cd nowhere && ./start", "nowhere"),
        ("if true", "yntax error"),
    ],
)
def test_other_mistakes_are_named(text: str, reason: str, tmp_path: Path) -> None:
    assert reason in tried(text, tmp_path)


@pytest.mark.parametrize(
    "text",
    [
        "cd bin && ./start --name 'a; typo' # typo",
        "(cd bin; ./start); bin/start",
        "bin/start \\\n  typo >ran",
        'echo "$(touch ran)" `touch ran`',
        "$(touch ran)/start; $PROGRAM",
        "PATH=$PWD/bin:$PATH; start",
        "export PATH=$PWD/bin:$PATH; start",
        "case $1 in one) true;; two) true;; esac",
        "again() { true; }; again",
        "cat <<END\ntypo\nEND",
        "[ -e pid ] || { bin/start & }",
        "echo $((1 + 2)) $(dirname $(pwd)) typo",
    ],
)
def test_command_that_would_work_passes(text: str, tmp_path: Path) -> None:
    assert tried(text, tmp_path) == ""
