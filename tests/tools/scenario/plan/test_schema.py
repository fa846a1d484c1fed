"""The JSON Schema accepts the drills that come with conclave, and refuses wrong keys."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from conclave.tools.drill.library import FOLDER, NAMES
from conclave.tools.scenario.plan.schema import drill_schema


def admits(schema: dict[str, Any], value: Any, whole: dict[str, Any]) -> bool:
    """Return whether a value fits. It supports the parts of JSON Schema that the schema uses."""
    if "$ref" in schema:
        return admits(whole["$defs"]["step"], value, whole)
    if "anyOf" in schema:
        return any(admits(each, value, whole) for each in schema["anyOf"])
    if "enum" in schema or "const" in schema:
        return value in schema.get("enum", [schema.get("const")])
    kinds: dict[str, type | tuple[type, ...]] = {
        "object": dict,
        "array": list,
        "string": str,
        "integer": int,
        "number": (int, float),
        "boolean": bool,
        "null": type(None),
    }
    names = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    if not any(isinstance(value, kinds[name]) for name in names):
        return False
    if isinstance(value, list):
        return all(admits(schema["items"], each, whole) for each in value)
    if isinstance(value, dict) and "properties" in schema:
        fields = schema["properties"]
        known = all(key in fields and admits(fields[key], value[key], whole) for key in value)
        return known and all(key in value for key in schema["required"])
    return True


@pytest.mark.parametrize("name", NAMES)
def test_schema_accepts_built_in_drills(name: str) -> None:
    schema = drill_schema()

    assert admits(schema, yaml.safe_load((FOLDER / f"{name}.yaml").read_text()), schema)


@pytest.mark.parametrize(
    "step",
    ["expect: a", "expect: {command: a, timeout: 1s}", "exec: {command: a, allow_failure: true}"],
)
def test_schema_accepts_commands_in_each_list_of_steps(step: str) -> None:
    schema, steps = drill_schema(), [yaml.safe_load(step)]

    assert admits(schema, {"setup": steps, "steps": steps, "always": steps}, schema)


@pytest.mark.parametrize(
    ("step", "is_valid"),
    [
        ("link: {ways: all, block: true, dup: 5%}", True),
        ("slow: {nodes: n1, disk-full: true, clock-rate: 1.1}", True),
        ("slow: {nodes: n1, disk_full: true}", True),
        ("exec: {command: a, allow-failure: true}", True),
        ("slow: {nodes: n1, disk-full: full}", False),
        ("kill: {nodes: n1, block: true}", False),
    ],
)
def test_schema_knows_spellings_of_the_command_line(step: str, is_valid: bool) -> None:
    schema = drill_schema()

    assert admits(schema, {"steps": [yaml.safe_load(step)]}, schema) == is_valid


@pytest.mark.parametrize(
    "text",
    [
        *("steps: [{kil: n1}]", "steps: [kill]", "step: [heal]", "steps: [{kill: {node: n1}}]"),
        *("{}", "steps: [expect]", "steps: [expect: {command: a, allow_failure: true}]"),
    ],
)
def test_schema_refuses_wrong_keys(text: str) -> None:
    schema = drill_schema()

    assert not admits(schema, yaml.safe_load(text), schema)
