"""Impossible steps are refused before the run. Steps that may work are not."""

from __future__ import annotations

import pytest

from conclave.node.faults.failpoint_list import POINTS
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.scenario.plan.validate import (
    refuse_unsupported,
    validate_drill,
    validate_new_cluster,
)
from conclave.tools.scenario.run.cluster import cluster_config

NAMES = ["n1", "n2", "n3"]


@pytest.mark.parametrize(
    ("steps", "said"),
    [
        ("{kill: n1}, {kill: n1}", "steps[1] kill n1: n1 has been down since steps[0]"),
        ("{pause: n1}, {kill: n1}", "steps[1] kill n1: n1 has been down since steps[0]"),
        ("{kill: all}, {pause: n2}", "steps[1] pause n2: n2 has been down since steps[0]"),
        ("{kill: n9}", "steps[0] kill n9: no node matches 'n9'"),
        ("{kill: fo(o}", "steps[0] kill fo(o: invalid selector 'fo(o'"),
        ("{wait: redy}", "steps[0] wait redy: invalid condition 'redy'"),
        ("{link: n1-n2}", "steps[0] link n1-n2: specify at least one fault for the link"),
        ("{link: {ways: client-n2, duplicate: 5%}}", "steps[0] link client-n2 duplicate 5%: --dup"),
        ("{slow: n1}", "steps[0] slow n1: specify what to slow down"),
        (
            "{kill: {nodes: n1, signal: STOP}}",
            "steps[0] kill n1 signal STOP: cannot kill with SIGSTOP",
        ),
        ("{transfer: n9}", "steps[0] transfer n9: no node matches 'n9'"),
        ("{partition: 'n1,n2/n2'}", "steps[0] partition n1,n2/n2: n2 is in two groups"),
        ("{expect: 'if true'}", "steps[0] expect if true: cannot parse the command"),
        ("{exec: 'if true'}", "steps[0] exec if true: cannot parse the command"),
        (
            "{failpoint: {point: no, nodes: n1, action: panic}}",
            "steps[0] failpoint no nodes n1 action panic: unknown failpoint 'no'",
        ),
        ("{repeat: 2, kill: n1}", "steps[0].steps[0] kill n1: n1 has been down"),
        (
            "{partition: n1/n2/n3}",
            "steps[0] partition n1/n2/n3: no group has a majority, so no write can succeed",
        ),
    ],
)
def test_impossible_step_is_refused(steps: str, said: str) -> None:
    drill = read_drill(f"steps: [{steps}]", "x.yaml", {})

    with pytest.raises(BadDrill) as caught:
        validate_drill(drill, NAMES)
    assert caught.value.message.startswith(said)


@pytest.mark.parametrize(
    "steps",
    [
        "{kill: n1}, start, {kill: n1}",
        "{kill: leader}, {kill: n1}",
        "{kill: {nodes: n1, restart_after: 1s}}, {sleep: 2s}, {kill: n1}",
        "{partition: minority}",
        "{partition: majority}",
        "{partition: {groups: n1/n2/n3, majority_lost: true}}",
        "{partition: {groups: n1/n2/n3, one_way: true}}",
        "{partition: ring}",
        "add, {kill: n4}",
        "add, {parallel: [{kill: n4}, {sleep: 1s}]}",
        "{parallel: [add, {sleep: 1s}]}, {kill: n4}",
        "{parallel: [{kill: n1}, {kill: n2}]}, {kill: n3}",
    ],
)
def test_possible_step_is_accepted(steps: str) -> None:
    validate_drill(read_drill(f"steps: [{steps}]", "x.yaml", {}), NAMES)


@pytest.mark.parametrize(
    ("step", "hint"),
    [
        ("link: n1-n2", "link: {ways: n1-n2, block: true}"),
        ("slow: n1", "slow: {nodes: n1, cpu: 20%}"),
        ("wait: new-leader", "one of: new leader, compacted, healthy, "),
    ],
)
def test_hint_uses_the_words_of_drill_files(step: str, hint: str) -> None:
    with pytest.raises(BadDrill) as caught:
        validate_drill(read_drill(f"steps: [{step}]", "x.yaml", {}), NAMES)

    assert hint in caught.value.hint


@pytest.mark.parametrize("size", [1, 2])
def test_wait_for_an_impossible_leader_is_refused(size: int) -> None:
    steps = "{kill: leader}, {wait: new leader}, start"
    drill = read_drill(f"steps: [{steps}]", "x.yaml", {})

    with pytest.raises(BadDrill, match=r"without a quorum: steps\[0\] leaves . of . node"):
        validate_drill(drill, NAMES[:size])
    validate_drill(drill, NAMES)


