"""A controller's panic or exit, and what tells one from another."""

from __future__ import annotations

import msgspec

from conclave.cluster.host.log_errors import error_excerpt
from conclave.cluster.host.stack_trace import GO, RUST, crash_location, log_excerpt
from conclave.tools.explore.model.records import without_numbers


class Panic(msgspec.Struct, frozen=True):
    """A controller has panicked, or has exited by itself."""

    replica: str
    text: str
    """A clause without its subject, such as `exits (exit code 2)`."""
    log: tuple[str, ...]

    @property
    def identity(self) -> str:
        """The same for those in one line of the program, or else with the same last message."""
        cause = log_excerpt(self.log, 0)[-1:] or self.log[-1:]
        return crash_location(self.log) or f"{self.text}: {without_numbers(' '.join(cause))}"

    @property
    def message(self) -> str:
        """The line of its log that says what has gone wrong."""
        lines = error_excerpt(self.log, 1)
        named = [each for each in lines if is_panic(each) or '"panic": ' in each]
        return max(named, key=len) if named else "".join(lines[-1:])


def is_panic(line: str) -> bool:
    """Whether a line of a log reports a panic of Go or Rust."""
    return bool(GO.search(line) or RUST.search(line))
