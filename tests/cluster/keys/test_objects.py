"""The restore of Kubernetes' objects, against one member behind its client port."""

import json
import time

import pytest

from conclave.cluster.keys import restore
from conclave.cluster.kubernetes.protobuf import encode, unwrap, wrap
from conclave.cluster.methods.data import RestoreKeys
from conclave.cluster.model.errors import BadRequest, Conflict, PartlyDone
from conclave.tools.terminal.view.object_view import object_line
from conclave.tools.terminal.view.restore_view import plan_lines
from tests.support.restored_store import PRICES, SHOP, is_rising
from tests.support.stored_objects import (
    CREATED_S,
    DEFINITION,
    WIDGETS,
    built_in,
    claim,
    custom,
    encrypted,
    entry,
    in_cbor,
    namespace,
    service,
    volume,
)

FAMILY = [
    custom("shop", "first"),
    built_in("Deployment", "shop", "web", owner=("Widget", "first")),
    built_in("ReplicaSet", "shop", "web-1", owner=("Deployment", "web")),
    built_in("Pod", "shop", "web-1-a", owner=("ReplicaSet", "web-1")),
]
TOKEN = "kubernetes.io/service-account-token"
CLAIM, VOLUME = claim("shop", "data", "pv-1"), volume("pv-1", "shop", "data")


@pytest.mark.parametrize("has_file", [False, True])
def test_namespace_returns_without_the_keys_that_resemble_it(store, tmp_path, has_file):
    own = [
        PRICES,
        service("shop", "web", "10.0.0.1"),
        built_in("Endpoints", "shop", "web"),
        FAMILY[0],
    ]
    others = [
        namespace("shop-2"),
        built_in("ConfigMap", "shop-2", "shop"),
        built_in("ClusterRole", "", "shop"),
        custom("", "shop"),
        (b"/registry/example.com/shop/of-the-cluster", b"{}"),
        (b"/registry/health", b""),
        (b"/registry2/configmaps/shop/a", b""),
    ]
    store.write(DEFINITION, *others)
    revision = store.lose(*own)
    store.remove(*others)
    (file := tmp_path / "a.db").write_bytes(b"".join(store.snapshot()))

    report = store.restore(snapshot=str(file) if has_file else None)

    assert store.values() == dict([DEFINITION, SHOP, *own])
    assert (report["source_revision"], report["undo"]) == (
        revision,
        "kubectl delete namespace shop",
    )
    assert {each["kind"]: each["created"] for each in report["kinds"]} == dict.fromkeys(
        ("ConfigMap", "Endpoints", "Namespace", "Service", "Widget.example.com"), 1
    )


def test_owners_come_first_and_the_namespace_last(store):
    account, token = built_in("ServiceAccount", "shop", "a"), built_in("Secret", "shop", "token")
    of_namespace = built_in("Role", "shop", "a", owner=("Namespace", "shop"))
    store.write(DEFINITION)
    store.lose(*FAMILY, CLAIM, VOLUME, account, token, of_namespace)

    store.restore()

    assert is_rising(store.revisions(CLAIM, *FAMILY, SHOP, of_namespace))
    assert is_rising(store.revisions(account, token))
    assert is_rising(store.revisions(CLAIM, VOLUME))


def test_existing_namespace_gets_an_owner_with_its_objects_at_once_but_no_pod(store):
    family = [built_in("Deployment", "shop", "web"), *FAMILY[2:]]
    revision = store.write(SHOP, *family)
    store.remove(*family)

    report = store.restore(revision=revision)

    assert (report["created"], report["skipped"], report["transactions"]) == (2, 1, 1)
    assert "--namespace shop --rev" in report["undo"]
    store.restore(revision=report["revision"] - 1, until=report["revision"], delete_extras=True)
    assert store.values() == dict([SHOP])


def test_events_expired_leases_and_ending_pods_are_skipped(store):
    def lease(name, age_s):
        spec = encode({2: 600, 4: encode({1: int(time.time()) - age_s, 2: 0})})
        return built_in("Lease", "shop", name, spec={2: spec})

    held = lease("held", 0)
    ending = built_in("Pod", "shop", "old", deleting=True)
    store.lose(built_in("Event", "shop", "a"), lease("expired", 700), held, ending)

    assert store.restore()["skipped"] == 3
    assert store.values() == dict([SHOP, held])


