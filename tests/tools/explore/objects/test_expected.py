"""Objects are compared with those of clean runs, except for what has to differ."""

import json
from itertools import count
from uuid import uuid4

import pytest

from conclave.cluster.kubernetes.objects import LEADER
from conclave.tools.explore.objects.expected import Expected, Mask
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import read_stored
from conclave.tools.explore.objects.unclear.conditions import perhaps_harmless
from conclave.tools.scenario.errors import BadDrill

NUMBERS = count(10)
DAYS = {"2026-01-01"}
CUSTOM = "example.com/v1"
OTHER = "other.io/v1"
API_VERSIONS = {
    "CronJob": "batch/v1",
    "CustomResourceDefinition": "apiextensions.k8s.io/v1",
    "Database": CUSTOM,
    "Deployment": "apps/v1",
    "IPAddress": "networking.k8s.io/v1",
    "Job": "batch/v1",
    "Lease": "coordination.k8s.io/v1",
    "ReplicaSet": "apps/v1",
}


def thing(kind, name, *, api=None, by="operator", metadata=(), **content):
    """Return an object with a new UID, version and time."""
    number = next(NUMBERS)
    usual = {
        "name": name,
        "namespace": "default",
        "uid": str(uuid4()),
        "generation": number,
        "creationTimestamp": f"2026-01-01T10:00:{number % 50 + 10}Z",
        "managedFields": [{"manager": by, "fieldsV1": {f"f:{number}": {}}}],
    }
    api = api or API_VERSIONS.get(kind, "v1")
    document = {"apiVersion": api, "kind": kind, "metadata": usual | dict(metadata), **content}
    return read_stored(json.dumps(document).encode())


def generated(kind, prefix, **more):
    return thing(kind, f"{prefix}{next(NUMBERS):05x}", metadata={"generateName": prefix}, **more)


def taught(*runs, ignore=()):
    expected = Expected(ignore)
    for each in runs:
        expected.learn(1, Snapshot([*filter(None, each)], days=DAYS))
    return expected


def differences(expected, *present, deleted=()):
    present = [*filter(None, present)]
    return [str(each) for each in expected.differences(1, Snapshot(present, deleted, days=DAYS))]


def family():
    child, service = generated("Secret", "mine-"), f"10.0.3.{next(NUMBERS) % 250}"
    status = {
        "child": f"{child.name}.default.svc",
        "childUid": child.uid,
        "url": f"http://{service}:80",
        "conditions": [{"type": "Ready", "observedGeneration": next(NUMBERS)}],
        "since": f"at 2026-01-01 10:00:00.{next(NUMBERS)} +0000",
    }
    ports = [{"port": 80, "nodePort": 30_000 + next(NUMBERS)}]
    return (
        child,
        thing("Service", "mine", spec={"clusterIP": service, "ports": ports}),
        thing("Database", "mine", status=status),
    )


def test_generated_names_uids_addresses_times_and_counters_need_no_learning():
    expected = taught(family())

    assert differences(expected, *family()) == []
    assert expected.masks == []


def test_second_child_with_a_generated_name_is_extra():
    found = differences(taught(family()), *family(), generated("Secret", "mine-"))

    assert found == ["Secret default/mine-* is extra: there are 2, but 1 in the clean runs"]


def test_extra_objects_with_random_names_are_the_same_difference():
    runs = (Snapshot([thing("Job", name)], days=DAYS) for name in ("tmp-xkcq", "tmp-bwzr"))

    found = {each.identity for run in runs for each in taught([]).differences(1, run)}

    assert found == {"extra Job"}


def test_object_that_is_gone_is_missing():
    assert differences(taught([thing("Secret", "db")])) == ["Secret default/db is missing"]


def test_wrong_field_is_named_with_both_values():
    def database(ready):
        conditions = [{"type": "Synced", "status": "True"}, {"type": "Ready", "status": ready}]
        return thing("Database", "mine", status={"conditions": conditions})

    assert differences(taught([database("True")]), database("False")) == [
        'Database default/mine: status.conditions[type=Ready].status is "False", but "True" in the'
        " clean runs"
    ]


def test_order_of_named_items_and_of_plain_values_does_not_count():
    def database(*words):
        conditions = [{"type": each} for each in words]
        return thing("Database", "a", metadata={"finalizers": words}, status={"all": conditions})

    assert differences(taught([database("a", "b")]), database("b", "a")) == []


