"""No restore leaves an object that its CustomResourceDefinition cannot decode."""

import pytest

from tests.support.restored_store import PRICES, SHOP
from tests.support.stored_objects import DEFINITION, WIDGETS, custom, definition, encrypted, in_cbor

OLD = custom("shop", "first", version="v1alpha1")
OLD_DEFINITION = definition("v1alpha1")
ROUTES = {"namespace": {}, "key": {"key": OLD[0].decode()}}


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("widget", [OLD, in_cbor(OLD), encrypted(OLD)], ids=["json", "cbor", "enc"])
def test_object_in_a_dropped_version_is_refused(store, route, widget):
    store.write(OLD_DEFINITION)
    revision = store.lose(widget, PRICES)
    store.write(DEFINITION)

    refusal = store.refusals(revision=revision, **ROUTES[route])[OLD[0]]

    assert "no longer has the version v1alpha1" in refusal
    assert OLD[0] not in store.values()


def test_object_is_refused_until_its_version_is_among_the_stored_ones(store):
    store.write(OLD_DEFINITION)
    revision = store.lose(OLD)
    store.write(definition("v1alpha1", "v1", stored=["v1"]))

    refusal = store.refusals()[OLD[0]]

    assert "kubectl patch customresourcedefinition widgets.example.com" in refusal
    store.write(definition("v1alpha1", "v1"))
    assert store.restore(revision=revision)["created"] == 1


@pytest.mark.parametrize(
    ("changed", "reason"),
    [(definition(kind="Gadget"), "kind Gadget"), (definition(scope="Cluster"), "scope Cluster")],
)
def test_object_is_refused_if_its_definition_was_replaced_by_another(store, changed, reason):
    store.write(DEFINITION)
    store.lose(widget := custom("shop", "first"))
    store.write(changed)

    assert reason in store.refusals()[widget[0]]


def test_old_definition_is_refused_while_an_object_in_a_newer_version_stays(store):
    revision = store.write(SHOP, OLD_DEFINITION, OLD)
    store.write(DEFINITION, custom("shop", "first"), newer := custom("shop", "second"))
    everything = {"key": "/registry/", "prefix": True, "revision": revision}

    assert "version v1" in store.refusals(key=WIDGETS.decode(), revision=revision)[WIDGETS]
    assert [*store.refusals(**everything)] == [WIDGETS, OLD[0]]
    assert store.values()[newer[0]] == newer[1]

    store.restore(delete_extras=True, **everything)
    assert store.values() == dict([SHOP, OLD_DEFINITION, OLD])


def test_encrypted_definition_causes_a_warning(store):
    store.write(encrypted(DEFINITION))
    store.lose(OLD)

    assert any("versions" in each for each in store.restore()["warnings"])