def test_last_of_two_deletions_counts_and_a_warning_names_the_first(store, monkeypatch):
    monkeypatch.setattr("tests.support.stored_objects.CREATED_S", int(time.time()))
    monkeypatch.setattr("tests.support.stored_objects.DELETED_S", int(time.time()))
    first, second = store.lose(PRICES), store.lose(uid="second")

    plan = store.restore(dry_run=True)

    assert (plan["source_revision"], plan["created"]) == (second, 1)
    assert any(f"--namespace shop --rev {first} " in each for each in plan["warnings"])


def test_objects_that_were_created_again_stay(store):
    account = built_in("ServiceAccount", "shop", "default")
    store.lose(PRICES, account, CLAIM, VOLUME)
    new = [
        namespace("shop", uid="new"),
        built_in("ServiceAccount", "shop", "default", uid="new-account"),
        claim("shop", "data", "pv-2", uid="new-claim"),
    ]
    store.write(*new)

    refusals = store.refusals()

    assert [*refusals] == [CLAIM[0]]
    assert "was created since" in refusals[CLAIM[0]]
    assert store.values() == dict([*new, PRICES])


def test_repetition_completes_a_restore_and_never_takes_back_later_changes(store):
    revision = store.lose(PRICES, CLAIM, VOLUME)
    store.write(CLAIM)  # all that an interrupted restore has written

    assert store.restore()["created"] == 3
    with pytest.raises(Conflict, match="exists again") as refusal:
        store.restore()
    assert f"--rev {revision} " in refusal.value.hint


def test_terminating_namespace_is_refused_now_and_as_a_source(store):
    held = built_in("ConfigMap", "shop", "held", finalizer="example.com/hold", deleting=True)
    good = store.write(SHOP, PRICES)
    terminating = store.write(namespace("shop", deleting=True), held)
    store.remove(PRICES)

    with pytest.raises(Conflict, match="still being deleted") as now:
        store.restore()
    assert "ConfigMap held (example.com/hold)" in now.value.data["cause"]
    assert (
        "namespace shop is being deleted"
        in store.refusals(key=PRICES[0].decode(), revision=good)[PRICES[0]]
    )
    assert "being deleted now" in store.refusals(key=SHOP[0].decode(), revision=good)[SHOP[0]]

    store.remove(held, SHOP)
    with pytest.raises(Conflict, match="already being deleted") as then:
        store.restore(revision=terminating)
    assert then.value.hint.startswith("conclave kv restore --namespace shop --endpoints")
    assert "--namespace shop" in store.refusals(key=SHOP[0].decode(), revision=terminating)[SHOP[0]]
    assert store.values() == {}


def test_any_restore_refuses_an_object_that_was_being_deleted_and_writes_the_rest(store):
    ending = custom(
        "shop", "ending", deletionTimestamp="2030-01-01T00:00:30Z", deletionGracePeriodSeconds=30
    )
    revision = store.write(SHOP, ending, FAMILY[0])
    store.remove(ending, FAMILY[0])

    refusals = store.refusals(key="/registry/example.com/", prefix=True, revision=revision)

    assert "choose a time before 2030-01-01T00:00:00Z" in refusals[ending[0]]
    assert store.values() == dict([SHOP, FAMILY[0]])


def test_restore_into_a_missing_namespace_warns(store):
    revision = store.lose(PRICES)

    report = store.restore(key=PRICES[0].decode(), revision=revision)

    assert any("kv restore --namespace shop" in each for each in report["warnings"])


@pytest.mark.parametrize("by_key", [False, True])
@pytest.mark.parametrize(
    ("rival", "address"),
    [(("10.0.0.1", 30001), "cluster IP 10.0.0.1"), (("10.0.0.2", 30000), "node port 30000")],
)
def test_service_is_refused_if_its_address_was_taken_even_after_the_plan(
    store, by_key, rival, address
):
    web = service("shop", "web", "10.0.0.1", 30000)
    params = {"revision": store.lose(web), **({"key": web[0].decode()} if by_key else {})}
    plan = store.restore(dry_run=True, **params)
    store.write(service("other", "new", *rival))

    refusals = store.refusals(planned_at=plan["revision"], **params)

    assert f"Service other/new has taken its {address}" in refusals[web[0]]
    assert web[0] not in store.values()


