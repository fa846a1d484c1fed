"""Steps on a real supervisor with small nodes."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from random import Random
from threading import Timer

import pytest

from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.run.script import RecordingClient
from conclave.tools.scenario.errors import ExecFailed, StepFailed
from conclave.tools.scenario.plan.step import (
    At,
    Every,
    Exec,
    Expect,
    Kill,
    Parallel,
    Partition,
    Pause,
    Repeat,
    Restart,
    Resume,
    Sleep,
    Start,
    Step,
    Wait,
    step_name,
)
from conclave.tools.scenario.run.perform import Performer, Stopped
from tests.support.cluster_daemon import Daemon

LONG_MS = 600_000.0


@pytest.fixture(scope="module")
def shared(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """A supervisor with three nodes."""
    with Daemon(tmp_path_factory.mktemp("perform"), nodes=3) as running:
        yield running


@pytest.fixture
def daemon(shared: Daemon) -> Daemon:
    """The same supervisor, with all nodes running."""
    return shared.repair()


def performer_of(daemon: Daemon, lifetime_ms: float = LONG_MS) -> Performer:
    """Return a performer for the supervisor's cluster."""
    return Performer(daemon.client, lambda: time.monotonic() * 1e3, lambda _: None, lifetime_ms)


def test_random_selectors_follow_the_seed(daemon: Daemon) -> None:
    steps = (Repeat(times=3, steps=(Kill(nodes=("any",)), Start())),)

    first, second = [performer_of(daemon).perform(steps, Random(7)) for _ in range(2)]

    killed = [step.nodes for step in first if isinstance(step, Kill)]
    assert [step_name(step) for step in first] == ["kill", "start"] * 3
    assert all(nodes[0] in ("n1", "n2", "n3") for nodes in killed)
    assert first == second


def test_choices_of_a_program_are_written_out(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(daemon.runtime))
    performer = performer_of(daemon)
    client = RecordingClient(daemon.client.name, performer, Random(1))

    paused = client.pause(["any"])["done"]
    client.partition([["minority"]])
    client.heal()

    pause, partition = [done.step for done in performer.done_steps][:2]
    assert pause == Pause(nodes=tuple(paused))
    assert isinstance(partition, Partition)
    assert partition.groups[0][0] in {"n1", "n2", "n3"}


def test_roles_are_not_resolved(daemon: Daemon) -> None:
    done = performer_of(daemon).perform((Pause(nodes=("followers",)), Resume()), Random(1))

    assert done == [Pause(nodes=("followers",)), Resume()]


def test_random_pauses_are_written_out(daemon: Daemon) -> None:
    step = Every(least_ms=10, most_ms=40, for_ms=200, steps=(Wait(until="ready"),))

    done = performer_of(daemon).perform((step, At(at_ms=1, steps=(Start(),))), Random(3))

    assert isinstance(done[0], Sleep)
    assert 10 <= done[0].for_ms <= 40
    assert done[-1] == At(at_ms=1, steps=(Start(),))


def test_branches_run_in_parallel(daemon: Daemon) -> None:
    # Each branch waits for the effect of the other one.
    waiting: tuple[Step, ...] = (Wait(until="node n1=paused"), Pause(nodes=("n2",)))
    acting: tuple[Step, ...] = (Pause(nodes=("n1",)), Wait(until="node n2=paused"))
    performer = performer_of(daemon)

    done = performer.perform((Parallel(branches=(waiting, acting)),), Random(1))

    assert done == [Parallel(branches=(waiting, acting))]
    assert {deed.nodes for deed in performer.done_steps} == {("n1",), ("n2",)}


def test_step_without_effect_fails(daemon: Daemon) -> None:
    with pytest.raises(StepFailed, match="kill n1: the step had no effect: n1 is exited"):
        performer_of(daemon).perform((Kill(nodes=("n1",)), Kill(nodes=("n1",))), Random(1))


def test_failed_branch_stops_the_others(daemon: Daemon) -> None:
    failing = (Wait(until="term>999999", timeout_ms=1),)
    sleeping = (Sleep(for_ms=LONG_MS), Kill(nodes=("n1",)))

    with pytest.raises(StepFailed, match="term>999999"):
        performer_of(daemon).perform((Parallel(branches=(failing, sleeping)),), Random(1))
    assert daemon.events("node.signalled") == []


@pytest.mark.parametrize(
    "step", [Exec(command="exit 3"), Wait(until="term>999999", timeout_ms=1), Kill(nodes=("n9",))]
)
def test_failed_step_is_kept_for_a_replay(daemon: Daemon, step: Step) -> None:
    performer = performer_of(daemon)

    with pytest.raises(ClusterError):
        performer.perform((Repeat(times=2, steps=(Sleep(for_ms=1), step)),), Random(1))

    assert performer.failed_step is not None
    assert performer.failed_step.steps == (step,)


