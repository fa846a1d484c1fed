"""Finds the controllers that have panicked or exited in a run. A restart hides both."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from conclave.cluster.host.stack_trace import GO, RUST
from conclave.tools.explore.model.result import Panic, RunResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.run.services import Services

LOST_ELECTION: Final = re.compile(
    r"(?i)(?:leader ?election|leadership|lease) lost|stopped leading"
    r"|lost (?:the |its )?(?:leader|lease|election)"
)


def panics_of(
    scenario: Scenario, spec: RunSpec, run: RunResult, services: Services
) -> Iterator[Panic]:
    """Yield at most one for each replica, and none that the first clean run has too."""
    is_crash = spec.planned is not None and spec.planned.fault == "crash"
    if is_crash or scenario.is_one_shot or not scenario.server.has_controllers:
        return
    usual = {(it.replica, it.text) for it in spec.clean.panics} if spec.clean else set()
    for replica in scenario.owners:
        panic = _panic_of(replica, run, tuple(services.log_of(replica)))
        if panic and (replica, panic.text) not in usual:
            yield panic


def _panic_of(replica: str, run: RunResult, log: tuple[str, ...]) -> Panic | None:
    for each in run.exits:
        if each.replica == replica and not any(map(LOST_ELECTION.search, each.log)):
            return Panic(replica, f"exits ({each.reason})", each.log)
    lines = (line for line in log if GO.search(line) or RUST.search(line))
    has_panic = not all(map(LOST_ELECTION.search, lines))
    return Panic(replica, "panics", log) if has_panic else None
