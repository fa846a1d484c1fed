"""Reports of drills with each outcome: passed, over budget, violated, void, aborted, against etcd.

They have the form of real runs. The figures come from a seed, so two calls return the same.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

import msgspec

from conclave.tools.drill.report.document import (
    FAILOVER,
    BudgetLine,
    CheckResult,
    ClusterBefore,
    Failover,
    Injection,
    LoadFigures,
    Operations,
    Outcome,
    Report,
    ServiceOutage,
    ServiceResult,
    Slice,
    Window,
)

NODES = ("n1", "n2", "n3")
ENDPOINTS = ("127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379")
ROUND_MS = 6_000.0
SLICE_MS = 250.0
CHECKS = ("linearizability", "revisions", "watch", "leases", "agreement")
PLAN = """\
schema: conclave/drill.v1
name: leader-kill
title: Kill the leader under load, five times
seed: 42
workload: {writers: 4, rate: 400/s, keys: 64, value: 128B}
repeat: 5
steps:
  - kill: leader
  - wait: {leader: new, timeout: 3s}
  - sleep: 1s
  - start: {nodes: down}
  - wait: {converged: true, timeout: 5s}
always: [heal, {start: down}]
budget: {unavailable_max: 1.5s, unavailable_p50: 500ms, elections_max: 2}
"""


def leader_kill(seed: int = 42, *, faults: int = 5, slower_ms: float = 0.0) -> Report:
    """Passed: every leader killed is replaced within a fraction of a second.

    Args:
        slower_ms: added to each detection, for a drill that differs in this alone.
    """
    chance = random.Random(seed)
    failovers = tuple(_failover(chance, 2 * i + 1, slower_ms) for i in range(faults))
    gaps = [failover.unavailable_ms for failover in failovers]
    duration_ms = 2_000 + faults * ROUND_MS
    return Report(
        name="leader-kill",
        title="Kill the leader under load, five times",
        outcome=Outcome.PASSED.name.lower(),
        exit_code=Outcome.PASSED,
        seed=seed,
        nodes=len(NODES),
        began="2026-01-31T09:21:07.123Z",
        duration_ms=duration_ms,
        environment={
            "conclave": "0.1.0",
            "processors": 8,
            "cluster": {"election-timeout": "300ms"},
        },
        plan=PLAN,
        longest_outage_ms=max(gaps),
        probe_interval_ms=10.0,
        injections=tuple(one for i in range(faults) for one in _round(i)),
        failovers=failovers,
        windows=tuple(one for i, gap in enumerate(gaps) for one in _windows(i, gap)),
        operations=Operations(
            acked=11_904, failed=61, unknown=9, unknown_applied=7, lost=0, duplicated=0, stale=0
        ),
        load=_load(),
        slices=_slices(chance, duration_ms, gaps),
        checks=tuple(CheckResult(name=name, result="ok") for name in CHECKS),
        budget=(
            BudgetLine(
                name="unavailable_max",
                limit="1.5s",
                found=f"{max(gaps):.0f}ms",
                kept=max(gaps) <= 1_500,
            ),
            BudgetLine(name="elections_max", limit="2", found="1", kept=True),
        ),
        events=tuple(one for i, found in enumerate(failovers) for one in _events(i, found)),
        logs={"n2": ("2026-01-31T09:21:09.281Z raft.campaign term=5", "leader.elected term=5")},
    )


def over_budget() -> Report:
    """Nothing was lost, but clients waited for longer than they may."""
    return msgspec.structs.replace(
        leader_kill(slower_ms=1_900.0),
        outcome="budget",
        exit_code=Outcome.BUDGET,
        reasons=("unavailable_max: 2.2s is more than 1.5s",),
    )


def violated() -> Report:
    report = leader_kill(7)
    found = "key k17: read 1203 saw revision 88, though write 1187 had been acknowledged at 91"
    checks = (CheckResult(name=CHECKS[0], result="violated", findings=(found,)), *report.checks[1:])
    return msgspec.structs.replace(
        report,
        outcome="violated",
        exit_code=Outcome.VIOLATED,
        reasons=("1 acknowledged write was lost", "1 read was stale"),
        operations=msgspec.structs.replace(report.operations, lost=1, stale=1),
        checks=checks,
    )


def void() -> Report:
    """Too little traffic to judge the cluster."""
    return Report(
        name="leader-kill",
        outcome="void",
        exit_code=Outcome.VOID,
        reasons=("only 12 operations a second were acknowledged, 100 are needed",),
        seed=42,
        nodes=3,
        began="2026-01-31T09:21:07Z",
        duration_ms=15_000.0,
        probe_interval_ms=10.0,
        operations=Operations(
            acked=180, failed=0, unknown=4, unknown_applied=0, lost=0, duplicated=0, stale=0
        ),
        checks=(CheckResult(name=CHECKS[0], result="unknown", note="stopped after 60s"),),
    )


def aborted() -> Report:
    """The second fault could not be injected. The report shows the measurements until then."""
    return msgspec.structs.replace(
        leader_kill(faults=1),
        outcome="aborted",
        exit_code=Outcome.ABORTED,
        reasons=("step 2, wait: no new leader within 3s; the faults were undone",),
        checks=(),
        budget=(),
    )


def against_etcd() -> Report:
    """A drill against a running etcd, which reports no elections."""
    report = leader_kill(11)
    failovers = (
        Failover(
            injection=one.injection,
            elections=0,
            unavailable_ms=one.unavailable_ms,
            recover_ms=one.recover_ms,
        )
        for one in report.failovers
    )
    return msgspec.structs.replace(
        report, engine="etcd", failovers=tuple(failovers), events=(), logs={}
    )


def split_vote() -> Report:
    """n1 is killed. n2 and n3 campaign in the same millisecond, and refuse each other."""
    lines = (
        "raft.campaign detail=election",
        "raft.role_changed detail='candidate at term 8'",
        "raft.vote_refused peer={other} detail='Vote term 8'",
    )
    logs = {
        node: tuple(f"2026-01-31T09:21:08.500Z {line}".format(other=other) for line in lines)
        for node, other in (("n2", "c3"), ("n3", "b2"))
    }
    facts = {"ts": "2026-01-31T09:21:08.123Z", "at_ms": 1_000.0, "node": "n1"}
    return msgspec.structs.replace(
        leader_kill(),
        name="split-vote",
        before=ClusterBefore(members={"n1": "a1", "n2": "b2", "n3": "c3"}, leader="n1", term=7),
        logs=logs,
        events=({**facts, "type": "leader.lost", "term": 7}, {**facts, "type": "node.exited"}),
    )


def _at(index: int) -> float:
    return 2_000 + index * ROUND_MS


def _failover(chance: random.Random, injection: int, slower_ms: float) -> Failover:
    detect = chance.uniform(150, 300) + slower_ms
    elect, commit, client = chance.uniform(8, 40), chance.uniform(2, 7), chance.uniform(5, 30)
    return Failover(
        injection=injection,
        elections=1,
        detect_ms=detect,
        elect_ms=elect,
        commit_ms=commit,
        client_ms=client,
        unavailable_ms=detect + elect + commit + client + 4,
        recover_ms=chance.uniform(60, 240),
    )


def _round(index: int) -> tuple[Injection, Injection]:
    node, at = NODES[index % 3], _at(index)
    kill = Injection(
        number=2 * index + 1,
        verb="kill",
        text=f"kill leader → {node}",
        nodes=(node,),
        harmful=True,
        at_ms=at,
        ended_ms=at + 2_400,
    )
    start = Injection(
        number=2 * index + 2,
        verb="start",
        text=f"start down → {node}",
        nodes=(node,),
        harmful=False,
        at_ms=at + 2_400,
    )
    return kill, start


def _windows(index: int, gap_ms: float) -> Sequence[Window]:
    """The outages of the client that fails over and of the client with only the killed endpoint."""
    at, number = _at(index), 2 * index + 1
    spans = ((FAILOVER, gap_ms), (ENDPOINTS[index % 3], 2_450.0))
    return [
        Window(client=client, kind="write", began_ms=at, ended_ms=at + length, injection=number)
        for client, length in spans
    ]


def _load() -> tuple[LoadFigures, ...]:
    rows: list[tuple[Any, Any, float, float]] = [
        ("before", "write", 400.0, 2.1),
        ("before", "read", 150.0, 0.6),
        ("during", "write", 371.0, 2.6),
        ("during", "read", 142.0, 0.7),
        ("after", "write", 400.0, 2.0),
        ("after", "read", 150.0, 0.6),
    ]
    return tuple(
        LoadFigures(
            phase=phase,
            kind=kind,
            rate=rate,
            p50_ms=p50,
            p90_ms=p50 * 2,
            p99_ms=p50 * 6,
            p999_ms=p50 * 60,
            max_ms=p50 * 100,
        )
        for phase, kind, rate, p50 in rows
    )


def _slices(
    chance: random.Random, duration_ms: float, gaps_ms: Sequence[float]
) -> tuple[Slice, ...]:
    return tuple(
        _slice(chance, index * SLICE_MS, gaps_ms) for index in range(int(duration_ms / SLICE_MS))
    )


def _slice(chance: random.Random, at_ms: float, gaps_ms: Sequence[float]) -> Slice:
    """Fewer and slower answers while there is no leader."""
    lost = sum(
        max(0.0, min(at_ms + SLICE_MS, _at(i) + gap) - max(at_ms, _at(i)))
        for i, gap in enumerate(gaps_ms)
    )
    acked = round(550 * (SLICE_MS - lost) / 1_000 * chance.uniform(0.97, 1.0))
    return Slice(
        at_ms=at_ms,
        acked=acked,
        failed=round(lost / 20),
        p50_ms=chance.uniform(1.6, 2.4) if acked else None,
        p99_ms=max(lost, chance.uniform(8, 16)) if acked else None,
    )


def _events(index: int, found: Failover) -> list[dict[str, Any]]:
    """Events of the supervisor for one leader's death and the next election."""
    dead, successor, at = NODES[index % 3], NODES[(index + 1) % 3], _at(index)
    campaign = at + (found.detect_ms or 0)
    elected = campaign + (found.elect_ms or 0)
    told: list[tuple[float, str, str, dict[str, Any]]] = [
        (at + 2, "node.exited", dead, {"reason": "killed", "signal": "SIGKILL"}),
        (at + 2, "leader.lost", dead, {"term": 4 + index, "cause": f"{dead} killed"}),
        (campaign, "raft.campaign", successor, {"term": 5 + index}),
        (elected, "leader.elected", successor, {"term": 5 + index}),
        (at + 2_400, "node.starting", dead, {}),
        (at + 2_460, "node.serving", dead, {"ms": 60.1}),
    ]
    return [
        {
            "seq": 100 + 10 * index + place,
            "ts": "2026-01-31T09:21:09.123Z",
            "t_ms": 9_000 + moment,
            "type": kind,
            "node": node,
            **facts,
            "at_ms": moment,
        }
        for place, (moment, kind, node, facts) in enumerate(told)
    ]


