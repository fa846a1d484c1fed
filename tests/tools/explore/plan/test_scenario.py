"""A scenario is a drill without faults, or a program."""

import pytest

from conclave.tools.explore.plan.scenario import STEPS_MAX, from_one_shot, from_program
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.plan.step import Exec, Expect
from tests.tools.explore.recorded import APP, scenario_of

STEPS = "steps: [exec: a]\n"
REPLICAS = "services: {app: {run: ./app, replicas: 2}}\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (STEPS, "has no services"),
        (STEPS + "services: {app: {container: db}}", "service app is a container"),
        (STEPS + "services: {app: {}}", "service app has no 'run'"),
        (APP + "steps: [kill: app]", "cannot have the step 'kill app'"),
        (APP + "steps: [restart: n1]", "cannot have the step 'restart n1'"),
        (APP + "steps: [start]", "cannot have the step 'start'"),
        (APP + "steps: [{repeat: 2, steps: [compact]}]", "cannot have the step 'compact'"),
        (APP + "steps: [parallel: [{exec: a}, {pause: app}]]", "cannot have the step 'pause app'"),
        (APP + "steps: [{at: 1s, steps: [exec: a]}]", "cannot have the step 'at'"),
        (APP + f"steps: [{{repeat: {STEPS_MAX + 1}, steps: [exec: a]}}]", "at most 1000 steps"),
        (APP + "steps: [exec: 'if true']", "cannot parse the command"),
    ],
)
def test_drill_is_refused(text, message):
    with pytest.raises(BadDrill, match=message):
        scenario_of(text)


def test_repeated_steps_are_written_out():
    scenario = scenario_of(APP + "repeat: 2\nsteps: [{repeat: 2, steps: [exec: a]}, expect: b]")

    assert [step.command for step in scenario.drill.steps] == list("aabaab")


def test_steps_may_stop_and_start_replicas():
    scenario = scenario_of(REPLICAS + "steps: [stop: app-1, start: app-1, restart: app]")

    assert len(scenario.drill.steps) == 3
    assert scenario.owners == {"app-1": "app", "app-2": "app"}


def test_load_and_probes_are_named_as_unused():
    services = "services: {app: {run: ./app, probe: {command: 'true'}}}\n"

    scenario = scenario_of(services + STEPS + "workload: {writers: 1}")

    assert scenario.unused == ("workload", "services.app.probe")
    assert scenario.drill.services["app"].probe is None


def test_cluster_has_one_node_unless_the_file_says_otherwise():
    given = scenario_of(APP + STEPS + "cluster: {nodes: 3}", engine="etcd").drill.cluster

    assert scenario_of(APP + STEPS).drill.cluster.nodes == 1
    assert (given.nodes, given.settings) == (3, {"engine": "etcd"})


def test_program_with_a_port_is_ready_when_it_listens():
    plain, server = (
        from_program(ServicePlan(run=run), {"the scenario": Exec(command="a")}, {})
        for run in ("./app", "./app {port}")
    )

    assert plain.drill.services["app"].ready is None
    assert server.drill.services["app"].ready.tcp == "127.0.0.1:{port}"


def test_program_that_exits_runs_twice():
    scenario = from_one_shot(ServicePlan(run="./migrate"), {}, check=Expect(command="a"))

    titles = [scenario.title_of(number) for number in range(4)]
    assert titles == ["setup", "the first run", "the second run", "the expectation"]
    assert (scenario.is_one_shot, scenario.drill.services["app"].restart) == (True, "never")
