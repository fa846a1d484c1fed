"""A pass needs a fault that took effect, and programs that have used the cluster since then."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.untested import NO_FAULT, untested_reasons
from conclave.tools.drill.report.document import Outcome
from conclave.tools.drill.usage.evidence import ProgramUsage, Usage
from tests.tools.drill.judge.test_judge import play
from tests.tools.drill.row import fault

BEFORE, AFTER = 50.0, 120.0
"""The fault is at 100 ms."""
COMMAND, APP = ProgramUsage(service=None), ProgramUsage(service="app")
BUSY = replace(APP, active_ms=AFTER)
DATABASE = ProgramUsage(service="db", connected_ms=AFTER)
TRACED = replace(BUSY, may_be_unidentified=False)
CONTAINER = replace(BUSY, has_hidden_parts=True)


@pytest.mark.parametrize(
    ("event", "is_fault"),
    [
        ({"type": "node.exited", "request": "of the command"}, True),
        ({"type": "node.silent", "at_ms": 2_000.0}, True),
        ({"type": "service.paused"}, True),
        ({"type": "fault.set", "kind": "cpu", "fault": 1}, True),
        ({"type": "fault.hit", "kind": "link", "fault": 1}, True),
        ({"type": "fault.set", "kind": "link", "fault": 1}, False),
        ({"type": "node.exited", "at_ms": BEFORE}, False),
        ({"type": "node.exited", "at_ms": 60_000.0}, False),
        ({"type": "node.exited", "request": "of a step"}, False),
        ({"type": "backup.saved"}, False),
    ],
)
def test_command_counts_if_the_supervisor_has_seen_its_fault(
    event: dict[str, Any], is_fault: bool
) -> None:
    command = replace(fault(100, 150), verb="exec", harmful=False)
    restart = replace(fault(160, 170), verb="restart", harmful=False, request="of a step")
    events = ({"at_ms": AFTER, **event},)

    run, _ = play(injections=(command, restart), events=events, without_fault=NO_FAULT)

    assert list(untested_reasons(run)) == ([] if is_fault else [NO_FAULT])


@pytest.mark.parametrize(
    ("usage", "said"),
    [
        (Usage(programs=(COMMAND,)), "the command did not connect"),
        (Usage(programs=(BUSY,)), "$ETCDCTL_ENDPOINTS"),
        (Usage(programs=(BUSY,), other_ms=BEFORE, unidentified_ms=BEFORE), "app did not connect"),
        (Usage(programs=(replace(BUSY, connected_ms=BEFORE),)), "only before the first fault"),
        (Usage(programs=(COMMAND,), unidentified_ms=AFTER), "the command did not connect"),
        (Usage(programs=(APP,), other_ms=AFTER), "service app did not connect"),
        (Usage(programs=(DATABASE, COMMAND)), "the command did not connect"),
        (Usage(programs=(COMMAND,), other_ms=AFTER, is_shared=True), "command was not seen"),
        (Usage(programs=(BUSY,), other_ms=AFTER, is_shared=True), "app was not seen"),
        (Usage(programs=(TRACED,), unidentified_ms=AFTER, is_shared=True), "app was not seen"),
    ],
)
def test_program_that_cannot_have_used_the_cluster_is_not_tested(usage: Usage, said: str) -> None:
    run, stage = play(usage=usage)

    report = judge_run(run, stage.history())

    assert (report.exit_code, report.warnings) == (Outcome.VOID, ())
    assert said in report.reasons[0]


@pytest.mark.parametrize(
    ("usage", "doubts"),
    [
        (Usage(programs=(DATABASE,), other_ms=AFTER, unidentified_ms=AFTER), 0),
        (Usage(programs=(BUSY,), unidentified_ms=AFTER), 1),
        (Usage(programs=(BUSY,), has_kernel_list=False), 1),
        (Usage(programs=(BUSY, DATABASE)), 1),
        (Usage(programs=(COMMAND,), other_ms=AFTER), 1),
        (Usage(programs=(BUSY,), other_ms=AFTER, unidentified_ms=AFTER, is_shared=True), 1),
        (Usage(programs=(BUSY, DATABASE), other_ms=AFTER, is_shared=True), 1),
        (Usage(programs=(CONTAINER,), other_ms=AFTER, is_shared=True), 1),
    ],
)
def test_program_that_may_have_used_the_cluster_passes_with_any_doubt_named(
    usage: Usage, doubts: int
) -> None:
    run, stage = play(usage=usage)

    report = judge_run(run, stage.history())

    assert report.exit_code == Outcome.PASSED
    assert [each[:23] for each in report.warnings] == ["it is not known whether"] * doubts


@pytest.mark.parametrize(
    ("changes", "outcome", "said"),
    [
        ({}, Outcome.VIOLATED, "command: it failed with exit code 7 (during fault 1"),
        ({"command_exited_ms": 60_000.0}, Outcome.VIOLATED, "after the end of fault 1"),
        ({"command_exited_ms": BEFORE}, Outcome.VOID, "exit code 7"),
        ({"usage": Usage(programs=(COMMAND,))}, Outcome.VOID, "exit code 7"),
        ({"command_interrupted": True}, Outcome.ABORTED, "interrupted"),
        ({"aborted": "interrupted"}, Outcome.ABORTED, "interrupted"),
    ],
)
def test_run_whose_command_fails_does_not_pass(
    changes: dict[str, Any], outcome: Outcome, said: str
) -> None:
    usage = Usage(programs=(replace(COMMAND, connected_ms=AFTER),))
    run, stage = play(usage=usage, command_exited_ms=AFTER, command_exit_code=7)

    report = judge_run(replace(run, **changes), stage.history())

    assert report.exit_code == outcome
    assert said in report.reasons[-1]
