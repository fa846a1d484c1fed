"""Paths to the fields of an object."""

import pytest

from conclave.tools.kube.errors import BadProbe
from conclave.tools.kube.probe.field import Field, contains

THING = {
    "data": {"app.conf": "size=3", "0": "zero"},
    "spec": {"size": 3, "ports": [{"name": "a", "port": 80}, {"name": "b", "port": 81}]},
}


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("spec.size", 3),
        (".spec.size", 3),
        ("data[app.conf]", "size=3"),
        ("data['app.conf']", "size=3"),
        ("data[0]", "zero"),
        ("spec.ports[1].port", 81),
        ("spec.ports[name=b].port", 81),
        ("spec.ports[port=80].name", "a"),
        ("spec.ports[2].port", None),
        ("spec.ports[name=c].port", None),
        ("spec.size.more", None),
    ],
)
def test_path_finds_its_field(path, value):
    assert Field.parse(path).read(THING) == value


@pytest.mark.parametrize(
    "path", ["", "a..b", "a[", "a[]", "{.a}", "a=1", r"a\.b", 'a[?(@.type=="Ready")]']
)
def test_invalid_path_is_refused(path):
    with pytest.raises(BadProbe, match="is not a valid field path"):
        Field.parse(path)


def test_patch_has_only_the_field():
    assert Field.parse("spec.disk.size").patch(THING, 1) == {"spec": {"disk": {"size": 1}}}


def test_patch_keeps_the_rest_of_a_list():
    ports = [{"name": "a", "port": 80}, {"name": "b", "port": 1}]

    assert Field.parse("spec.ports[name=b].port").patch(THING, 1) == {"spec": {"ports": ports}}


def test_patch_of_a_missing_item_is_refused():
    with pytest.raises(BadProbe, match=r"has no item \[2\]"):
        Field.parse("spec.ports[2].port").patch(THING, 1)


@pytest.mark.parametrize("found", [1, "1", "size=1\n", "1Gi", "It has 1.", {"size": 1}])
def test_number_is_found_in_text(found):
    assert contains(found, 1)


@pytest.mark.parametrize("found", [None, True, -1, 11, 1.5, "10", "21", "1.5", "0.1"])
def test_part_of_another_number_is_not_found(found):
    assert not contains(found, 1)


def test_part_of_another_word_is_not_found():
    assert contains("mode: on", "on")
    assert not contains("mode: none", "on")