BAD = '</script><img src="http://x.invalid/a" onerror=alert(1)>|`x`\x00\x1b[2J\udc80\u202e'
"""Breaks out of markup, tables, terminals and encodings, wherever it is let."""


def hostile(events: int = 20) -> Report:
    """Keys, logs, names and findings that try to be more than text."""
    report = leader_kill()
    check = CheckResult(name=BAD, result="violated", findings=(BAD * 100,) * 50, note=BAD)
    injection = msgspec.structs.replace(report.injections[0], text=BAD, nodes=(BAD,))
    told = [
        {"type": f"x{i % 3}{BAD}", "at_ms": float(i), "node": BAD, BAD: BAD} for i in range(events)
    ]
    return msgspec.structs.replace(
        report,
        name=BAD,
        title=BAD,
        outcome="violated",
        exit_code=Outcome.VIOLATED,
        reasons=(BAD,) * 30,
        environment={"argv": BAD, BAD: [BAD]},
        plan=f"name: x\n```\n</pre>{BAD}\n",
        injections=(injection, *report.injections[1:]),
        windows=(msgspec.structs.replace(report.windows[0], client=BAD), *report.windows[1:]),
        checks=(check,),
        budget=(BudgetLine(name=BAD, limit=BAD, found=BAD, kept=False),),
        events=(*told, *report.events),
        services=(
            ServiceResult(
                name=BAD,
                outcome="died",
                reason=BAD,
                unavailable_max_ms=9.0,
                unavailable_total_ms=9.0,
                probes=9,
                failed=1,
                outages=(ServiceOutage(began_ms=1, ended_ms=None, error=BAD, log=(BAD,)),) * 20,
                log=(BAD, ""),
            ),
        ),
        logs={BAD: (BAD,) * 1_000},
    )
