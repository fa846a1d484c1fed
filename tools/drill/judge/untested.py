"""Decides whether a run has tested anything. A run that has not cannot pass. Pure.

A test needs a fault that took effect, or a compaction. From then on, each of the user's programs
has to use the cluster. If the evidence allows both answers, the report has a warning. But the
connections of other clients of a shared cluster never let a program pass.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import inf
from typing import Any, Final

from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.usage.evidence import ProgramUsage, Usage
from conclave.tools.scenario.plan.step import COUNTED_FAULTS, SHELL_STEPS

NOTHING_TESTED: Final = "nothing was tested: the command exited before the first fault"
NO_FAULT: Final = "nothing was tested: no step injected a fault"
ENDPOINTS: Final = (
    "give it the endpoints in $ETCDCTL_ENDPOINTS or $CONCLAVE_ENDPOINT_URLS, or $KUBECONFIG"
)
STRANGERS: Final = (
    "give it the endpoints in $ETCDCTL_ENDPOINTS, or make clients that work for it services of the "
    "drill"
)
FAULT_EVENTS: Final = frozenset(
    {
        *("node.exited", "node.paused", "node.silent", "node.defragmented", "fault.hit"),
        *("service.exited", "service.paused", "member.added", "member.removed"),
        *("leader.lost", "leader.elected", "cluster.restored"),
    }
)
"""Events which show that a command has injected a fault."""
NOTICE_MS: Final = 3_000.0
"""The supervisor notices a fault within this time after the command that has injected it."""


def untested_reasons(run: Run) -> Iterator[str]:
    """Yield why a run whose steps were completed shows nothing."""
    first_ms = _first_test_ms(run)
    if first_ms is None:
        faults = (each for each in run.injections if each.harmful and not each.between_members)
        if missed := next(faults, None):
            yield f"no fault had any effect (for example, {missed.label})"
        elif run.without_fault:
            yield run.without_fault
        return
    for program in run.usage.programs:
        if _has_exited(run, first_ms) and program.service is None:
            continue
        if _since(program.connected_ms, first_ms):
            continue
        if _doubt(program, run.usage, first_ms):
            if _is_among_strangers(program, run.usage, first_ms):
                yield (
                    f"{_name(program)} was not seen to use the cluster after the first fault, "
                    f"and the other connections may not be its own; {STRANGERS}"
                )
        elif program.connected_ms is None:
            yield (
                f"nothing was tested: {_name(program)} did not connect to the cluster during the "
                f"drill; {ENDPOINTS}"
            )
        else:
            yield (
                f"nothing was tested: {_name(program)} used the cluster only before the first "
                "fault; let it send requests until the drill ends"
            )
    if _has_exited(run, first_ms):
        yield NOTHING_TESTED


def untested_warnings(run: Run) -> Iterator[str]:
    """Yield the parts of a run that have tested less than the drill says, or may have."""
    first_ms = _first_test_ms(run)
    if first_ms is None:
        return
    is_too_early = _has_exited(run, first_ms)
    faults = [each for each in run.injections if each.harmful]
    if not is_too_early and (missed := sum(_has_exited(run, each.at_ms) for each in faults)):
        yield f"the command exited before fault {len(faults) - missed + 1} of {len(faults)}"
    for program in run.usage.programs:
        if _since(program.connected_ms, first_ms) or (is_too_early and program.service is None):
            continue
        doubt = _doubt(program, run.usage, first_ms)
        if doubt and not _is_among_strangers(program, run.usage, first_ms):
            yield f"it is not known whether {_name(program)} used the cluster: {doubt}"


def is_command_tested(run: Run) -> bool:
    """Return whether the command of `conclave run` may have met a fault of the drill."""
    first_ms = _first_test_ms(run)
    if first_ms is None or _has_exited(run, first_ms):
        return False
    return all(
        _since(program.connected_ms, first_ms) or _doubt(program, run.usage, first_ms)
        for program in run.usage.programs
        if program.service is None
    )


def _first_test_ms(run: Run) -> float | None:
    """Return when the first fault or compaction took effect; None = none did."""
    faults = [each for each in run.injections if each.harmful]
    # Followers send each other nothing. A cut between them is a test all the same.
    tests = [each for each in faults if each.took_effect]
    if not tests and all(each.between_members for each in faults):
        tests = faults
    times = [*(each.at_ms for each in tests), *_command_faults_ms(run)]
    if not (times or faults):
        times = [each.at_ms for each in run.injections if each.verb == "compact"]
    return min(times, default=None)


def _command_faults_ms(run: Run) -> Iterator[float]:
    """Yield the start of each command of the drill after which the supervisor saw a fault that no
    other step has caused."""
    requests = {each.request for each in run.injections if each.request}
    faults = {each.get("fault") for each in run.events if each.get("request") in requests} - {None}
    signs = [
        event["at_ms"]
        for event in run.events
        if _is_fault(event) and event.get("request") not in requests
        if event.get("fault") not in faults
    ]
    steps = run.injections
    for step in (each for each in steps if each.verb in SHELL_STEPS):
        ended_ms = step.ended_ms or inf
        later = (each.at_ms for each in steps if each.took_effect and each.at_ms >= ended_ms)
        until_ms = min((ended_ms + NOTICE_MS, *later))
        if any(step.at_ms <= at_ms <= until_ms for at_ms in signs):
            yield step.at_ms


def _is_fault(event: Mapping[str, Any]) -> bool:
    if event["type"] == "fault.set":
        return event.get("kind") not in COUNTED_FAULTS
    return event["type"] in FAULT_EVENTS


def _doubt(program: ProgramUsage, usage: Usage, first_ms: float) -> str | None:
    """Return why a program may have used the cluster, although it was not seen to; None = it cannot
    have."""
    is_active = _since(program.active_ms, first_ms)
    # A command may have started a container or a daemon, and then sleep.
    if not (is_active or program.service is None):
        return None
    if not usage.has_kernel_list:
        return "this kernel or sandbox does not list connections"
    if _since(usage.other_ms, first_ms):
        return "a client outside its processes was connected, and may have worked for it"
    if not is_active:
        return None
    if user := next((it for it in usage.programs if _since(it.connected_ms, first_ms)), None):
        return f"it may have done so through {_name(user)}"
    if _since(usage.unidentified_ms, first_ms):
        return "some connections were too short to find their process; a trace would show them"
    return None


def _is_among_strangers(program: ProgramUsage, usage: Usage, first_ms: float) -> bool:
    """Return whether a doubt rests only on clients that need not belong to the run."""
    if not (usage.is_shared and usage.has_kernel_list) or program.has_hidden_parts:
        return False
    has_helper = any(_since(each.connected_ms, first_ms) for each in usage.programs)
    may_be_short = program.may_be_unidentified and _since(usage.unidentified_ms, first_ms)
    return not (_since(program.active_ms, first_ms) and (has_helper or may_be_short))


def _has_exited(run: Run, at_ms: float) -> bool:
    """Return whether the command of `conclave run` had exited before a time."""
    return run.command_exited_ms is not None and run.command_exited_ms < at_ms


def _since(at_ms: float | None, first_ms: float) -> bool:
    return at_ms is not None and at_ms >= first_ms


def _name(program: ProgramUsage) -> str:
    return "the command" if program.service is None else f"service {program.service}"
