"""For any schema and sample, each leaf is changed or listed, and each edit is valid.

Each generated schema comes with a check of its own, so the product does not validate itself.
"""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from conclave.tools.explore.properties.desired import desired_of, with_value
from conclave.tools.explore.properties.schema.fields import fields_in

NAME_SETS = (
    "a",
    "a b",
    "name paused",
    "limits requests",
    "nodePort port targetPort type",
    "effect key operator",
    "image name volumeMounts",
    "nodeSelector storageClass",
)
NAMES = set(" ".join(NAME_SETS).split())


class Shape(NamedTuple):
    schema: dict
    sample: Any
    is_valid: Callable[[Any], bool]
    leaves: tuple = ((),)
    """Their paths, with `*` for an item or an entry."""


@st.composite
def integers(draw):
    step, low, count = draw(st.tuples(st.integers(1, 7), st.integers(-9, 9), st.integers(1, 4)))
    allowed = range(low * step, (low + count) * step, step)
    bounds = {"minimum": allowed.start, "maximum": allowed.stop, "exclusiveMaximum": True}
    schema = {"type": "integer", "multipleOf": step, **bounds}
    return Shape(schema, draw(st.sampled_from(allowed)), lambda it: it in allowed)


@st.composite
def texts(draw):
    low, letters = draw(st.integers(1, 30)), draw(st.sampled_from([".", "[A-F]"]))
    schema = {"type": "string", "minLength": low, "maxLength": low + 9, "pattern": f"^{letters}+$"}
    return Shape(schema, "A" * low, re.compile(f"{letters}{{{low},{low + 9}}}").fullmatch)


@st.composite
def collections(draw, shapes):
    inner, most = draw(shapes), draw(st.integers(1, 2))
    size, leaves = draw(st.integers(0, 1)), tuple(("*", *each) for each in inner.leaves)

    def are_valid(items):
        return size <= len(items) <= most and all(map(inner.is_valid, items))

    if draw(st.booleans()):
        schema = {"type": "array", "items": inner.schema, "minItems": size, "maxItems": most}
        return Shape(schema, [inner.sample] * size, are_valid, leaves)
    bounds = {"minProperties": size, "maxProperties": most}
    schema = {"type": "object", "additionalProperties": inner.schema, **bounds}
    sample = {"k": inner.sample} if size else {}
    return Shape(schema, sample, lambda it: are_valid(it.values()), leaves)


@st.composite
def objects(draw, shapes):
    fields = {name: draw(shapes) for name in draw(st.sampled_from(NAME_SETS)).split()}
    sample = {name: each.sample for name, each in fields.items() if draw(st.booleans())}
    required = [name for name in sample if draw(st.booleans())]
    properties = {name: each.schema for name, each in fields.items()}
    schema = {"type": "object", "properties": properties, "required": required}
    if len(sample) == 1 and draw(st.booleans()):
        schema["oneOf"] = [{"required": [name]} for name in fields]

    def is_valid(value):
        return (
            set(required) <= value.keys() <= fields.keys()
            and ("oneOf" not in schema or len(value) == 1)
            and all(fields[name].is_valid(each) for name, each in value.items())
        )

    leaves = tuple((name, *leaf) for name, each in fields.items() for leaf in each.leaves)
    return Shape(schema, sample, is_valid, leaves)


OTHERS = [
    Shape({"type": "boolean"}, True, lambda it: isinstance(it, bool)),
    Shape({"type": "string", "enum": ["x"]}, "x", lambda it: it == "x"),
    Shape({"x-kubernetes-int-or-string": True}, "1%", lambda it: isinstance(it, int | str)),
    Shape({"x-kubernetes-preserve-unknown-fields": True}, [{"a": None}, 1.5], lambda _: True),
]
SHAPES = st.recursive(
    integers() | texts() | st.sampled_from(OTHERS),
    lambda shapes: collections(shapes) | objects(shapes),
    max_leaves=8,
)


def parts_of(value):
    if isinstance(value, list):
        return dict(enumerate(value))
    return value if isinstance(value, dict) else {}


def changed_paths(old, new, path=()):
    if old != new:
        yield general(path)
        old, new = parts_of(old), parts_of(new)
        for key in old | new:
            yield from changed_paths(old.get(key), new.get(key), (*path, key))


def general(path):
    return tuple(key if key in NAMES else "*" for key in path)


@settings(max_examples=100, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
@given(objects(SHAPES), st.booleans())
def test_each_leaf_is_changed_or_listed_and_each_edit_is_valid(shape, has_spec):
    desired = desired_of({"metadata": {}} | ({"spec": shape.sample} if has_spec else {}))

    fields = fields_in({"type": "object", "properties": {"spec": shape.schema}}, desired)

    edits = [edit for each in fields for edit in each.edits if edit.path[0] == "spec"]
    specs = [with_value(desired, each.path, each.value)["spec"] for each in edits]
    changed = {path for each in specs for path in changed_paths(desired.get("spec"), each)}
    listed = [general(re.findall(r"[\w-]+", it.name)[1:]) for it in fields if not it.edits]
    for leaf in shape.leaves:
        assert leaf in changed or any(leaf[: len(each)] == each for each in listed)
    for spec in specs:
        assert shape.is_valid(spec)
    assert len({each.name for each in fields}) == len(fields)
