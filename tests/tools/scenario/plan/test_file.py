"""Drill files are read, written, and refused with a clear error."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Budget, ClusterPlan, Drill, Steady, Workload
from conclave.tools.scenario.plan.file import describe_step, load_drill, read_drill, write_drill
from conclave.tools.scenario.plan.step import (
    At,
    Every,
    Heal,
    Kill,
    Link,
    Parallel,
    Partition,
    Pause,
    Repeat,
    Resume,
    Sleep,
    Slow,
    Start,
    Step,
    Wait,
)
from tests.support import datadriven
from tests.support.saved_text import SAVED_YAML

ERRORS = Path(__file__).with_name("testdata") / "errors.txt"
WHOLE = """
schema: conclave/drill.v1
name: tour
title: All that a file can say
cluster: {nodes: 5, settings: {election-timeout: 300ms}}
seed: 42
workload: {writers: 2, rate: 300/s, value: 1KiB}
steady: {for: 1s, write_p99_max: 25ms}
repeat: 2
steps:
  - kill: leader
  - wait: {until: new leader, timeout: 3s}
  - start
  - {at: 10s, pause: {nodes: [n1, any-follower], for: 2s}}
  - repeat: 3
    sleep: 1s
  - every: 3s..8s
    for: 1m
    steps:
      - partition: n1/n2,n3
      - heal:
  - parallel:
      - partition: ring
      - [sleep: 250ms, link: {ways: n1:n2, loss: 5%, rate: 1MB/s}]
  - slow: {nodes: n2, cpu: 20%, clock: -5s, clock_rate: 1.1}
always: [resume, heal, start]
budget: {unavailable_max: 1.5s, failed_max: 5%, elections_max: 2}
"""


def errors_of(text: str, **variables: str) -> str:
    """Return the error message of a file with this text."""
    with pytest.raises(BadDrill) as caught:
        read_drill(text, "x.yaml", variables)
    assert caught.value.exit_code == 2
    return caught.value.message


def test_file_says_everything() -> None:
    assert read_drill(WHOLE, "x.yaml", {}) == Drill(
        name="tour",
        title="All that a file can say",
        cluster=ClusterPlan(nodes=5, settings={"election-timeout": "300ms"}),
        seed=42,
        workload=Workload(writers=2, rate=300, value_bytes=1024),
        steady=Steady(for_ms=1_000, write_p99_max_ms=25),
        repeat=2,
        steps=(
            Kill(nodes=("leader",)),
            Wait(until="new leader", timeout_ms=3_000),
            Start(),
            At(at_ms=10_000, steps=(Pause(nodes=("n1", "any-follower"), for_ms=2_000),)),
            Repeat(times=3, steps=(Sleep(for_ms=1_000),)),
            Every(
                least_ms=3_000,
                most_ms=8_000,
                for_ms=60_000,
                steps=(Partition(groups=(("n1",), ("n2,n3",))), Heal()),
            ),
            Parallel(
                branches=(
                    (Partition(shape="ring"),),
                    (Sleep(for_ms=250), Link(ways=("n1:n2",), loss=0.05, rate_bytes=1_000_000)),
                )
            ),
            Slow(nodes=("n2",), cpu=0.2, clock_ms=-5_000, clock_rate=1.1),
        ),
        always=(Resume(), Heal(), Start()),
        budget=Budget(unavailable_max_ms=1_500, failed_max=0.05, elections_max=2),
    )


def test_file_name_is_the_drills() -> None:
    assert read_drill("steps: [heal]", "my-drill.yaml", {}).name == "my-drill"


def test_written_drill_reads_the_same() -> None:
    drill = read_drill(WHOLE, "x.yaml", {})

    assert read_drill(write_drill(drill), "y.yaml", {}) == drill


@pytest.mark.parametrize(
    ("text", "step"),
    [
        ("ready", Wait(until="ready")),
        ("{converged: true, timeout: 5s}", Wait(until="converged", timeout_ms=5_000)),
        ("{leader: new}", Wait(until="new leader")),
        ("{until: term>7, for: 1s}", Wait(until="term>7", for_ms=1_000)),
    ],
)
def test_condition_may_be_a_key(text: str, step: Wait) -> None:
    assert read_drill(f"steps: [{{wait: {text}}}]", "x.yaml", {}).steps == (step,)


def test_variables_come_from_outside() -> None:
    drill = read_drill("steps: [{kill: '${WHO}'}]", "x.yaml", {"WHO": "n2"})

    assert drill.steps == (Kill(nodes=("n2",)),)


def test_errors_name_line_and_key(rewrite: bool) -> None:
    def said(step: datadriven.Step) -> str:
        return errors_of(step.command.replace("\\n", "\n"))

    datadriven.run(ERRORS, said, rewrite=rewrite)


def test_deep_nesting_is_refused() -> None:
    text = "steps: " + "[" * 5_000 + "]" * 5_000

    assert errors_of(text) == "x.yaml:1: the document is nested deeper than 50 levels"


def test_name_is_that_of_a_folder() -> None:
    assert "must not contain '/' or start with '.'" in errors_of("name: ../../x\nsteps: heal")


def test_absent_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(BadDrill, match=r"cannot read .*x\.yaml: No such file"):
        load_drill(tmp_path / "x.yaml")


@pytest.mark.parametrize(
    ("step", "text"),
    [
        (Kill(nodes=("leader",)), "kill leader"),
        (Link(ways=("all",), delay_ms=20, loss=0.05), "link all delay 20ms loss 5%"),
        (Partition(groups=(("n1",), ("n2", "n3")), for_ms=5_000), "partition n1/n2,n3 for 5s"),
        (Partition(groups=(("n1",),), one_way=True), "partition n1 one_way"),
        (Heal(), "heal"),
        (Start(nodes=("n2",), wait=False), "start n2 wait false"),
    ],
)
def test_step_in_one_line(step: Step, text: str) -> None:
    assert describe_step(step) == text


@pytest.mark.parametrize("form", SAVED_YAML)
def test_drill_is_the_same_in_every_form_in_which_editors_save_it(
    tmp_path: Path, form: str
) -> None:
    path = tmp_path / "tour.yaml"
    path.write_bytes(SAVED_YAML[form](WHOLE))

    assert load_drill(path) == read_drill(WHOLE, "tour.yaml", {})


def test_drill_in_a_legacy_encoding_is_refused_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "tour.yaml"
    path.write_bytes("steps: [heal]\ntitle: für".encode("latin-1"))

    with pytest.raises(BadDrill, match=r"tour.yaml:2: the file is not UTF-8"):
        load_drill(path)