def test_time_far_from_now_is_compared():
    old, new = (
        thing("Job", "a", spec={"until": f"{year}-01-01T00:00:00Z"}) for year in (2031, 2032)
    )

    assert len(differences(taught([old]), new)) == 1


def test_observed_generation_has_to_be_current_only_if_it_was():
    def database(observed):
        return thing("Db", "a", metadata={"generation": 2}, status={"observedGeneration": observed})

    assert len(differences(taught([database(2)]), database(1))) == 1
    assert differences(taught([database(1)]), database(2)) == []


def test_order_of_a_command_counts():
    old, new = (thing("Job", "a", spec={"command": ["cp", *each]}) for each in ("ab", "ba"))

    assert len(differences(taught([old]), new)) == 1


def test_reference_to_a_deleted_object_of_the_same_name_differs():
    def child_of(owner):
        return thing(
            "Secret", "db", metadata={"ownerReferences": [{"kind": "X", "uid": owner.uid}]}
        )

    first, old, new = (thing("Database", "mine") for _ in range(3))

    (found,) = differences(taught([first, child_of(first)]), new, child_of(old), deleted=[old])

    assert 'is "uid of deleted Database default/mine", but "uid of Database default/mine"' in found


def test_objects_of_kubernetes_alone_are_not_compared_except_claims_and_orphans():
    by = "kube-controller-manager"
    owned = thing("ReplicaSet", "web-1", by=by, metadata={"ownerReferences": [{"kind": "X"}]})
    made = owned, thing("PersistentVolumeClaim", "data-0", by=by), thing("Pod", "orphan", by=by)

    found = differences(taught([]), *made, thing("Lease", "election"), thing("Event", "a.1"))

    assert found == ["PersistentVolumeClaim default/data-0 is extra", "Pod default/orphan is extra"]


def test_object_of_kubernetes_that_lacks_the_controllers_label_is_wrong_and_not_missing():
    labelled = thing("Node", "a", metadata={"labels": {"seen": "yes"}})

    found = differences(taught([labelled]), thing("Node", "a", by="kube-apiserver"))

    assert found == ['Node default/a: metadata.labels.seen is absent, but "yes" in the clean runs']


def test_value_of_a_secret_is_never_shown():
    secrets = [thing("Secret", "db", data={"password": each}) for each in ("aHVudGVy", "b3RoZXI=")]

    (found,) = differences(taught(secrets[:1]), secrets[1])

    assert found.startswith('Secret default/db: data.password is "sha256:')
    assert "aHVudGVy" not in found
    assert "b3RoZXI=" not in found


def test_long_values_are_shown_where_they_differ():
    maps = [thing("ConfigMap", "a", data={"a.conf": "x" * 500 + f"size={n}"}) for n in (1, 2)]

    (found,) = differences(taught(maps[:1]), maps[1])

    assert found.startswith("ConfigMap default/a: data[a.conf] is …xxx")
    assert 'size=2", but …' in found
    assert 'size=1" in the clean runs' in found


def with_token(**data):
    return thing("ConfigMap", "a", data={"size": "1", **data})


def test_field_that_differs_between_clean_runs_may_have_any_value_but_has_to_exist():
    expected = taught([with_token(token="x")], [with_token(token="y")])

    assert expected.masks == [
        Mask(object="ConfigMap default/a", field="data.token", values=('"x"', '"y"'), steps=(1,))
    ]
    assert differences(expected, with_token(token="z")) == []
    assert differences(expected, with_token()) == [
        'ConfigMap default/a: data.token is absent, but "x" in the clean runs'
    ]


def test_random_line_does_not_mask_the_other_lines_of_its_text():
    def with_file(size):
        return with_token(file=f"size={size}\npassword={uuid4().hex}\n")

    expected = taught([with_file(2)], [with_file(2)])

    assert [len(differences(expected, with_file(size))) for size in (1, 2)] == [1, 0]


