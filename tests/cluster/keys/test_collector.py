"""A restore says when the garbage collector's memory of deleted owners can do harm."""

import pytest

from conclave.cluster.client.interruption import response_to
from conclave.cluster.keys import restore
from conclave.cluster.model.errors import PartlyDone
from tests.support.restored_store import PRICES, SHOP
from tests.support.stored_objects import built_in, custom, definition, encrypted, namespace

A, B = built_in("ConfigMap", "shop", "a"), built_in("ConfigMap", "shop", "b")
OWNERS = {"owner": ("ConfigMap", "a"), "second_owner": ("ConfigMap", "b")}
SHARED = built_in("Secret", "shop", "shared", **OWNERS)


def expect_restart(store, **params):
    with pytest.raises(PartlyDone, match="garbage collector") as failure:
        store.restore(**params)
    assert "restart" in failure.value.hint
    assert "kube-controller-manager" in failure.value.hint
    assert failure.value.data["needs_restart"]
    assert SHARED[0].decode() in failure.value.message


@pytest.mark.parametrize("owner", [A, encrypted(A)])
@pytest.mark.parametrize("params", [{}, {"key": "/registry/", "prefix": True}])
def test_object_with_two_owners_returns_and_needs_a_restart(store, params, owner):
    store.write(B)
    revision = store.lose(owner, SHARED)
    assert store.restore(revision=revision, dry_run=True, **params)["needs_restart"]

    expect_restart(store, revision=revision, **params)

    assert store.values() == dict([SHOP, owner, B, SHARED])
    assert not store.restore(revision=revision, **params)["needs_restart"]


def test_restart_is_needed_after_the_owners_came_back_with_an_earlier_command(store):
    revision = store.lose(A, B, SHARED)
    assert not store.restore(kinds=("ConfigMap",))["needs_restart"]

    expect_restart(store, revision=revision)


def test_restart_is_needed_after_the_completion_of_an_interrupted_restore(store):
    store.lose(A, B, SHARED)
    store.write(A, B, SHARED)

    expect_restart(store)


def test_no_restart_is_needed_for_one_owner_or_for_owners_that_were_never_deleted(store):
    revision = store.lose(A, built_in("Secret", "shop", "own", owner=("ConfigMap", "a")))
    assert not store.restore(revision=revision)["needs_restart"]

    revision = store.write(B, SHARED)
    store.remove(SHARED)
    assert not store.restore(revision=revision)["needs_restart"]


@pytest.mark.parametrize("has_changes", [False, True])
def test_object_of_the_cluster_that_another_owner_has_kept_gets_its_namespace_back(
    store, has_changes
):
    def role(**options):
        return built_in("ClusterRole", "", "reader", owner=("Namespace", "other"), **options)

    store.write(namespace("other"))
    store.lose(shared := role(second_owner=("Namespace", "shop")))
    store.write(kept := role(annotation=("a", "b") if has_changes else None))

    refusals = store.refusals()

    assert store.values()[shared[0]] == (kept if has_changes else shared)[1]
    assert ("has lost its owner Namespace shop" in refusals.get(shared[0], "")) == has_changes


def test_object_with_a_second_owner_of_an_unknown_kind_waits_for_the_restart(store):
    store.lose(
        A, secret := built_in("Secret", "shop", "s", **OWNERS | {"owner": ("Widget", "w")}), B
    )

    assert "restart" in store.refusals()[secret[0]]


@pytest.mark.parametrize(
    ("versions", "waits"),
    [(("v1", "v1beta2"), False), (("v1", "v2alpha1"), False), (("v1", "v2"), True)],
)
def test_reference_in_another_version_than_the_collectors_waits_for_the_restart(
    store, versions, waits
):
    secret = built_in("Secret", "shop", "s", owner=("Widget", "first"))
    store.write(definition(*versions))
    store.lose(custom("shop", "first"), secret)

    assert store.restore(dry_run=True)["refused"] == waits


@pytest.mark.parametrize(("others", "step"), [([B], "restart the process"), ([], "the advice")])
def test_hint_after_an_interruption_has_the_steps_before_the_completion(
    store, monkeypatch, others, step
):
    def interrupt(_):
        if A[0] in store.values():
            raise KeyboardInterrupt

    store.lose(A, SHARED, *others)
    monkeypatch.setattr(restore, "_wait", interrupt)

    with pytest.raises(KeyboardInterrupt) as interruption:
        store.restore()

    assert step in response_to(interruption.value)["error"]["hint"]


def test_object_that_lacks_one_of_two_owners_waits_for_the_restart(store, monkeypatch):
    """The collector would look at it at once, because of the missing owner."""
    revision = store.lose(A, SHARED, PRICES)

    assert "restart" in store.refusals()[SHARED[0]]
    assert store.values() == dict([SHOP, A, PRICES])
    assert store.restore(revision=revision)["created"] == 1

    store.remove(SHARED)
    monkeypatch.setattr(restore, "_wait", lambda _: store.remove(SHARED))
    with pytest.raises(PartlyDone, match="is being deleted again") as failure:
        store.restore(revision=revision)
    assert "kube-controller-manager" in failure.value.hint
