"""A mask hides a value, but not what a step does to it."""

import json
from base64 import b64encode
from uuid import uuid4

import pytest

from conclave.tools.explore.objects.expected import Expected
from conclave.tools.explore.objects.snapshot import Snapshot
from tests.tools.explore.objects.test_expected import DAYS, NUMBERS, differences, taught, thing

STAMP = "spec.template.metadata.annotations.restartedAt"
CERTIFICATE, KEY = "-----BEGIN CERTIFICATE-----", "-----BEGIN EC PRIVATE KEY-----"


def now():
    return f"2026-01-01T10:00:00.{next(NUMBERS)}Z"


def random(start=""):
    return b64encode(f"{start}{uuid4().hex}".encode("latin-1")).decode()


def workload(kind="Deployment", key="restartedAt", value=now):
    pod = {"containers": [{"name": "web"}]}
    template = {"metadata": {"annotations": {key: value()}}, "spec": pod}
    return thing(kind, "web", spec={"template": template})


def secret():
    return thing("Secret", "login", data={"password": random()})


def claim(**spec):
    return thing("PersistentVolumeClaim", "data", spec=spec)


def step(before, after):
    dropped = [before] if before.uid != after.uid else []
    return Snapshot([after], dropped, days=DAYS, before=[before], dropped=dropped)


def keeps(create):
    return step(*[create()] * 2)


def changes(create):
    return step(create(), create())


def clean(*snapshots, ignore=()):
    expected = Expected(ignore)
    for each in snapshots:
        expected.learn(1, each)
    return expected


@pytest.mark.parametrize(
    ("create", "usual", "wrong", "summary", "entry"),
    [
        (workload, changes, keeps, f"keeps its old {STAMP}", "Deployment spec.template"),
        (lambda: workload("Database"), changes, keeps, f"keeps its old {STAMP}", STAMP),
        (
            lambda: workload(key="generation", value=lambda: str(next(NUMBERS))),
            changes,
            keeps,
            "keeps its old spec.template.metadata.annotations.generation",
            "Deployment",
        ),
        (secret, keeps, changes, "has a new data.password", "Secret login data.password"),
        (secret, changes, keeps, "keeps its old data.password", "Secret"),
        (claim, keeps, changes, "is replaced", "PersistentVolumeClaim metadata.uid"),
        (lambda: thing("Namespace", "a"), keeps, changes, "is replaced", "Namespace a"),
    ],
)
def test_other_history_is_a_difference_unless_it_is_ignored(create, usual, wrong, summary, entry):
    runs = [usual(create) for _ in range(3)]
    ignoring = clean(*runs, ignore=[entry])

    assert clean(*runs).differences(1, usual(create)) == []
    (found,) = clean(*runs).differences(1, wrong(create))
    assert found.summary == f"{found.object} {summary}"
    assert ignoring.unused_entries() == []
    assert ignoring.differences(1, wrong(create)) == []


def test_history_on_which_clean_runs_disagree_is_learned():
    expected = clean(keeps(secret), keeps(secret))
    (found,) = expected.differences(1, changes(secret))
    assert not expected.is_learned(1, found)

    expected.learn(1, changes(secret))

    assert expected.is_learned(1, found)
    assert expected.differences(1, changes(secret)) == expected.differences(1, keeps(secret)) == []


@pytest.mark.parametrize(
    ("create", "fields"),
    [
        (workload, [STAMP]),
        (lambda: thing("ConfigMap", "a", data={"id": random()}), ["data.id"]),
        (
            lambda: thing("Service", "a", spec={"healthCheckNodePort": next(NUMBERS)}),
            ["spec.healthCheckNodePort"],
        ),
        (lambda: thing("Database", "a", status={"since": now(), "id": random()}), []),
        (lambda: thing("PersistentVolumeClaim", "a", api="example.com/v1"), []),
    ],
)
def test_other_changes_are_at_most_a_note(create, fields):
    expected, run = clean(keeps(create), keeps(create)), changes(create)

    assert expected.differences(1, run) == []
    assert [each.field for each in expected.harmless_deviations(1, run)] == fields


@pytest.mark.parametrize(
    ("renewed", "wrong"),
    [("cert", ""), ("cert key", ""), ("key", "key"), ("cert key password", "password")],
)
def test_certificate_may_be_renewed_with_its_key(renewed, wrong):
    def data():
        return {"cert": random(CERTIFICATE), "key": random(KEY), "password": random()}

    expected = clean(*(keeps(lambda: thing("Secret", "a", data=data())) for _ in range(2)))
    old = data()
    new = old | {key: data()[key] for key in renewed.split()}

    found = expected.differences(1, step(*(thing("Secret", "a", data=it) for it in (old, new))))

    assert [each.field for each in found] == [f"data.{key}" for key in wrong.split()]


@pytest.mark.parametrize(
    ("starts", "is_renewal"),
    [
        ({"tls.crt": "", "tls.key": ""}, True),
        ({"cert": "0\x82\x01\x100", "key": "0\x81\x87\x02\x01\x00"}, True),
        ({"store": "0\x82\x01\x10\x02\x01\x03"}, True),
        ({"kubeconfig": "data: " + b64encode(CERTIFICATE.encode()).decode()}, True),
        ({"tls.crt": "", "encryption.key": ""}, False),
        ({"db.conf": f"{CERTIFICATE}same-----END CERTIFICATE----- password="}, False),
    ],
)
def test_renewal_is_recognised_in_each_encoding(starts, is_renewal):
    def create():
        return thing("Secret", "a", data={key: random(start) for key, start in starts.items()})

    found = clean(keeps(create), keeps(create)).differences(1, changes(create))

    assert len(found) == (0 if is_renewal else 1)


@pytest.mark.parametrize(("spec", "count"), [({}, 0), ({"volumeName": "a"}, 1)])
def test_claim_of_the_same_step_may_be_replaced_until_it_is_bound(spec, count):
    expected = clean(Snapshot([claim()], days=DAYS))

    found = expected.differences(1, Snapshot([claim()], days=DAYS, dropped=[claim(**spec)]))

    assert len(found) == count


@pytest.mark.parametrize(
    "status",
    [
        '{"conditions": [{"type": "Ready", "observedGeneration": %d}]}',
        '{"parents": [{"conditions": [{"type": "A", "observedGeneration": %d}]}]}',
        '{"lastObservedGeneration": "%d"}',
        '{"sync": {"observed_generation": %d}}',
    ],
)
def test_each_observed_generation_has_to_be_current_if_it_was(status):
    def database(observed, generation):
        content = json.loads(status % observed)
        return thing("Database", "a", metadata={"generation": generation}, status=content)

    assert differences(taught([database(2, 2)]), database(3, 3)) == []
    assert len(differences(taught([database(2, 2)]), database(1, 2))) == 1
    assert differences(taught([database(1, 2)]), database(1, 3)) == []
    assert (
        differences(taught([database(2, 2)], ignore=["Database status*eneration"]), database(1, 2))
        == []
    )


def test_field_that_is_only_named_like_a_counter_is_compared():
    on, off = (thing("Database", "a", spec={"keyGeneration": it}) for it in (True, False))

    assert len(differences(taught([on]), off)) == 1


def test_annotation_of_kubectl_apply_shows_no_secret_data():
    key = "kubectl.kubernetes.io/last-applied-configuration"
    old, new = (
        thing("Secret", "a", metadata={"annotations": {key: json.dumps({"data": it})}})
        for it in ("pw1", "pw2")
    )

    (text,) = differences(taught([old]), new)

    assert "pw" not in text