def test_services_may_swap_their_ports_and_headless_ones_share_no_ip(store):
    def services(*ports):
        return [service("shop", name, "None", port) for name, port in zip("ab", ports, strict=True)]

    revision = store.write(SHOP, *services(30000, 30001), service("other", "c", "None"))
    store.write(*services(30001, 30000))

    assert store.restore(key="/registry/services/", prefix=True, revision=revision)["changed"] == 2


def test_node_port_is_allocated_beside_the_others(store):
    key = b"/registry/ranges/servicenodeports"
    store.lose(service("shop", "web", "10.0.0.1", 30009))
    store.write((key, wrap("v1", "RangeAllocation", encode({1: b"", 2: "30000-32767", 3: b"\1"}))))

    store.restore()

    assert bytes(unwrap(store.values()[key])[1].raw(3)) == b"\2\1"


def test_deleted_volume_returns_with_a_warning_and_a_released_one_stays(store):
    kept, foreign = volume("pv-2", "shop", "logs", "Retain"), volume("pv-3", "shop-2", "data")
    store.lose(
        CLAIM, VOLUME, claim("shop", "logs", "pv-2"), volume("pv-2", "shop", "logs"), foreign
    )
    store.write(kept)

    report = store.restore()

    assert {k: v for k, v in store.values().items() if b"volumes/" in k} == dict([VOLUME, kept])
    assert any("1 PersistentVolume was probably deleted" in each for each in report["warnings"])
    assert "The content of a volume is not in etcd, so it is not restored." in report["notes"]


@pytest.mark.parametrize(
    ("present", "reason"),
    [
        (volume("pv-1", "other", "new"), "belongs to the claim other/new"),
        (volume("pv-1", "shop", "data", deleting=True), "is being deleted now"),
    ],
)
def test_claim_is_refused_if_it_cannot_have_its_volume(store, present, reason):
    store.lose(CLAIM, VOLUME)
    store.write(present)

    assert reason in store.refusals()[CLAIM[0]]
    assert store.values() == dict([SHOP, present])


def test_custom_resource_without_its_definition_is_refused_with_all_that_it_owns(store):
    revision = store.lose(*FAMILY, PRICES, DEFINITION)

    refusals = store.refusals()

    assert [*refusals] == [FAMILY[0][0]]
    assert f"kv restore {WIDGETS.decode()} --rev {revision}" in refusals[FAMILY[0][0]]
    assert store.values() == dict([SHOP, PRICES])


def test_namespace_whose_owner_is_gone_is_refused(store):
    owner = custom("", "tenant")
    store.write(DEFINITION, owner, namespace("shop", owner=("Widget", "tenant")), PRICES)
    store.remove(owner, SHOP, PRICES)

    with pytest.raises(Conflict, match="its owner Widget tenant does not exist"):
        store.restore()
    store.write(owner)
    assert store.restore()["created"] == 2


@pytest.mark.parametrize(
    ("params", "restored"),
    [
        ({"kinds": ("ConfigMap", "services")}, [PRICES, service("shop", "prices", "10.0.0.1")]),
        ({"kinds": ("widgets.example.com",)}, [FAMILY[0]]),
        ({"kinds": ("configmap",), "key": "prices"}, [PRICES]),
        ({"key": "data"}, [CLAIM, VOLUME]),
    ],
)
def test_kind_and_name_narrow_the_plan(store, params, restored):
    store.write(DEFINITION)
    store.lose(*FAMILY, PRICES, service("shop", "prices", "10.0.0.1"), CLAIM, VOLUME)

    store.restore(namespace="shop", **params)

    assert store.values() == dict([DEFINITION, SHOP, *restored])


def test_narrow_plan_refuses_an_orphan_and_names_the_kinds_after_a_mistake(store):
    store.write(DEFINITION)
    store.lose(*FAMILY)

    with pytest.raises(BadRequest, match="no such object") as mistake:
        store.restore(kinds=("deploy",))
    assert "Deployment, Pod, ReplicaSet and Widget.example.com" in mistake.value.hint
    assert "its owner Deployment web" in store.refusals(kinds=("ReplicaSet",))[FAMILY[2][0]]


