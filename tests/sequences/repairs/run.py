"""Runs one case: starts a cluster, causes the faults, gives no command, and checks the outcome."""

from __future__ import annotations

import random
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.repair.unattended import EXTERNAL_WAIT_S, WAIT_S
from conclave.node.client.etcd_client import ClientError
from conclave.node.proto import rpc
from tests.sequences.blind.clients import ordinary_load, running
from tests.sequences.blind.cluster import SMALL_QUOTA_BYTES
from tests.sequences.repairs import faults
from tests.sequences.repairs.cluster import Cluster, started
from tests.sequences.repairs.plan import OF_MEMBERS, OF_SPACE, ROWS, Case
from tests.sequences.repairs.writer import Writer
from tests.support.conclave_process import ConclaveHome

REPAIR_S = 150.0
CALM_S = 3.0
"""A repaired cluster stays so for this long. An altered member looks well at first."""
GAP_S_MAX = 10.0
"""A step that stops all writes for longer has made it worse."""


@dataclass
class Result:
    case: Case
    seconds: float | None = None
    """From the fault to the end of the problem, or to the alert; None = that did not come."""
    steps: list[str] = field(default_factory=list)
    harms: list[str] = field(default_factory=list)
    gap_s: float = 0.0
    note: str = ""
    events: list[dict] = field(default_factory=list)

    def __str__(self) -> str:
        case, took = self.case, "FAILED" if self.seconds is None else f"{self.seconds:.1f} s"
        killed = {"supervisor": case.kills_supervisor, "leader": case.kills_leader}
        methods = " + ".join([*case.methods, *(name for name in killed if killed[name])])
        words = [f"{case.seed:5} {case.cluster:9} {case.members} {methods:30} {took:>7}"]
        words += [", ".join(self.steps), *(f"HARM: {each}" for each in self.harms), self.note]
        return "  ".join(filter(None, words))


@contextmanager
def _cluster(case: Case, program: str) -> Iterator[Cluster]:
    with (
        tempfile.TemporaryDirectory(prefix="repair-") as directory,
        closing(ConclaveHome(Path(directory))) as home,
        started(case, home, program) as cluster,
    ):
        yield cluster


def run_case(case: Case, program: str = "") -> Result:
    result = Result(case)
    try:
        with _cluster(case, program) as cluster:
            try:
                _observe(cluster, result)
            finally:
                result.events = cluster.events("")
            if "Traceback" in (log := cluster.log()):
                result.harms.append(f"the supervisor has a defect: {log[-1500:]}")
    except Exception as error:
        result.seconds, result.note = None, f"{result.note} {type(error).__name__}: {error}".strip()
    return result


def run_healthy(case: Case, minutes: float, program: str = "") -> Result:
    """Any step or alert is a harm."""
    with _cluster(case, program) as cluster:
        with running(ordinary_load([*cluster.endpoints.values()], 30)):
            time.sleep(60 * minutes)
        unwell = [e for e in cluster.events("health.") if e["type"] != "health.healthy"]
        note = f"{len(unwell)} times not healthy, {len(cluster.events('leader.elected'))} elections"
        return Result(case, 60 * minutes, harms=[*map(str, cluster.events("repair."))], note=note)


def _observe(cluster: Cluster, result: Result) -> None:
    case, writer = result.case, Writer(cluster)
    with cluster.at() as client:
        client.put(rpc.PutRequest(key=b"/secret", value=faults.RIGHT))
    with running(writer.loops):
        time.sleep(CALM_S)
        with ExitStack() as slowness:
            victims, slow = _cause(cluster, case, slowness)
            began_s = time.time()
            if case.kills_supervisor:
                _await(lambda: bool(cluster.events("repair.started")), 0.0)
                time.sleep(random.Random(case.seed).choice((0.0, 0.05, 0.2, 1.0)))
                cluster.restart_supervisor()
            if case.kills_leader:
                _kill_leader(cluster, victims)
            ended_s = _await(lambda: _has_ended(cluster, case, victims, slow), CALM_S)
            result.note = "" if ended_s else _state(cluster)
        if ended_s and slow and not _await(lambda: _is_healthy(cluster), 0.0):
            ended_s, result.note = None, _state(cluster)
    result.seconds = ended_s and max(0.0, ended_s - began_s)
    _check(cluster, result, writer, victims)


def _cause(cluster: Cluster, case: Case, slowness: ExitStack) -> tuple[dict[str, str], str]:
    """Return the method for each member that has exited, and the slow leader; "" = none."""
    chance, leader = random.Random(case.seed), cluster.client.leader()["name"]
    slowing = [each for each in case.methods if each in ROWS["leader"]]
    names = [name for name in cluster.endpoints if name != leader or not slowing]
    chance.shuffle(names)
    ending = [each for each in case.methods if each in OF_MEMBERS]
    if case.methods[0].endswith("-majority"):
        ending *= case.members // 2 + 1
    for method in OF_SPACE.intersection(case.methods):
        faults.fill(cluster, method)
    for method in slowing:
        slowness.enter_context(faults.slow_down(cluster.pid(leader), method, chance))
    faults.hit_members(cluster, victims := dict(zip(names, ending, strict=False)), chance)
    return victims, leader * bool(slowing)