def test_random_values_of_secrets_that_were_equal_have_to_stay_equal():
    def pair(*passwords):
        names = "client", "server"
        return [
            thing("Secret", n, data={"key": it}) for n, it in zip(names, passwords, strict=True)
        ]

    expected = taught(pair("a", "a"), pair("b", "b"))

    assert differences(expected, *pair("c", "c")) == []
    (found,) = differences(expected, *pair("c", "d"))
    assert found.startswith("Secret default/server: data.key is ")
    assert found.endswith("but equal to Secret default/client data.key in the clean runs")


@pytest.mark.parametrize(
    ("name", "key", "is_masked"), [("members", "name", True), ("conditions", "type", False)]
)
def test_role_that_moves_between_two_items_may_be_on_any(name, key, is_masked):
    def database(leader, healthy="abc"):
        items = [{key: each, "healthy": each in healthy} for each in "abc"]
        items["abc".index(leader)]["isLeader"] = True
        return thing("Database", "mine", status={name: items})

    expected = taught([database("a")], [database("b")])

    assert (differences(expected, database("c")) == []) == is_masked
    assert len(differences(expected, database("a", healthy="ab"))) == 1


def test_mask_holds_only_after_the_step_that_has_taught_it():
    expected = taught([with_token(token="x")])
    for token in "xy":
        expected.learn(2, Snapshot([with_token(token=token)], days=DAYS))

    assert len(differences(expected, with_token(token="y"))) == 1


def test_number_of_objects_may_be_any_of_the_clean_runs():
    def children(number):
        return [generated("Secret", "mine-") for _ in range(number)]

    expected = taught(children(1), children(3))

    assert [len(differences(expected, *children(n))) for n in range(5)] == [1, 0, 0, 0, 1]
    assert [(each.field, each.values) for each in expected.masks] == [("", ("1", "3"))]


def test_name_that_a_program_makes_at_random_is_learned_and_a_duplicate_is_still_found():
    def run(*suffixes):
        children = [thing("Job", f"backup-{each}") for each in suffixes]
        return [*children, thing("Database", "mine", status={"job": children[0].name})]

    expected = taught(run("a81f"), run("a7c2"))

    assert [(it.object, it.field) for it in expected.masks] == [("Job backup-*", "metadata.name")]
    assert differences(expected, *run("0000")) == []
    assert differences(expected, *run("0000", "1111")) == [
        "Job default/backup-* is extra: there are 2, but 1 in the clean runs"
    ]


@pytest.mark.parametrize(
    ("entry", "masks"),
    [
        ("ConfigMap default/a data.token", True),
        ("configmap a data", True),
        ("ConfigMap/a data.t*", True),
        ("ConfigMap data.token", True),
        ("ConfigMap a", True),
        ("ConfigMap", True),
        ("data.token", True),
        ("ConfigMap other/a data.token", False),
        ("ConfigMap data.tok", False),
        ("Secret data.token", False),
    ],
)
def test_entry_of_ignore_masks_what_it_names(entry, masks):
    expected = taught([with_token(token="x")], ignore=[entry])

    assert (differences(expected, with_token(token="y")) == []) is masks
    assert expected.unused_entries() == ([] if masks else [entry])


def test_ignored_field_does_not_excuse_a_missing_object():
    expected = taught([with_token()], ignore=["ConfigMap data", "metadata.labels[a.b/*]"])

    assert differences(expected) == ["ConfigMap default/a is missing"]


@pytest.mark.parametrize("entry", [" ", "a b c d", "metadata.annotations[x", "x" * 2_000])
def test_malformed_entry_of_ignore_is_rejected(entry):
    with pytest.raises(BadDrill, match="ignore: invalid entry"):
        Expected([entry])


def test_other_number_of_creations_is_told():
    expected = Expected()
    expected.learn_creations(Snapshot(created=[generated("Secret", "mine-")]))
    twice = [generated("Secret", "mine-") for _ in range(2)]

    found = expected.other_creations(Snapshot(twice[1:], twice[:1], twice))

    assert list(found) == [("Secret default/mine-*", 2, 1)]


@pytest.mark.parametrize("value", [b"", b"k8s\0\x0a", b"[]", b'{"kind": "X"}', b"[" * 10_000])
def test_value_that_is_not_an_object_is_left_out(value):
    assert read_stored(value) is None