def test_encrypted_objects_return_unchanged_after_their_owners_and_before_what_they_own(store):
    widget, secret = encrypted(FAMILY[0]), encrypted(built_in("Secret", "shop", "db"))
    store.write(DEFINITION)
    store.lose(widget, *FAMILY[1:], secret)

    report = store.restore()

    assert store.values().items() >= {widget, secret}
    assert is_rising(store.revisions(widget, *FAMILY[1:], secret, SHOP))
    assert any("Secret and widgets.example.com" in each for each in report["notes"])


def test_objects_in_cbor_are_read_and_checked(store):
    ending = in_cbor(custom("shop", "ending", deletionTimestamp="2030-01-01T00:00:30Z"))
    widget, changed = (in_cbor(custom("shop", "first", spec={"sizes": [e]})) for e in "SL")
    store.write(DEFINITION)
    revision = store.lose(widget, ending, *FAMILY[1:])

    plan = store.restore(dry_run=True)

    assert "Widget.example.com" in [each["kind"] for each in plan["kinds"]]
    assert not any("ncrypted" in each for each in plan["notes"])
    assert [*store.refusals()] == [ending[0]]
    assert is_rising(store.revisions(widget, *FAMILY[1:]))
    store.write(changed)
    report = store.restore(key=widget[0].decode(), revision=revision)
    assert report["keys"][0]["fields"] == ["spec.sizes[0]"]


@pytest.mark.parametrize("value", [b"apiVersion: v1\nkind: Secret\n", PRICES[1][:-9], b""])
def test_object_in_an_unknown_encoding_is_refused_and_its_key_can_be_restored(store, value):
    key = b"/registry/secrets/shop/db"
    revision = store.lose(PRICES, (key, value))

    refusal = store.refusals()[key]

    assert "cannot read" in refusal
    assert f"kv restore {key.decode()} --rev {revision}" in refusal
    assert store.values() == dict([SHOP, PRICES])
    assert store.restore(key=key.decode(), revision=revision)["created"] == 1


def test_namespace_in_an_unknown_encoding_is_named_as_the_cause(store):
    revision = store.write((SHOP[0], b"apiVersion: v1"), PRICES)
    store.remove(SHOP, PRICES)

    with pytest.raises(BadRequest, match="cannot read"):
        store.restore()
    with pytest.raises(Conflict, match="cannot read"):
        store.restore(revision=revision)
    assert store.values() == {}


def test_encrypted_namespace_needs_a_time(store):
    revision = store.write(encrypted(SHOP))
    store.write(encrypted(SHOP, b"terminating"))
    store.remove(SHOP)

    with pytest.raises(BadRequest, match="is encrypted"):
        store.restore()
    assert store.restore(revision=revision)["created"] == 1


def test_another_prefix_is_restored_only_if_it_is_named(store):
    pairs = [(key.replace(b"/registry", b"/kubernetes.io"), value) for key, value in (SHOP, PRICES)]
    store.write(*pairs)
    store.remove(*pairs)

    with pytest.raises(BadRequest, match="is not in the history") as mistake:
        store.restore()
    assert "--etcd-prefix" in mistake.value.hint
    store.restore(etcd_prefix="kubernetes.io")
    assert store.values() == dict(pairs)


def below(prefix, pair):
    return pair[0].replace(b"/registry", prefix, 1), pair[1]


def route(prefix, name="web"):
    metadata = {"name": name, "namespace": "shop", "uid": f"uid-{name}"}
    found = {"kind": "Route", "apiVersion": "route.openshift.io/v1", "metadata": metadata}
    return prefix + f"/routes/shop/{name}".encode(), json.dumps(found).encode()


@pytest.mark.parametrize("has_file", [False, True])
def test_objects_of_openshift_return_from_its_second_prefix(store, tmp_path, has_file):
    space, prices = (below(b"/kubernetes.io", each) for each in (SHOP, PRICES))
    pairs = [space, prices, route(b"/openshift.io"), encrypted(route(b"/openshift.io", "tls"))]
    store.write(*pairs)
    store.remove(*pairs)
    (file := tmp_path / "a.db").write_bytes(b"".join(store.snapshot()))

    report = store.restore(etcd_prefix="/kubernetes.io", snapshot=str(file) if has_file else None)

    assert (store.values(), report["warnings"]) == (dict(pairs), [])
    assert is_rising(store.revisions(pairs[2], space))


