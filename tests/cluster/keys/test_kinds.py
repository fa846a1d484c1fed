"""`kv restore --kind` without a namespace, and the return of a CustomResourceDefinition."""

import pytest

from conclave.cluster.model.errors import BadRequest, Conflict
from tests.support.restored_store import PRICES, SHOP, is_rising
from tests.support.stored_objects import (
    DEFINITION,
    WIDGETS,
    built_in,
    claim,
    custom,
    definition,
    encrypted,
    namespace,
    reference,
    volume,
)

OTHER = namespace("other")
FIRST, SECOND = custom("shop", "first"), custom("other", "second")
OWNED = [
    built_in("Deployment", "shop", "web", owner=("Widget", "first")),
    built_in("Secret", "other", "password", owner=("Widget", "second")),
    claim("shop", "data", "pv-1", owner=("Widget", "first")),
    volume("pv-1", "shop", "data"),
]
REPLICA_SET = built_in("ReplicaSet", "shop", "web-1", owner=("Deployment", "web"))
ENDING = definition(deletionTimestamp="2030-01-01T00:00:00Z")
BY_NAME = {"kinds": ("CustomResourceDefinition",), "key": "widgets.example.com"}


def lose(store, *pairs, found=DEFINITION):
    """Create the definition, and delete it as Kubernetes does. Returns the good revision."""
    revision = store.write(SHOP, OTHER, found, *pairs)
    store.write(ENDING)
    store.remove(*pairs, found)
    return revision


def kind(*kinds, **params):
    return {"namespace": None, "kinds": kinds or ("widgets.example.com",)} | params


@pytest.mark.parametrize("has_file", [False, True])
@pytest.mark.parametrize(
    "params", [kind(), kind("Widget"), kind("widgets"), kind("Widget.example.com"), kind(**BY_NAME)]
)
def test_definition_returns_with_its_objects_and_what_they_own(store, tmp_path, params, has_file):
    revision = lose(store, FIRST, SECOND, *OWNED, REPLICA_SET, PRICES)
    (file := tmp_path / "a.db").write_bytes(b"".join(store.snapshot()))

    report = store.restore(snapshot=str(file) if has_file else None, **params)

    assert store.values() == dict([SHOP, OTHER, DEFINITION, FIRST, SECOND, *OWNED])
    assert (report["source_revision"], report["skipped"]) == (revision, 1)
    assert report["undo"] == "kubectl delete customresourcedefinition widgets.example.com"
    assert is_rising(store.revisions(FIRST, DEFINITION, OWNED[0]))


def test_objects_of_the_cluster_return_and_a_name_selects_one(store):
    found, widgets = definition(scope="Cluster"), [custom("", "first"), custom("", "second")]
    revision = lose(store, *widgets, *OWNED[:2], found=found)

    assert [*store.refusals(**kind(key="first"))] == [OWNED[0][0]]
    assert store.values() == dict([SHOP, OTHER, found, widgets[0]])

    store.restore(**kind(revision=revision))
    assert store.values() == dict([SHOP, OTHER, found, *widgets, *OWNED[:2]])


def test_owned_object_that_has_survived_keeps_its_later_changes(store):
    lose(store, FIRST, OWNED[0])
    store.write(orphaned := built_in("Deployment", "shop", "web"))

    store.restore(**kind())

    assert store.values() == dict([SHOP, OTHER, DEFINITION, FIRST, orphaned])


def test_definition_that_was_installed_again_stays_and_decides_about_the_versions(store):
    old = custom("other", "second", version="v1alpha1")
    lose(store, FIRST, old, OWNED[0], found=definition("v1alpha1", "v1"))
    store.write(new := definition(uid="new"))

    assert [*store.refusals(**kind())] == [old[0]]
    assert store.values() == dict([SHOP, OTHER, new, FIRST, OWNED[0]])


def test_object_whose_namespace_is_gone_is_refused_with_what_it_owns(store):
    lose(store, FIRST, SECOND, OWNED[1])
    store.remove(OTHER)

    refusals = store.refusals(**kind())

    assert "kv restore --namespace other --endpoints" in refusals[SECOND[0]]
    assert store.values() == dict([SHOP, DEFINITION, FIRST])


def test_encrypted_object_that_went_with_the_definition_is_named(store):
    secret, kept = encrypted(OWNED[1]), encrypted(built_in("Secret", "other", "kept"))
    store.write(kept)
    revision = lose(store, encrypted(SECOND), secret, FIRST, OWNED[0])

    refusals = store.refusals(**kind())

    assert [*refusals] == [secret[0]]
    assert f"kv restore {secret[0].decode()} --rev {revision}" in refusals[secret[0]]
    assert store.values().keys() >= {SECOND[0], OWNED[0][0]}


@pytest.mark.parametrize("is_installed_again", [False, True])
def test_owner_with_an_owner_waits_for_one_restart_of_the_collector(store, is_installed_again):
    part = custom("shop", "part", ownerReferences=[reference("Widget", "first")])
    piece = custom("shop", "piece", ownerReferences=[reference("Widget", "part")])
    secret = built_in("Secret", "shop", "of-piece", owner=("Widget", "piece"))
    revision = lose(store, FIRST, part, piece, secret)
    if is_installed_again:
        store.write(definition(uid="new"))

    assert "restart" in store.refusals(**kind())[part[0]]
    assert store.values().keys() == {SHOP[0], OTHER[0], WIDGETS, FIRST[0]}

    assert store.restore(**kind(revision=revision))["created"] == 3


