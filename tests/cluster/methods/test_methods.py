"""The table of methods, and the refusals of clusters that lack a method's capability."""

from pathlib import Path
from typing import is_typeddict

import pytest
import yaml

from conclave.cluster.methods.table import METHODS, check_permitted, permitted_hint, refused_in
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED, OWN, TARGET
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import (
    DEFRAG,
    FREE_SPACE_HINT,
    LARGER_QUOTA,
    command,
    either,
    then,
)
from tests.support.hints import commands_in

ROOT = Path(__file__).parents[3]
KINDS = (OWN, TARGET, OBSERVED, MAINTAINED)


def permitted(kind):
    return {name for name, method in METHODS.items() if method.is_permitted(kind)}


def test_each_result_is_a_typed_dict():
    assert [name for name, method in METHODS.items() if not is_typeddict(method.result)] == []


def test_local_cluster_has_all_methods():
    assert permitted(OWN) == METHODS.keys() - {"plan"}


def test_permission_for_maintenance_adds_only_maintenance():
    added = {"compact", "defrag", "alarm.disarm", "transfer", "restart", "kv.restore"}
    added |= {"start", "replace", "recover", "snapshot.restore", "install", "plan"}
    added |= {"repair.pause", "repair.resume"}

    assert permitted(MAINTAINED) ^ permitted(OBSERVED) == added


@pytest.mark.parametrize("kind", KINDS)
def test_each_refusal_names_a_next_step(kind):
    for name in METHODS.keys() - permitted(kind):
        with pytest.raises(BadRequest) as refused:
            check_permitted(name, "prod", kind)
        assert refused.value.hint


@pytest.mark.parametrize(
    ("hint", "observed", "maintained"),
    [
        (then(command("health"), command("alarm.list")), [], []),
        (
            either(command("start", "n1"), command("resume", "paused")),
            ["start", "resume"],
            ["resume"],
        ),
        (then(command("compact"), DEFRAG), ["compact", "defrag"], []),
        (LARGER_QUOTA, ["reconfigure"], ["reconfigure"]),
    ],
)
def test_refused_commands_are_found_in_a_hint(hint, observed, maintained):
    assert refused_in(hint, OBSERVED) == observed
    assert refused_in(hint, MAINTAINED) == maintained


@pytest.mark.parametrize("kind", KINDS)
def test_no_hint_keeps_a_refused_command(kind):
    for hint in (*map(command, METHODS), FREE_SPACE_HINT, LARGER_QUOTA):
        assert refused_in(permitted_hint(hint, kind), kind) == [], hint


def test_hint_for_maintenance_begins_with_the_permission():
    hint = permitted_hint(command("compact"), OBSERVED).on("prod")

    assert str(hint) == "conclave connect prod --allow-maintenance, then conclave compact -c prod"


def test_alerts_name_only_commands_that_every_cluster_permits():
    groups = yaml.safe_load((ROOT / "docs/observability/alerts.yml").read_text())["groups"]
    steps = {e["alert"]: e["annotations"]["next"] for group in groups for e in group["rules"]}

    refused = {name for name, step in steps.items() if refused_in(commands_in(step), OBSERVED)}

    assert refused == {"ConclaveFaultForgotten"}  # a connected cluster has no injected faults