@pytest.mark.parametrize("has_file", [False, True])
@pytest.mark.parametrize("prefix", [b"/calico/v3", b"/registry/sample/example.com", b"/z"])
def test_objects_under_an_unknown_prefix_are_refused_with_their_command(
    store, tmp_path, prefix, has_file
):
    foreign = route(prefix)
    other_cluster = [below(b"/tenant", each) for each in (SHOP, PRICES)]
    revision = store.lose(PRICES, foreign, *other_cluster, (b"/app/carts/shop/a", b"3"))
    (file := tmp_path / "a.db").write_bytes(b"".join(store.snapshot()))

    refusals = store.refusals(snapshot=str(file) if has_file else None)

    directory = foreign[0].removesuffix(b"web").decode()
    assert [*refusals] == [foreign[0]]
    assert f"kv restore {directory} --prefix " in refusals[foreign[0]]
    assert store.restore(key=directory, prefix=True, revision=revision)["warnings"] == []
    assert store.values() == dict([SHOP, PRICES, foreign])
    assert store.restore(revision=revision)["refused"] == 0


def test_cron_job_that_forgets_its_job_during_the_restore_is_written_again(store, monkeypatch):
    def cron_job(schedule, active):
        fields = {2: encode({1: schedule}), 3: encode({1: active} if active else {})}
        return built_in("CronJob", "shop", "report", spec=fields)

    wanted, job = cron_job("@daily", "a"), built_in("Job", "shop", "a", owner=("CronJob", "report"))

    def restore_while(update):
        def controller(_):
            if wanted[0] in store.values() and job[0] not in store.values():
                store.write(update)

        store.lose(wanted, job)
        monkeypatch.setattr(restore, "_wait", controller)
        assert store.restore()["created"] == 3
        return store.values()[wanted[0]]

    assert restore_while(cron_job("@daily", "")) == wanted[1]
    assert is_rising(store.revisions(job, wanted, SHOP))
    assert restore_while(edited := cron_job("@hourly", "")) == edited[1]


def test_deletion_that_began_before_the_compaction_is_not_mistaken_for_a_good_state(store):
    store.compact(store.lose(PRICES) + 1)

    with pytest.raises(BadRequest, match="is not in the history since revision"):
        store.restore()


def test_namespace_that_is_deleted_again_at_once_is_a_failure(store, monkeypatch):
    store.lose(PRICES)
    monkeypatch.setattr(restore, "_wait", lambda _: store.remove(SHOP, PRICES))

    with pytest.raises(PartlyDone, match="is being deleted again") as failure:
        store.restore()

    assert any("deleted 2 restored objects" in each for each in failure.value.data["warnings"])


def test_object_that_is_deleted_again_is_a_failure_unless_kubernetes_replaces_it(
    store, monkeypatch
):
    store.write(DEFINITION)
    hidden = encrypted(built_in("Secret", "shop", "hidden"), b"key")
    owned = built_in("Secret", "shop", "password", owner=("Widget", "first"))
    revision = store.lose(PRICES, hidden, owned, *FAMILY)
    monkeypatch.setattr(restore, "_wait", lambda _: store.remove(FAMILY[-1]))
    assert "deleted 1 restored object" in store.restore()["warnings"][-1]

    for lost in PRICES, hidden, owned:
        store.remove(lost)
        monkeypatch.setattr(restore, "_wait", lambda _, lost=lost: store.remove(lost))
        with pytest.raises(PartlyDone, match=f"{lost[0].decode()} was restored, and is being"):
            store.restore(revision=revision)


def test_token_of_a_service_account_that_was_created_again_is_refused(store):
    account = built_in("ServiceAccount", "shop", "default")
    named = {"name": "default", "uid": "uid-ServiceAccount-default"}
    annotations = {f"kubernetes.io/service-account.{name}": it for name, it in named.items()}
    metadata = {"name": "token", "namespace": "shop", "uid": "t", "annotations": annotations}
    secret = {"apiVersion": "v1", "kind": "Secret", "type": TOKEN, "metadata": metadata}
    token = b"/registry/secrets/shop/token", json.dumps(secret).encode()
    revision = store.lose(account, token, PRICES)
    assert store.restore()["created"] == 4

    store.remove(token)
    store.write(built_in("ServiceAccount", "shop", "default", uid="new"))

    assert "ServiceAccount" in store.refusals(revision=revision)[token[0]]