def _kill_leader(cluster: Cluster, victims: dict[str, str]) -> None:
    """Kill it during the replacement, and add it to the victims."""

    def has_left() -> bool:
        return not cluster.first_ids <= {each["id"] for each in cluster.client.status()["nodes"]}

    assert _await(has_left, 0.0), "no member was removed"
    leader = cluster.client.status()["leader"]
    name = next(e for e in (leader, *cluster.endpoints) if e is not None and e not in victims)
    faults.hit_members(cluster, {name: "kill"}, random.Random())
    victims[name] = "kill"


def _await(holds: Callable[[], bool], for_s: float) -> float | None:
    """Return since when a condition has held, once that is long enough; None = it never was."""
    end_s, since_s = time.time() + REPAIR_S, None
    while time.time() < end_s:
        since_s = (since_s or time.time()) if holds() else None
        if since_s and time.time() - since_s >= for_s:
            return since_s
        time.sleep(0.02 if not for_s else 0.25)
    return None


def _is_healthy(cluster: Cluster, but: str = "") -> bool:
    """A member that is still slow may be late."""
    with suppress(ClusterError):
        health = cluster.client.status()["health"]
        reasons = [e for e in health["reasons"] if e["member"] != but or e["code"] == "down"]
        return not reasons and not [e for e in health["warnings"] if e["code"] != "disk-low"]
    return False


def _has_ended(cluster: Cluster, case: Case, victims: dict[str, str], slow: str) -> bool:
    if case.needs_person:
        warnings = cluster.client.status()["health"]["warnings"]
        return any(each["code"] == "repair-abandoned" for each in warnings)
    if not _is_healthy(cluster, but=slow) or cluster.client.status()["leader"] in (None, slow):
        return False
    if OF_SPACE.intersection(case.methods) and not _has_room(cluster):
        return False
    gone = {e.get("node") for e in cluster.events("member.removed") + cluster.events("change.fin")}
    return all(name in gone for name, method in victims.items() if method in ROWS["store"])


def _has_room(cluster: Cluster) -> bool:
    """The supervisor may not have seen the size yet, so its health is no proof."""
    with suppress(ClientError), cluster.at() as client:
        return client.status().dbSize < 0.8 * SMALL_QUOTA_BYTES
    return False


def _state(cluster: Cluster) -> str:
    status = cluster.client.status()
    texts = [e["text"] for e in (*status["health"]["reasons"], *status["health"]["warnings"])]
    causes = [f"{each['summary']} {each['details']}" for each in status["causes"]]
    return f"leader {status['leader']}; {'; '.join([*texts, *causes])}"


def _check(cluster: Cluster, result: Result, writer: Writer, victims: dict[str, str]) -> None:
    case, harms, begun = result.case, result.harms, cluster.events("repair.started")
    result.steps = [f"{each['action']} {each.get('node', '')}".strip() for each in begun]
    result.steps += [f"({each['reason'][:100]})" for each in cluster.events("repair.failed")]
    for step in begun:
        if not _is_justified(step["action"], step.get("node", ""), case, victims):
            harms.append(f"a needless step: {step}")
    if begun and not case.kills_supervisor and not case.needs_person:
        first_s = datetime.fromisoformat(begun[0]["ts"]).timestamp()
        result.gap_s = writer.longest_gap_s(first_s, time.time())
        waits_s = EXTERNAL_WAIT_S if case.cluster == "connected" else WAIT_S
        gap_s_max = GAP_S_MAX + (waits_s if case.kills_leader else 0.0)
        if result.gap_s > gap_s_max and OF_SPACE.isdisjoint(case.methods):
            harms.append(f"no write for {result.gap_s:.1f} s")
    if result.seconds is None or case.methods[0] == "lose-majority":
        return
    if (voters := cluster.client.status()["quorum"]["voters"]) != case.members:
        harms.append(f"{voters} voters are left")
    for name in cluster.endpoints:
        with cluster.at(name) as client:
            value = client.range(rpc.RangeRequest(key=b"/secret")).kvs[0].value
        if (lost := writer.lost_at(name)) or value != faults.RIGHT:
            harms.append(f"{name} has {value!r}, and lacks {lost} acknowledged writes")


def _is_justified(action: str, node: str, case: Case, victims: dict[str, str]) -> bool:
    if action == "start":
        return node in victims
    if action == "replace":
        return victims.get(node) in ROWS["store"]
    return not {*case.methods}.isdisjoint(ROWS["leader" if action == "transfer" else "space"])