@pytest.mark.parametrize(
    ("steps", "said"),
    [
        ("{kill: [n1, n2]}, {wait: new leader}", "quorum: steps[0] leaves 1 of 3 nodes running"),
        ("{kill: majority}, {wait: leader}", "without a quorum"),
        ("{stop: followers}, {wait: ready}", "without a quorum"),
        ("{kill: leader}, {pause: any-follower}, {wait: converged}", "without a quorum"),
        ("{repeat: 2, steps: [{kill: leader}, {wait: new leader}]}", "without a quorum"),
        ("{kill: all}, {start: n1}, resume, heal, {wait: leader}", "without a quorum"),
        ("{partition: {groups: n1/n2/n3, majority_lost: true}}, {wait: ready}", "no group a quo"),
        ("{kill: any}, {wait: healthy}", "a node has been down since steps[0]"),
        ("{pause: any}, {wait: converged}", "a node has been paused since steps[0]"),
        ("{kill: n1}, {wait: node n1=running}", "n1 has been down since steps[0]"),
        ("{partition: minority}, {wait: converged}", "has been cut off since steps[0]"),
        ("{partition: n1}, {wait: healthy}", "has been cut off since steps[0]"),
        ("{wait: node n9=down}", "no node matches 'n9'"),
        ("{wait: compacted}", "no earlier step compacts"),
        ("{wait: {until: ready, for: 1m}}", "'for' is longer than 'timeout'"),
    ],
)
def test_wait_that_cannot_end_is_refused(steps: str, said: str) -> None:
    with pytest.raises(BadDrill) as caught:
        validate_drill(read_drill(f"steps: [{steps}]", "x.yaml", {}), NAMES)

    assert said in caught.value.message


@pytest.mark.parametrize(
    "steps",
    [
        "{kill: [leader, n2]}",
        "{pause: leader}, {kill: n1}",
        "{kill: all}, {start: [n1, n2]}",
        "{kill: majority}, {restart: down}",
        "{kill: n1}, {restart: n1}, {kill: n1}",
        "{pause: [n1, n2]}, heal, {pause: n1}",
        "{kill: majority}, {exec: ./repair.sh}",
        "{kill: {nodes: all, restart_after: 1s}}",
        "{kill: {nodes: all, restart_after: 0s}}",
        "{kill: {nodes: all, signal: WINCH}}",
        "{repeat: 1, kill: leader}",
        "add, add, {kill: [n1, n2]}",
        "{parallel: [[{kill: all}, {wait: leader}], [{sleep: 1s}, start]]}",
        "{partition: {groups: n1/n2/n3, majority_lost: true}}, heal",
        "{partition: {groups: n1/n2/n3, majority_lost: true, for: 1s}}",
    ],
)
def test_wait_for_a_possible_leader_is_accepted(steps: str) -> None:
    validate_drill(read_drill(f"steps: [{steps}, {{wait: leader}}]", "x.yaml", {}), NAMES)


def test_nodes_that_may_be_learners_do_not_count_against_the_quorum() -> None:
    drill = read_drill("steps: [{kill: [n2, n3]}, {wait: leader}]", "x.yaml", {})

    validate_drill(drill, NAMES, has_learners=True)
    with pytest.raises(BadDrill, match="without a quorum"):
        validate_drill(drill, NAMES)


def test_repeated_steps_are_walked_twice() -> None:
    drill = read_drill("repeat: 2\nsteps: [{kill: n1}]", "x.yaml", {})

    with pytest.raises(BadDrill, match="has been down"):
        validate_drill(drill, NAMES)


@pytest.mark.parametrize(
    ("step", "said"),
    [
        ("slow: {nodes: n1, fsync: 50ms}", "fsync faults"),
        ("slow: {nodes: n1, clock_rate: 1.1}", "clock_rate faults"),
        ("failpoint: {point: raft.before-save, nodes: n1, action: panic}", "failpoints"),
        ("kill: {nodes: n1, power_loss: true}", "power loss:"),
        ("link: {ways: n1-n2, corrupt: 5%}", "TCP repairs"),
        ("link: {ways: n1-n2, reorder: 5%}", "TCP repairs"),
        ("link: {ways: n1-n2, loss: 5%, count: 3}", "'count' without 'answer'"),
        ("link: {ways: client-n2, delay: 5ms}", "client-links"),
        ("repeat: 2, steps: [{slow: {nodes: n1, disk: full}}]", "disk faults"),
    ],
)
def test_step_that_a_real_etcd_never_supports_is_refused(step: str, said: str) -> None:
    drill = read_drill(f"steps: [{{{step}}}]", "x.yaml", {})

    with pytest.raises(BadDrill, match=said):
        refuse_unsupported(drill.steps, "steps", client_links=False)


