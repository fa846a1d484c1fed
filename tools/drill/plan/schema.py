"""Generates the JSON Schema of drill files, with which editors complete and check them. Pure.

It is built from the classes that read the files (`notation`), so it cannot differ from them.
"""

from __future__ import annotations

import inspect
from typing import Any, Literal, get_args, get_origin

import msgspec

from conclave.tools.drill.plan.drill import Drill
from conclave.tools.drill.plan.file import SCHEMA, STEP_LISTS
from conclave.tools.drill.plan.notation import PLAIN, fields_of, plain_type, quantity_of
from conclave.tools.drill.plan.step import STEP_TYPES, Step

Schema = dict[str, Any]
STEP: Schema = {"$ref": "#/$defs/step"}
STEPS: Schema = {"type": "array", "items": STEP, "minItems": 1}
TEXT: Schema = {"type": "string"}


def drill_schema() -> Schema:
    """Return the schema of a drill file."""
    fields = {key: _field(field) for key, field in fields_of(Drill).items() if key != "steps"}
    fields |= dict.fromkeys(STEP_LISTS, STEPS) | {"schema": {"const": SCHEMA}}
    preparation = {"anyOf": [TEXT, STEP]}
    fields["setup"] = {"anyOf": [preparation, {"type": "array", "items": preparation}]}
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "A drill of conclave",
        **_mapping(fields, ["steps"]),
        "$defs": {"step": _step()},
    }


def _step() -> Schema:
    alone = [name for name, kind in STEP_TYPES.items() if not _required(kind)]
    simple = {name: _simple(kind) for name, kind in STEP_TYPES.items()}
    holders = {
        "repeat": {"type": "integer", "minimum": 1},
        "at": _duration(),
        "every": {"type": "string", "examples": ["3s..8s"]},
        "for": _duration(),
        "steps": STEPS,
        "parallel": {"type": "array", "items": {"anyOf": [STEP, STEPS]}},
    }
    return {"anyOf": [{"enum": alone}, _mapping({**simple, **holders}, [])]}


def _simple(kind: type[Step]) -> Schema:
    """Return the schema of a step: its keys, its first value alone, or nothing."""
    fields = {key: _field(field) for key, field in fields_of(kind).items()}
    short = list(fields.values())[:1]
    shape = _mapping(fields, _required(kind))
    shape["description"] = (inspect.getdoc(kind) or "").partition("\n")[0]
    nothing = [] if _required(kind) else [{"type": "null"}]
    return {"anyOf": [shape, *short, *nothing]}


def _required(kind: type[msgspec.Struct]) -> list[str]:
    return [key for key, field in fields_of(kind).items() if field.required]


def _mapping(fields: Schema, required: list[str]) -> Schema:
    return {
        "type": "object",
        "properties": fields,
        "required": required,
        "additionalProperties": False,
    }


def _field(field: msgspec.structs.FieldInfo) -> Schema:
    return _value(field.type, field.name)


def _value(annotation: Any, name: str) -> Schema:
    kind = plain_type(annotation)
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        fields = {key: _field(field) for key, field in fields_of(kind).items()}
        return _mapping(fields, _required(kind))
    if get_origin(kind) is tuple:
        one = _value(get_args(kind)[0], name)
        return {"anyOf": [one, {"type": "array", "items": one}]}
    if get_origin(kind) is dict:
        return {"type": "object", "additionalProperties": _value(get_args(kind)[1], "")}
    if get_origin(kind) is Literal:
        return {"enum": list(get_args(kind))}
    if kind is bool:
        return {"type": "boolean"}
    if quantity_of(name) is PLAIN:
        return TEXT if kind is str else {"type": "number"}
    return {"type": ["string", "integer"], "examples": [quantity_of(name).example]}


def _duration() -> Schema:
    return _value(float, "for_ms")