def test_expect_is_repeated_until_it_succeeds(daemon: Daemon, tmp_path: Path) -> None:
    count = tmp_path / "count"
    step = Expect(command=f"echo >> {count}; wc -l < {count} | grep -x 3", timeout_ms=LONG_MS)
    performer = performer_of(daemon)

    assert performer.perform((step,), Random(1)) == [step]
    assert [done.output for done in performer.done_steps] == ["3"]


def test_expect_fails_with_the_last_error_that_was_not_a_timeout(
    daemon: Daemon, tmp_path: Path
) -> None:
    tried = tmp_path / "tried"
    command = f"[ -e {tried} ] && exec sleep 600; : > {tried}; echo 9 orders; exit 3"
    step, performer = Expect(command=command, timeout_ms=3_000), performer_of(daemon)

    with pytest.raises(ExecFailed, match=r"did not succeed within 3 s: exit code 3: 9 orders$"):
        performer.perform((step,), Random(1))

    assert performer.failed_step is not None
    assert performer.failed_step.steps == (step,)


@pytest.mark.parametrize(
    "step",
    [
        Expect(command="sleep 600", timeout_ms=100),
        Exec(command="sleep 600", timeout_ms=100, allow_failure=True),
    ],
)
def test_command_that_hangs_fails(daemon: Daemon, step: Step) -> None:
    with pytest.raises(ExecFailed, match=r"killed after 0\.1 s"):
        performer_of(daemon).perform((step,), Random(1))


def test_command_that_may_fail_runs_once(daemon: Daemon, tmp_path: Path) -> None:
    count, performer = tmp_path / "count", performer_of(daemon)
    step = Exec(command=f"echo >> {count}; echo no; exit 3", allow_failure=True)

    performer.perform((step,), Random(1))

    assert count.read_text() == "\n"
    assert [done.output for done in performer.done_steps] == ["exit code 3: no (allowed to fail)"]


@pytest.mark.parametrize("command", ["false", "sleep 600"])
def test_stop_interrupts_an_expect(daemon: Daemon, command: str) -> None:
    performer = performer_of(daemon)
    Timer(0.2, performer.stop).start()

    with pytest.raises(Stopped):
        performer.perform((Expect(command=command, timeout_ms=LONG_MS),), Random(1))

    assert performer.failed_step is None


def test_stop_interrupts_a_sleep(daemon: Daemon) -> None:
    performer = performer_of(daemon)
    Timer(0.05, performer.stop).start()

    with pytest.raises(Stopped):
        performer.perform((Sleep(for_ms=LONG_MS), Kill(nodes=("n1",))), Random(1))


def test_fault_ends_with_its_lifetime(daemon: Daemon) -> None:
    performer_of(daemon, lifetime_ms=0).perform((Pause(nodes=("n2",)),), Random(1))

    daemon.until("node.resumed")


def test_wait_for_compaction_needs_a_compaction(daemon: Daemon) -> None:
    with pytest.raises(StepFailed, match="no earlier step has run a compaction"):
        performer_of(daemon).perform([Wait(until="compacted")], Random(1))


def test_restart_of_a_dead_node_does_not_wait_for_another_leader(daemon: Daemon) -> None:
    performer, elected = performer_of(daemon), Wait(until="new leader", timeout_ms=20_000.0)
    steps = Kill(nodes=("leader",)), elected, Restart(nodes=("down",)), Restart(nodes=("down",))

    performer.perform((*steps, elected), Random(1))

    assert [done.is_fault for done in performer.done_steps] == [True, False, False]


@pytest.mark.parametrize(
    "step",
    [Exec(command="./missing.sh"), Exec(command="/"), Expect(command="nosuchcmd", timeout_ms=300)],
)
def test_command_that_cannot_be_run_is_a_mistake(daemon: Daemon, step: Step) -> None:
    performer = performer_of(daemon)

    with pytest.raises(StepFailed, match=r"could not be run: .*exit code 12[67]"):
        performer.perform((step,), Random(1))

    assert performer.failed_step is not None


def test_signal_that_ends_no_process_is_sent_and_is_not_a_fault(daemon: Daemon) -> None:
    performer = performer_of(daemon)

    performer.perform((Kill(nodes=("n1",), signal="WINCH"),), Random(1))

    assert [done.is_fault for done in performer.done_steps] == [False]


def test_wait_for_a_new_leader_times_out_in_these_words(daemon: Daemon) -> None:
    steps = (Pause(nodes=("all",)), Wait(until="new leader", timeout_ms=50))

    with pytest.raises(StepFailed, match="no new leader was elected within 50"):
        performer_of(daemon).perform(steps, Random(1))