def test_what_an_object_of_the_cluster_owns_waits_for_the_restart_too(store):
    """The collector takes an owner that it has not seen for one in its dependent's namespace."""
    lose(store, custom("", "first"), OWNED[0], found=definition(scope="Cluster"))

    assert "restart" in store.refusals(**kind())[OWNED[0][0]]


def test_owned_namespace_is_refused_with_the_command_that_restores_all_of_it(store):
    tenant = namespace("tenant", owner=("Widget", "first"))
    content = built_in("ConfigMap", "tenant", "data")
    owned = built_in("Secret", "tenant", "key", owner=("Widget", "first"))
    found, widget = definition(scope="Cluster"), custom("", "first")
    revision = lose(store, widget, tenant, content, owned, found=found)

    refusals = store.refusals(**kind())

    assert f"kv restore --namespace tenant --rev {revision} " in refusals[tenant[0]]
    assert f"kv restore --namespace tenant --rev {revision} " in refusals[owned[0]]
    store.restore(namespace="tenant", revision=revision)
    assert store.values() == dict([SHOP, OTHER, found, widget, tenant, content, owned])


def test_owned_definition_is_refused_with_the_command_that_restores_its_objects(store):
    twin = definition(ownerReferences=[reference("Widget", "first")], uid="twin")
    twin = WIDGETS.replace(b".com", b".org"), twin[1].replace(b"s.example.com", b"s.example.org")
    revision = lose(store, custom("", "first"), twin, found=definition(scope="Cluster"))

    assert f"--kind widgets.example.org --rev {revision} " in store.refusals(**kind())[twin[0]]


def test_undo_deletes_the_owned_objects_that_a_second_run_has_created(store):
    revision = lose(store, FIRST, SECOND, *OWNED[:2])
    store.write(DEFINITION, FIRST, SECOND, OWNED[1])
    before = store.values()
    report = store.restore(**kind(revision=revision))
    assert (report["created"], "--delete-extras" in report["undo"]) == (1, True)

    undo = {"revision": report["revision"] - 1, "until": report["revision"], "delete_extras": True}
    store.restore(**kind(**undo))

    assert store.values() == before


def test_prefix_of_an_aggregated_api_server_is_answered_with_the_command_for_keys(store):
    revision = store.write(SHOP, pair := (FIRST[0].replace(b"/registry", b"/own"), FIRST[1]))
    store.remove(pair)

    with pytest.raises(BadRequest, match="no Namespaces") as mistake:
        store.restore(**kind("Widget", revision=revision, etcd_prefix="/own"))

    assert f"kv restore /own/ --prefix --rev {revision} " in mistake.value.hint


def test_definition_that_is_being_deleted_or_was_never_deleted_is_refused(store):
    store.write(SHOP, DEFINITION, FIRST)
    with pytest.raises(BadRequest, match="exists, and no deletion of it is known"):
        store.restore(**kind("Widget"))

    ending = store.write(ENDING)
    with pytest.raises(Conflict, match="is still being deleted") as now:
        store.restore(**kind())
    assert "kubectl wait --for=delete customresourcedefinition/widgets." in now.value.hint

    store.remove(FIRST, DEFINITION)
    with pytest.raises(Conflict, match="was already being deleted"):
        store.restore(**kind(revision=ending))
    assert store.values() == dict([SHOP])


def test_name_of_two_definitions_needs_its_group(store):
    twin = WIDGETS.replace(b".com", b".org"), DEFINITION[1].replace(b".com", b".org")
    lose(store, FIRST, twin)

    with pytest.raises(BadRequest, match=r"widgets\.example\.com and widgets\.example\.org"):
        store.restore(**kind("Widget"))


def test_several_definitions_return_as_before_the_first_deletion(store):
    twin = WIDGETS.replace(b".com", b".org"), DEFINITION[1].replace(b".com", b".org")
    store.write(twin)
    revision = lose(store, FIRST)
    store.remove(twin)

    report = store.restore(**kind("widgets.example.org", "widgets.example.com"))

    assert (report["source_revision"], report["created"]) == (revision, 3)


def test_built_in_kind_needs_a_time_and_returns_in_all_namespaces(store):
    role, secret = built_in("ClusterRole", "", "reader"), built_in("Secret", "shop", "db")
    pairs = [PRICES, built_in("ConfigMap", "other", "prices"), role]
    revision = store.write(SHOP, OTHER, secret, *pairs)
    store.remove(secret, *pairs)

    with pytest.raises(BadRequest, match="needs a time") as mistake:
        store.restore(**kind("ConfigMap"))
    assert "--at" in mistake.value.hint
    report = store.restore(**kind("ConfigMap", "clusterroles", revision=revision))

    assert store.values() == dict([SHOP, OTHER, *pairs])
    assert "kv restore --kind ConfigMap --kind clusterroles --rev" in report["undo"]
    undo = {"revision": report["revision"] - 1, "until": report["revision"], "delete_extras": True}
    store.restore(**kind("ConfigMap", "clusterroles", **undo))
    assert store.values() == dict([SHOP, OTHER])


def test_intact_definition_stays_as_it_is_and_only_its_objects_return(store):
    revision = store.write(SHOP, DEFINITION, FIRST, OWNED[0])
    store.remove(FIRST, OWNED[0])
    store.write(upgraded := definition("v1", "v2"))

    store.restore(**kind(revision=revision))

    assert store.values() == dict([SHOP, upgraded, FIRST])


@pytest.mark.parametrize("has_time", [False, True])
def test_unknown_kind_is_an_error_even_beside_a_known_one(store, has_time):
    revision = lose(store, FIRST)

    with pytest.raises(BadRequest, match="Widgit"):
        store.restore(**kind("Widget", "Widgit", revision=revision if has_time else None))
    assert store.values() == dict([SHOP, OTHER])
