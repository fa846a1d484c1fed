"""A user who repairs a cluster only by following its hints."""

import json
import time
from collections.abc import Callable

from tests.sequences.operations.hints import READ_ONLY, commands_of, local_hint_in
from tests.sequences.operations.shell import Result, Shell, Violation
from tests.support.polling import pauses

REPEATS_MAX = 3
REPORT = "conclave health -c default; [ $? = 3 ] || conclave status -c default"
REPAIRS = ("conclave replace", "conclave recover", "conclave snapshot restore")


class User:
    def __init__(self, shell: Shell, run: Callable[[str, str], Result]) -> None:
        """`run` takes a line and its comment, as `Shell.run` does."""
        self.shell, self._run = shell, run
        self.followed: list[tuple[str, bool]] = []
        """The commands from this step's hints, each with whether it has succeeded."""
        self.interruption = ""
        """The prefix that interrupts the next repair; "" = none."""

    def complete(self, command: str, result: Result) -> bool:
        """Follow the hint of a failed command. Returns whether the command has succeeded."""
        return result.code == 0 or self._follow(local_hint_in(result.output), command)

    def restore_health(self) -> dict:
        """Follow hints until the cluster is healthy, and return its status."""
        while True:
            for pause_s in pauses(self.shell.timeout_s):
                status = self._status()
                if status and status["health"]["state"] == "healthy":
                    return status
                report = self.shell.query(REPORT).output
                hints = filter(None, map(local_hint_in, report.splitlines()))
                if hint := next((each for each in hints if not READ_ONLY.match(each)), ""):
                    self._follow(hint, "conclave health")
                    break
                time.sleep(pause_s)
            else:
                raise Violation(f"the cluster stays unhealthy, and no hint repairs it\n{report}")

    def _status(self) -> dict | None:
        output = self.shell.query("conclave status -c default --json 2>/dev/null").output
        return json.loads(output) if output else None

    def _follow(self, hint: str, failed: str) -> bool:
        """Returns whether the hint has repeated the command `failed`, with success."""
        is_done = False
        for command in commands_of(hint, failed) if hint else []:
            if READ_ONLY.match(command):
                self.shell.run(f"{command} > /dev/null", "hint")
                continue
            if [each for each, _ in self.followed].count(command) == REPEATS_MAX:
                raise Violation(f"a hint does not help: {hint}")
            prefix = ""
            if command.startswith(REPAIRS):
                prefix, self.interruption = self.interruption, ""
            result = self._run(prefix + command, "hint")
            self.followed.append((command, result.code == 0))
            if not self.complete(command, result):
                break
            is_done |= command.startswith(failed)
        return is_done
