"""Runs command lines in the sandbox, and records them as a script."""

import os
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from copy import copy
from dataclasses import dataclass
from pathlib import Path
from shlex import quote

WORK = Path("/dev/shm/work")
"""The directory that `sandbox.sh` creates."""
TIMED = "UP,ADD,REMOVE,REPLACE,PROMOTE,DEFRAG,START,WAIT,KV_PUT"
OUTPUT_LINES_MAX = 5


class Violation(Exception):
    """The product has broken an invariant."""


@dataclass(frozen=True)
class Result:
    line: str
    code: int
    output: str


class Shell:
    def __init__(self, timeout_s: int) -> None:
        self.timeout_s = timeout_s
        self._exports = f"export CONCLAVE_{{{TIMED}}}_TIMEOUT={timeout_s}s CONCLAVE_PASSWORD=secret"
        self.script = [self._exports]
        self.findings: list[str] = []
        """The violations so far."""
        self._environment = dict(os.environ)
        self._prefix = ""

    def report(self, violation: str) -> None:
        """Record a violation, once. The sequence goes on, and may find further ones."""
        if violation not in self.findings:
            self.findings.append(violation)
            self.script += [f"# {line}" for line in f"FAILED: {violation}".splitlines()]

    def export(self, name: str, value: str) -> None:
        self.script.append(f"export {name}={quote(value)}")
        self._environment[name] = value

    def unset(self, name: str) -> None:
        self.script.append(f"unset {name}")
        del self._environment[name]

    def in_home(self, name: str) -> "Shell":
        """A shell of the same script whose commands run as on another machine."""
        self.require(f"mkdir -p -m 700 disk/{name} run/{name}")
        other = copy(self)
        other._prefix = f"export XDG_DATA_HOME=$WORK/disk/{name} XDG_RUNTIME_DIR=$WORK/run/{name}; "
        return other

    def query(self, line: str) -> Result:
        """Run a line, and leave it out of the script."""
        # A file, because a process that outlives the command would keep a pipe open.
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            try:
                code = subprocess.call(
                    ["bash", "-c", f"{self._exports}; {self._prefix}{line}"],
                    cwd=WORK,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    timeout=60 + 3 * self.timeout_s,
                )
            except subprocess.TimeoutExpired:
                raise Violation(f"a command hangs: {line}") from None
            output.seek(0)
            lines = [each for each in output if "faults.sh: line" not in each]
        return Result(line, code, "".join(lines).strip())

    def run(self, line: str, comment: str = "") -> Result:
        shown = f"({self._prefix}{line})" if self._prefix else line
        self.script.append(f"{shown}  # {comment}" if comment else shown)
        return self._record(self.query(line))

    def require(self, line: str) -> None:
        if self.run(line).code:
            raise Violation(f"a command fails without a fault: {line}")

    def overlap(self, *lines: str) -> list[Result]:
        lines = [f"overlap {line}" for line in lines]
        self.script.append(" & ".join([*lines, "wait"]))
        with ThreadPoolExecutor() as pool:
            return [self._record(result) for result in pool.map(self.query, lines)]

    def _record(self, result: Result) -> Result:
        if result.code or "failpoint: " in result.output:
            lines = [*result.output.splitlines()[-OUTPUT_LINES_MAX:], f"exit code {result.code}"]
            self.script += [f"#   {line}" for line in lines]
        if "Traceback (most" in result.output or "for a bug report" in result.output:
            raise Violation(f"a command crashes: {result.line}")
        return result
