"""Every step has examples that can be read."""

from __future__ import annotations

import pytest

from conclave.tools.scenario.plan.file import COMPOUND, read_drill, write_drill
from conclave.tools.scenario.plan.step import STEP_TYPES, step_name
from tests.generators.reference.drill_files import EXAMPLES, HEAD


@pytest.mark.parametrize("name", [*STEP_TYPES, *COMPOUND])
def test_step_has_examples_that_are_read_and_written(name: str) -> None:
    for text in EXAMPLES[name]:
        drill = read_drill(f"steps:\n  - {text}", "page.yaml", {})

        assert [step_name(step) for step in drill.steps] == [name]
        assert read_drill(write_drill(drill), "again.yaml", {}) == drill


def test_first_example_can_be_read() -> None:
    text = HEAD.partition("```yaml")[2].partition("```")[0]

    assert read_drill(text, "page.yaml", {}).name == "page"