def test_step_that_a_real_etcd_supports_is_accepted() -> None:
    steps = "{kill: n1}, {slow: {nodes: n2, cpu: 20%}}, {link: {ways: n1-n2, loss: 5%}}"
    drill = read_drill(f"steps: [{steps}]", "x.yaml", {})

    refuse_unsupported(drill.steps, "steps", client_links=False)


def validate_lost_response(keys: str, ways: str) -> None:
    text = (
        f"cluster: {{settings: {{engine: etcd}}}}\n"
        f"services: {{app: {{run: x, replicas: 2, {keys}}}}}\n"
        f"steps: [{{link: {{ways: '{ways}', answer: lost, count: 1}}}}]"
    )
    drill = read_drill(text, "x.yaml", {})
    assert drill.cluster is not None
    validate_new_cluster(drill, cluster_config(drill.cluster, "x"))


@pytest.mark.parametrize("ways", ["app-all", "app-2-n1"])
def test_real_etcd_loses_responses_to_a_traced_service(ways: str) -> None:
    validate_lost_response("", ways)


@pytest.mark.parametrize(("keys", "ways"), [("trace: false", "app-all"), ("", "client-all")])
def test_real_etcd_loses_no_response_without_a_trace(keys: str, ways: str) -> None:
    with pytest.raises(BadDrill, match="only for a traced service") as refused:
        validate_lost_response(keys, ways)

    assert "--trace" in refused.value.hint


def test_fault_is_no_setup() -> None:
    drill = read_drill("setup: [./prepare.sh, {kill: n1}]\nsteps: [start]", "x.yaml", {})

    with pytest.raises(BadDrill, match=r"setup\[1\]: only commands"):
        validate_drill(drill, NAMES)


@pytest.mark.parametrize(
    ("keys", "step", "said"),
    [
        ("replicas: 2", "transfer: db", "db is a service, but transfer requires a node"),
        ("replicas: 2", "wait: service db.leader=down", "no node matches 'db.leader'"),
        ("leads: {command: x}, budget: {two_leaders_max: 0s}", "start", "only one replica"),
    ],
)
def test_what_a_service_cannot_do_or_show_is_refused(keys: str, step: str, said: str) -> None:
    drill = read_drill(f"services: {{db: {{run: x, {keys}}}}}\nsteps: [{step}]", "x.yaml", {})

    with pytest.raises(BadDrill, match=said):
        validate_drill(drill, NAMES)


@pytest.mark.parametrize(
    "text",
    [
        "steps: [{partition: minority}, heal",
        "steps: [{partition: {groups: minority, for: 1s}}",
        "steps: [{partition: {groups: n1, one_way: true}}",
        "steps: [{partition: n1}, {kill: n1}",
        "steps: [{partition: client}",
        "workload: {rate: 0}\nsteps: [{partition: n1}",
    ],
)
def test_wait_for_a_possible_convergence_is_accepted(text: str) -> None:
    validate_drill(read_drill(f"{text}, {{wait: converged}}]", "x.yaml", {}), NAMES)


@pytest.mark.parametrize(
    ("step", "said"),
    [
        ("slow: {nodes: n2, cpu: 100%}", "'100%' must be less than 100%"),
        ("slow: {nodes: n2, clock_rate: 20}", "'20' must be at most 10"),
        ("pause: {nodes: n2, for: 0s}", "'for' must be longer than 0"),
        ("partition: {groups: n2, for: 0s}", "'for' must be longer than 0"),
        (
            f"failpoint: {{point: {next(iter(POINTS))}, nodes: n1, action: sleep, sleep: 0ms}}",
            "action: sleep, sleep: 200ms",
        ),
    ],
)
def test_wrong_value_is_explained_in_the_words_of_the_file(step: str, said: str) -> None:
    with pytest.raises(BadDrill) as caught:
        validate_drill(read_drill(f"steps: [{{{step}}}]", "x.yaml", {}), NAMES)

    assert said in f"{caught.value.message} {caught.value.hint}"
