"""Runs the sequence of one seed in a new sandbox."""

import os
import subprocess
import sys
from pathlib import Path
from shlex import join, quote
from typing import NamedTuple

ROOT = Path(__file__).parents[3]
SANDBOX = "tests/sequences/operations/sandbox.sh"
PROGRAM = os.environ.get("CONCLAVE") or str(Path(sys.executable).with_name("conclave"))


class Outcome(NamedTuple):
    has_passed: bool
    script: str
    """Repeats the sequence from the root of the checkout."""


def run_sequence(
    seed: int, timeout_s: int, program: str = PROGRAM, etcd: str = "", kind: str = "own"
) -> Outcome:
    """`kind` is "own" for a cluster that conclave runs, "connected" for an external `etcd`,
    "backups", "times", "members", or "site" for the members on real machines."""
    sandbox = [sys.executable, "-m", "tests.site"] if kind == "site" else [SANDBOX]
    arguments = [kind, str(seed), str(timeout_s), etcd]
    machine = [sys.executable, "-m", "tests.sequences.operations.machine", *arguments]
    ran = subprocess.run(
        [*sandbox, *machine],
        cwd=ROOT,
        env=os.environ | {"CONCLAVE": program},
        capture_output=True,
        text=True,
    )
    script = f"CONCLAVE={quote(program)} {join(sandbox)} <<'END'\n{ran.stdout}END\n{ran.stderr}"
    return Outcome(ran.returncode == 0, script)
