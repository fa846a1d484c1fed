"""The table of methods, and the refusals of clusters that lack a method's capability."""

import ast
from pathlib import Path

import pytest
import yaml

from conclave.cluster.management.methods import METHODS, check_permitted, permitted_hint, refused_in
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED, OWN, TARGET
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import DEFRAG, FREE_SPACE_HINT, LARGER_QUOTA

ROOT = Path(__file__).parents[3]
KINDS = (OWN, TARGET, OBSERVED, MAINTAINED)


def permitted(kind):
    return {name for name, method in METHODS.items() if method.is_permitted(kind)}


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
        ("conclave health; conclave alarm list", [], []),
        ("conclave start n1, or conclave resume paused", ["start", "resume"], ["resume"]),
        (f"conclave compact && {DEFRAG}", ["compact", "defrag"], []),
        (LARGER_QUOTA, ["reconfigure"], ["reconfigure"]),
    ],
)
def test_refused_commands_are_found_in_a_hint(hint, observed, maintained):
    assert refused_in(hint, OBSERVED) == observed
    assert refused_in(hint, MAINTAINED) == maintained


@pytest.mark.parametrize("kind", KINDS)
def test_no_error_of_the_supervisor_keeps_a_refused_command(kind):
    """Any text of its source may be the hint of an error."""
    trees = (ast.parse(path.read_text()) for path in (ROOT / "cluster/management").rglob("*.py"))
    texts = (e.value for tree in trees for e in ast.walk(tree) if isinstance(e, ast.Constant))
    hints = {each for each in texts if isinstance(each, str) and "conclave " in each}

    assert "conclave start down" in hints
    for hint in (*hints, FREE_SPACE_HINT, LARGER_QUOTA):
        assert refused_in(permitted_hint(hint, "prod", kind), kind) == [], hint


def test_hint_for_maintenance_begins_with_the_permission():
    hint = permitted_hint("conclave compact", "prod", OBSERVED)

    assert hint == "conclave connect prod --allow-maintenance, then conclave compact"


def test_alerts_name_only_commands_that_every_cluster_permits():
    groups = yaml.safe_load((ROOT / "docs/observability/alerts.yml").read_text())["groups"]
    steps = {e["alert"]: e["annotations"]["next"] for group in groups for e in group["rules"]}

    refused = {name for name, step in steps.items() if refused_in(step, OBSERVED)}

    assert refused == {"ConclaveFaultForgotten"}  # a connected cluster has no injected faults
