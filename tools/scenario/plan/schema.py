"""Generates the JSON Schema of drill files, which editors use for completion and validation.

The schema is derived from the classes that parse the files (`Drill`, `STEP_TYPES`), so the two
cannot differ. A step can be written in three forms, and the schema allows each:

    - heal                      the name alone, if no key is required
    - kill: leader              the value of the step's first key
    - kill: {nodes: leader}     a mapping of keys

Blocks (`repeat`, `at`, `every`, `parallel`) contain further steps.
"""

from __future__ import annotations

import inspect
from typing import Any, Literal, get_args, get_origin

import msgspec

from conclave.cluster.model.hints import command
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import FAKE_NODES_KEYS, SCHEMA, STEP_LISTS
from conclave.tools.scenario.plan.notation import (
    PLAIN,
    fields_of,
    plain_type,
    quantity_of,
    spellings_of,
)
from conclave.tools.scenario.plan.step import STEP_TYPES, Step

Schema = dict[str, Any]
STEP: Schema = {"$ref": "#/$defs/step"}
STEPS: Schema = {"type": "array", "items": STEP, "minItems": 1}
TEXT: Schema = {"type": "string"}


def drill_schema() -> Schema:
    """Return the schema of a drill file."""
    fields = {
        key: _field_schema(field) for key, field in fields_of(Drill).items() if key != "steps"
    }
    fields |= dict.fromkeys(STEP_LISTS, STEPS) | {"schema": {"const": SCHEMA}}
    setup_item = {"anyOf": [TEXT, STEP]}
    fields["setup"] = {"anyOf": [setup_item, {"type": "array", "items": setup_item}]}
    plane = fields["kubernetes"]
    plane["properties"] |= dict.fromkeys(FAKE_NODES_KEYS, plane["properties"]["nodes"])
    fields["kubernetes"] = {"anyOf": [{"type": ["boolean", "integer"]}, plane]}
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": str(command("drill")),
        **_object_schema(fields, ["steps"]),
        "$defs": {"step": _any_step_schema()},
    }


def _any_step_schema() -> Schema:
    """Return the schema of one element of a list of steps: a step or a block."""
    bare_names = [name for name, kind in STEP_TYPES.items() if not _required_keys(kind)]
    steps = {name: _step_schema(kind) for name, kind in STEP_TYPES.items()}
    block_keys = {
        "repeat": {"type": "integer", "minimum": 1},
        "at": _duration_schema(),
        "every": {"type": "string", "examples": ["3s..8s"]},
        "for": _duration_schema(),
        "steps": STEPS,
        "parallel": {"type": "array", "items": {"anyOf": [STEP, STEPS]}},
    }
    return {"anyOf": [{"enum": bare_names}, _object_schema({**steps, **block_keys}, [])]}


def _step_schema(kind: type[Step]) -> Schema:
    """Return the schema of the value after a step's name: a mapping, its first value, or null."""
    fields = _key_schemas(kind)
    first_value = list(fields.values())[:1]
    mapping = _object_schema(fields, _required_keys(kind))
    mapping["description"] = (inspect.getdoc(kind) or "").partition("\n")[0]
    null = [] if _required_keys(kind) else [{"type": "null"}]
    return {"anyOf": [mapping, *first_value, *null]}


def _key_schemas(kind: type[msgspec.Struct]) -> Schema:
    """Return the schema of each key, and then of each command-line spelling."""
    keys = {key: _field_schema(field) for key, field in fields_of(kind).items()}
    return keys | {
        option: keys[each.key] if each.value is None else {"type": "boolean"}
        for option, each in spellings_of(kind).items()
    }


def _required_keys(kind: type[msgspec.Struct]) -> list[str]:
    return [key for key, field in fields_of(kind).items() if field.required]


def _object_schema(fields: Schema, required: list[str]) -> Schema:
    return {
        "type": "object",
        "properties": fields,
        "required": required,
        "additionalProperties": False,
    }


def _field_schema(field: msgspec.structs.FieldInfo) -> Schema:
    return _type_schema(field.type, field.name)


def _type_schema(annotation: Any, name: str) -> Schema:
    """Return the schema of a field's type. The name gives the unit: `for_ms` accepts "2s"."""
    kind = plain_type(annotation)
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        fields = _key_schemas(kind)
        return _object_schema(fields, _required_keys(kind))
    if get_origin(kind) is tuple:
        item = _type_schema(get_args(kind)[0], name)
        return {"anyOf": [item, {"type": "array", "items": item}]}
    if get_origin(kind) is dict:
        return {"type": "object", "additionalProperties": _type_schema(get_args(kind)[1], "")}
    if get_origin(kind) is Literal:
        return {"enum": list(get_args(kind))}
    if kind is bool:
        return {"type": "boolean"}
    if quantity_of(name) is PLAIN:
        return TEXT if kind is str else {"type": "number"}
    return {"type": ["string", "integer"], "examples": [quantity_of(name).example]}


def _duration_schema() -> Schema:
    return _type_schema(float, "for_ms")
