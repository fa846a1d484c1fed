"""A few of many keys that differ in one segment stand for all."""

from itertools import product

import pytest

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import KUBERNETES
from conclave.tools.explore.plan.patterns import SIBLINGS_MAX
from conclave.tools.explore.plan.points import find_points
from tests.tools.explore.recorded import record, run_of

NAMES = list(map("".join, product("klmnopqrst", repeat=2)))
KEYS = [f"/users/{name}/profile" for name in NAMES]


def writes(keys, verb="put", **more):
    return [record(at, verb, key, request=f"of {key}", **more) for at, key in enumerate(keys)]


def points_of(records, **more):
    return find_points([run_of(records, **more)] * 3, {"app": "app", "app-2": "app"}, str)


def keys_of(records, **more):
    return [each.point.key for each in points_of(records, **more).seen]


@pytest.mark.parametrize("form", ["/users/{}/profile", "{}/profile", "a/{}/b/c"])
def test_many_nested_keys_are_three_points(form):
    keys = list(map(form.format, NAMES))

    assert keys_of(writes(keys)) == [*keys[:2], keys[-1]]


def test_few_nested_keys_are_all_points():
    assert keys_of(writes(KEYS[:SIBLINGS_MAX])) == KEYS[:SIBLINGS_MAX]


def test_further_keys_are_counted():
    (left_out,) = points_of(writes(KEYS)).left_out

    assert (left_out.reason, left_out.count, left_out.changes) == ("similar-key", 97, 97)


@pytest.mark.parametrize("step", [None, 1])
def test_name_of_a_further_key_leads_to_its_write(step):
    records = writes(KEYS)

    assert points_of(records).write_at(Point("app", "put", KEYS[50], step=step)) is records[50]


@pytest.mark.parametrize(
    "other", [{"request": "admin"}, {"service": "app-2"}, {"outcome": "error"}, {"unchanged": True}]
)
def test_request_of_another_kind_is_a_point(other):
    records = [record(at, "put", key, **(other if at == 50 else {})) for at, key in enumerate(KEYS)]

    assert KEYS[50] in keys_of(records)


def test_first_key_of_each_step_is_a_point():
    assert KEYS[50] in keys_of(writes(KEYS), steps_ms=(0, 50))


def test_lowest_key_is_a_point_in_any_order():
    assert KEYS[0] in keys_of(writes(KEYS[50:] + KEYS[:50]))


@pytest.mark.parametrize(("form", "count"), [("secrets/{}/mine", 3), ("{}/default/mine", 100)])
def test_namespaces_are_merged_but_not_resources(form, count):
    assert len(keys_of(writes(map(form.format, NAMES), "create", protocol=KUBERNETES))) == count
