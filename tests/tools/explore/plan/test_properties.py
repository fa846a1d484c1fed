"""How the user selects properties, and names their runs."""

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.model.properties import PROPERTIES
from conclave.tools.explore.plan.choice import read_choice, with_properties
from conclave.tools.explore.plan.planned_run import PlannedRun, read_name
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.report.origin import scenario_digest
from conclave.tools.scenario.errors import BadDrill
from tests.tools.explore.recorded import scenario_of

ON_ETCD = "services: {app: {run: app}}\nsteps: [exec: a]\n"
CONTROLLER = f"kubernetes: true\n{ON_ETCD}"
FIELD = "updates of Queue default/mine spec.size"


def chosen(keys="", faults=(), properties=(), only=(), text=CONTROLLER):
    choice = read_choice(only, faults)
    choice = choice.for_scenario(with_properties(scenario_of(text + keys), properties, choice))
    return tuple(choice.properties), bool(choice.whole_faults)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, ((), True)),
        ({"keys": "properties: all"}, (PROPERTIES, True)),
        ({"keys": "properties: all", "properties": ["none"]}, ((), True)),
        ({"properties": ["repair,alive"]}, (("alive", "repair"), True)),
        ({"faults": ["none"]}, (PROPERTIES, False)),
        ({"keys": "faults: none"}, (PROPERTIES, False)),
        ({"keys": "faults: none", "faults": ["crash"]}, ((), True)),
        ({"keys": "faults: all\nproperties: [quiet]", "faults": ["none"]}, (("quiet",), False)),
        ({"only": [FIELD]}, (("updates",), True)),
    ],
)
def test_options_replace_the_keys_of_the_file(given, expected):
    assert chosen(**given) == expected


@pytest.mark.parametrize(
    ("key", "option", "only", "is_choice"),
    [
        ("standard", [], [], True),
        ("all", [], [], False),
        ("standard", ["updates"], [], False),
        ("standard", [], [FIELD], False),
        ("all", ["standard"], [FIELD], True),
    ],
)
def test_choice_is_a_finding_if_its_property_is_named(key, option, only, is_choice):
    written = scenario_of(f"{CONTROLLER}properties: {key}")

    scenario = with_properties(written, option, read_choice(only, []))

    assert ("updates" in scenario.selection.with_choices) == is_choice


def test_each_name_has_a_row_in_the_table():
    assert BY_NAME.keys() == set(PROPERTIES)


def test_unknown_property_is_refused_with_the_one_that_was_meant():
    with pytest.raises(BadDrill, match="unknown property 'update'; did you mean 'updates'"):
        scenario_of(CONTROLLER + "properties: update")


def test_program_on_etcd_has_no_properties():
    with pytest.raises(BadRequest, match="properties need a controller"):
        chosen(faults=["none"], text=ON_ETCD)


@pytest.mark.parametrize(
    "name", ["alive in all steps", "quiet after step 2", "cleanup of Queue default/mine", FIELD]
)
def test_name_is_read_as_it_is_printed(name):
    assert str(PlannedRun(*read_name(name))) == name


def test_each_run_is_in_one_shard():
    choices = [
        read_choice([FIELD], [], (it, 3)).for_scenario(scenario_of(CONTROLLER)) for it in (1, 2, 3)
    ]

    assert sum(each.allows(PlannedRun(*read_name(FIELD))) for each in choices) == 1


def test_search_can_be_resumed_with_other_properties():
    digests = {scenario_digest(scenario_of(CONTROLLER + it)) for it in ("", "properties: all")}

    assert len(digests) == 1
