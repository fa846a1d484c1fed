"""Claims and storage classes in all spellings that Kubernetes accepts."""

import pytest

from conclave.tools.kube.fake_nodes.claim import (
    ASKS_FOR,
    CLASS,
    IS_DEFAULT,
    PROVISIONER,
    asks_for_volume,
    is_default,
    larger_request,
    volume_for,
)


def claim(annotations=None, size="1Gi", **spec):
    metadata = {"name": "data", "namespace": "default", "uid": "1", "annotations": annotations}
    spec |= {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return {"metadata": metadata, "spec": spec}


@pytest.mark.parametrize("asks", ASKS_FOR)
@pytest.mark.parametrize(
    ("annotations", "spec"),
    [
        ({}, {"storageClassName": "fast"}),
        ({CLASS: "fast"}, {}),
        ({CLASS: "fast"}, {"storageClassName": "slow"}),
    ],
)
def test_claim_gets_a_volume_of_its_class(asks, annotations, spec):
    mine = claim({asks: PROVISIONER, **annotations}, **spec)

    assert asks_for_volume(mine)
    assert volume_for(mine, {})["spec"]["storageClassName"] == "fast"


@pytest.mark.parametrize("spec", [{}, {"storageClassName": ""}, {"storageClassName": None}])
def test_claim_without_a_class_gets_no_volume(spec):
    assert not asks_for_volume(claim({ASKS_FOR[0]: PROVISIONER}, **spec))


@pytest.mark.parametrize("key", IS_DEFAULT)
def test_default_class_of_the_user_is_recognized(key):
    assert is_default({"metadata": {"annotations": {key: "true"}}})
    assert not is_default({"metadata": {"annotations": {key: "false"}}})


@pytest.mark.parametrize(
    ("less", "more"),
    [("1G", "1Gi"), ("1023Mi", "1Gi"), ("1e9", "1001M"), ("1500m", "2"), ("999P", "1E")],
)
def test_sizes_are_compared_by_their_values(less, more):
    assert larger_request(claim(size=more), {"capacity": {"storage": less}}) == more
    assert not larger_request(claim(size=less), {"capacity": {"storage": more}})
    assert not larger_request(claim(size=more), {"capacity": {"storage": more}})
