"""Steps that lose data are refused where they cannot work."""

import pytest

from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.data_loss import compacts, has_data_loss
from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.scenario.plan.validate import validate_drill

LOSE = "{kill: {nodes: n1, lose_disk: true}}"


def drill_of(text):
    return read_drill(text, "x.yaml", {})


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("steps: [restore]", "no earlier step takes this snapshot"),
        ("steps: [{snapshot: a}, {restore: b}]", "no earlier step takes this snapshot"),
        (f"steps: [{LOSE}, start]", "cannot start again without its disk"),
        ("steps: {kill: {nodes: n1, lose_disk: true, restart_after: 0}}", "cannot restart"),
        ("steps: {kill: {nodes: n1, lose_disk: true, rolling: true}}", "cannot restart"),
        ("steps: {kill: {nodes: n1, lose_disk: true, signal: TERM}}", "requires SIGKILL"),
        ("services: {a: {}}\nsteps: {kill: {nodes: a, lose_disk: true}}", "only to nodes"),
        ("steps: [heal]\nalways: [recover]", "not allowed in 'always'"),
        (f"steps: [heal]\nsetup: [{LOSE}]", "allowed in 'setup'"),
    ],
)
def test_impossible_drill_is_refused(text, reason):
    with pytest.raises(BadDrill, match=reason):
        validate_drill(drill_of(text), ["n1", "n2", "n3"])


@pytest.mark.parametrize(
    ("steps", "loses"),
    [
        ("snapshot, {kill: n1}", False),
        ("{repeat: 2, steps: [restore]}", True),
        ("{at: 1s, steps: [recover]}", True),
        (f"{{parallel: [heal, [{LOSE}]]}}", True),
    ],
)
def test_data_loss_is_found_in_nested_steps(steps, loses):
    assert has_data_loss(drill_of(f"steps: [{steps}]")) is loses


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("steps: [heal]", False),
        ("steps: [{parallel: [compact, heal]}]", True),
        ("steps: [heal]\nalways: [compact]", True),
    ],
)
def test_compaction_is_found_in_any_step(text, found):
    assert compacts(drill_of(text)) is found


@pytest.mark.parametrize("steps", ["snapshot, restore", "recover", f"{LOSE}, recover"])
def test_search_refuses_the_steps(steps):
    with pytest.raises(BadDrill, match="explore injects the faults"):
        from_drill(drill_of(f"services: {{app: {{run: ./app}}}}\nsteps: [{steps}]"), {})