@pytest.mark.parametrize(
    ("kind", "part", "key"),
    [
        ("CronJob", "status", "active"),
        ("Deployment", "status", "conditions"),
        ("Event", "spec", "source"),
        ("IPAddress", "spec", "address"),
        ("Job", "status", "uncountedTerminatedPods"),
        ("Lease", "spec", "holderIdentity"),
        ("Node", "status", "phase"),
        ("Pod", "status", "podIP"),
        ("Service", "spec", "clusterIP"),
        ("Service", "spec", "nodePort"),
    ],
)
def test_fixed_mask_covers_only_the_built_in_kind(kind, part, key):
    def compared(api):
        old, new = (thing(kind, "a", api=api, **{part: {key: f"10.0.0.{n}"}}) for n in (1, 2))
        return differences(taught([old]), new)

    assert compared(None) == []
    assert compared(CUSTOM) == [
        f'{kind} default/a: {part}.{key} is "10.0.0.2", but "10.0.0.1" in the clean runs'
    ]


def test_only_built_in_kinds_are_definitions_or_never_compared():
    assert thing("CustomResourceDefinition", "a").is_definition
    assert not thing("CustomResourceDefinition", "a", api=CUSTOM).is_definition
    assert thing("Event", "a", api="events.k8s.io/v1") is None
    assert thing("Event", "a", api=CUSTOM) is not None
    assert thing("ConfigMap", "lock", metadata={"annotations": {LEADER: "{}"}}) is None


@pytest.mark.parametrize(("api", "is_compared"), [("apps/v1", True), (CUSTOM, False)])
def test_owner_is_a_stateful_set_only_in_the_apps_group(api, is_compared):
    metadata = {"ownerReferences": [{"apiVersion": api, "kind": "StatefulSet"}]}

    pod = thing("Pod", "a", by="kube-controller-manager", metadata=metadata)

    assert pod.is_compared is is_compared


@pytest.mark.parametrize("data", [{"password": "hunter"}, ["hunter"], "hunter"])
def test_data_of_a_custom_secret_is_compared_but_not_shown(data):
    expected = taught([thing("Secret", "a", api=CUSTOM)])

    (found,) = differences(expected, thing("Secret", "a", api=CUSTOM, data=data))

    assert "sha256:" in found
    assert "hunter" not in found


def test_only_values_of_core_secrets_have_to_stay_equal():
    def secrets(*values):
        return [
            thing("Secret", name, api=api, data={"key": value})
            for api in ("v1", CUSTOM)
            for name, value in zip("ab", values, strict=True)
        ]

    (found,) = differences(taught(secrets(1, 1), secrets(2, 2)), *secrets(3, 4))

    assert found.startswith("Secret.core default/b: data.key is ")


def services(core, custom):
    return [
        thing("Service", "a", spec={"size": core}),
        thing("Service", "a", api=CUSTOM, spec={"size": custom}),
    ]


def test_objects_of_different_groups_are_not_paired():
    found = differences(taught([thing("Database", "a")]), thing("Database", "a", api=OTHER))

    assert found == ["Database.other.io default/a is extra", "Database default/a is missing"]


def test_learned_mask_covers_one_group():
    expected = taught(services(1, 1), services(2, 1))

    assert [each.object for each in expected.masks] == ["Service.core default/a"]
    assert differences(expected, *services(3, 3)) == [
        "Service.example.com default/a: spec.size is 3, but 1 in the clean runs"
    ]


def test_random_name_covers_one_group():
    def jobs(built_in, custom):
        return [thing("Job", f"run-{built_in}"), thing("Job", f"run-{custom}", api=CUSTOM)]

    expected = taught(jobs("a1", "up"), jobs("b2", "up"))

    assert [each.object for each in expected.masks] == ["Job.batch run-*"]
    assert differences(expected, *jobs("c3", "up")) == []
    assert len(differences(expected, *jobs("c3", "no"))) == 2


def test_reference_to_the_object_of_another_group_differs():
    both = services(1, 1)
    old, new = (with_token(owner=each.uid) for each in both)

    (found,) = differences(taught([*both, old]), *both, new)

    assert '"uid of Service.example.com default/a", but "uid of Service.core default/a"' in found


def test_title_has_its_group_at_each_step_if_a_later_step_is_ambiguous():
    expected = taught(services(1, 1)[:1])
    expected.learn(2, Snapshot(services(1, 1), days=DAYS))

    assert differences(expected) == ["Service.core default/a is missing"]