@pytest.mark.parametrize("has_file", [False, True])
def test_objects_of_the_cluster_that_the_namespace_owns_return_after_it(store, tmp_path, has_file):
    owned = built_in("ClusterRole", "", "reader", owner=("Namespace", "shop"))
    foreign = built_in("ClusterRole", "", "other", owner=("Namespace", "shop-2"))
    store.lose(PRICES, owned, foreign)
    (file := tmp_path / "a.db").write_bytes(b"".join(store.snapshot()))

    store.restore(snapshot=str(file) if has_file else None)

    assert store.values() == dict([SHOP, PRICES, owned])
    assert is_rising(store.revisions(PRICES, SHOP, owned))


def test_undo_keeps_the_later_changes_of_users_and_not_those_of_controllers(store):
    def deployment(name, replicas, ready):
        fields = {2: encode({1: replicas}), 3: encode({2: ready})}
        return built_in("Deployment", "shop", name, spec=fields)

    before = store.write(SHOP)
    until = store.write(deployment("a", 1, 0), deployment("b", 1, 0))
    store.write(deployment("a", 1, 1), scaled := deployment("b", 2, 0))

    report = store.restore(revision=before, until=until, delete_extras=True)

    assert (store.values(), report["newer"]) == (dict([SHOP, scaled]), 1)


def test_plan_names_the_changed_fields_and_no_value(store, tmp_path):
    def objects(password):
        applied = "kubectl.kubernetes.io/last-applied-configuration", f'{{"password":"{password}"}}'
        return [
            built_in(
                "Secret", "shop", "db", annotation=applied, spec={2: entry("password", password)}
            ),
            encrypted(built_in("Secret", "shop", "hidden"), password.encode()),
            custom(
                "shop", "first", spec={"users": [{"name": "a", "password": password}], "size": 1}
            ),
        ]

    revision = store.write(DEFINITION, SHOP, *objects("hunter1"))
    store.write(*objects("hunter2"))

    plan = store.restore(revision=revision, dry_run=True, list_to=str(tmp_path / "keys"))

    assert [each["fields"] for each in plan["keys"]] == [
        ["spec.users[name=a].password"],
        ["metadata.annotations[kubectl.kubernetes.io/last-applied-configuration]", "data.password"],
        [],
    ]
    shown = json.dumps(plan), *plan_lines(plan), (tmp_path / "keys").read_text()
    assert not any("hunter" in each for each in shown)
    assert store.restore(revision=revision)["keys"] == plan["keys"]


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({"namespace": "Shop"}, "not a valid name"),
        ({"namespace": "shop", "key": "/registry/x"}, "name of an object"),
        ({"key": "a", "revision": 1, "etcd_prefix": "/a"}, "needs --namespace or --kind"),
        ({"key": "/registry/x", "kinds": ("Secret",)}, "name of an object"),
    ],
)
def test_wrong_parameters_are_explained(params, message):
    with pytest.raises(BadRequest, match=message):
        RestoreKeys(**params).checked_key()


@pytest.mark.parametrize(
    ("value", "beginning"),
    [
        (PRICES[1], "ConfigMap shop/prices, age 1h00m, last written by kubectl, "),
        (namespace("a", deleting=True)[1], "Namespace a, age 1h00m, deletion began 58m20s ago, "),
        (FAMILY[0][1], "Widget shop/first, last written by kubectl, "),
        (in_cbor(FAMILY[0])[1], "Widget shop/first, last written by kubectl, "),
        (in_cbor(FAMILY[0])[1][:-9], None),
        (encrypted(PRICES)[1], "a Kubernetes object, encrypted with aesgcm, "),
        (PRICES[1][:-9], None),
        (b'{"apiVersion": "v1", "kind": "Config"}', None),
    ],
)
def test_object_is_described_in_one_line(value, beginning):
    line = object_line(value, CREATED_S + 3_600)

    assert (line and line[: len(beginning)]) == beginning