def test_title_does_not_change_after_the_first_clean_run():
    expected = taught(services(1, 1)[:1], services(1, 1))

    assert differences(expected) == ["Service default/a is missing"]
    assert [each.object for each in expected.masks] == ["Service.example.com default/a"]


def test_creations_are_counted_by_group():
    core, custom = services(1, 1)
    expected = Expected()
    expected.learn_creations(Snapshot(created=[core, custom]))

    assert list(expected.other_creations(Snapshot(created=[core, core]))) == [
        ("Service.core default/a", 2, 1),
        ("Service.example.com default/a", 0, 1),
    ]


@pytest.mark.parametrize(
    ("entry", "left"),
    [
        ("Service.core", ["Service.example.com"]),
        ("service.example.com/a spec", ["Service.core"]),
        ("Service.example.com default/a: spec.size", ["Service.core"]),
        ("*.example.com *", ["Service.core"]),
        ("Service.* spec.size", []),
        ("spec.size", []),
        ("Service.example", ["Service.core", "Service.example.com"]),
        ("*.core", ["Service.core", "Service.example.com"]),
        ("*com", ["Service.core", "Service.example.com"]),
    ],
)
def test_entry_of_ignore_masks_the_group_that_it_names(entry, left):
    expected = taught(services(1, 1), ignore=[entry])

    assert [each.split()[0] for each in differences(expected, *services(2, 2))] == left
    assert expected.ambiguous_entries() == []


def test_entry_may_name_a_group_that_the_title_omits():
    assert differences(taught([thing("Job", "a")], ignore=["Job.batch a"])) == []


def test_bare_kind_masks_all_groups_with_a_note():
    expected = taught(services(1, 1), ignore=["Service spec.size"])

    assert expected.ambiguous_entries() == [
        "ignore: 'Service spec.size' matches kinds of several API groups; to select one, write"
        " Service.core or Service.example.com"
    ]
    assert differences(expected, *services(2, 2)) == []


def test_bare_kind_that_matches_in_one_group_has_no_note():
    expected = taught(services(1, None), ignore=["Service spec.size"])

    assert expected.ambiguous_entries() == []


@pytest.mark.parametrize(
    ("first", "second", "is_unclear"),
    [
        ("Progressing False Done", "", True),
        ("UpdateInProgress False Done", "", True),
        ("Progressing True Waiting", "", False),
        ("Progressing False Done", "Progressing False DeadlineExceeded", False),
        ("Ready False Failed", "", False),
        ("Progressing False ProgressDeadlineExceeded", "", False),
        ("Reconciling False ReconcileError", "", False),
        ("UpgradeInProgress False UpgradeFailed", "", False),
        ("Progressing False NotReady", "", False),
        ("Progressing False CompletedWithErrors", "", False),
        ("Progressing False NoNodesAvailable", "", False),
        ("Progressing False QuotaExhausted", "", False),
        ("Progressing False TimeoutWaitingForReady", "", False),
        ("Progressing False RollbackSucceeded", "", False),
        ("Progressing False  failed", "", False),
        ("Progressing False", "", True),
        ("Progressing False FailoverCompleted", "", True),
        ("Progressing False NoErrors", "", True),
        ("Progressing False AsExpected", "", True),
        ("Progressing False NewReplicaSetAvailable", "", True),
        ("Progressing False NotProgressing", "", True),
        ("Progressing False GroupsProgressing", "", True),
        ("Progressing False ErrorWhileProgressing", "", False),
        ("Reconciling False ReconcileSuccess", "", True),
        ("UpgradeInProgress False NoUpgradeInProgress", "", True),
        ("Degraded False RecoveredFromFailure", "", True),
        ("Stalled False NoErrors", "", True),
    ],
)
def test_words_of_a_condition_only_make_its_difference_unclear(first, second, is_unclear):
    def database(words):
        condition = dict(
            zip(("type", "status", "reason", "message"), words.split(" "), strict=False)
        )
        return thing("Database", "mine", status={"conditions": [condition] if words else []})

    for clean, found in ((first, second), (second, first)):
        wrong = taught([database(clean)]).differences(1, Snapshot([database(found)], days=DAYS))
        assert wrong
        assert perhaps_harmless(wrong) == (wrong if is_unclear else [])
