"""Which facts of a clean run are signs of a stuck operator, and which are not."""

import json

import pytest

from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.progress import Fix
from conclave.tools.explore.model.result import Panic
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import read_stored
from conclave.tools.explore.run.stuck.facts import LoggedError, StepEnd
from conclave.tools.explore.run.stuck.signs import signs_of
from conclave.tools.explore.run.stuck.summary import summary_of
from conclave.tools.kube.stand_in.pod_network.failures import Failure

ADDRESS = "198.18.0.5"
CHANGED_MS = 1_000


def thing(version, kind, name="mine", metadata=None, **fields):
    own = {"name": name, "namespace": "default", "uid": f"{kind}/{name}", **(metadata or {})}
    return {"apiVersion": version, "kind": kind, "metadata": own, **fields}


DEFINITION = thing(
    "apiextensions.k8s.io/v1beta1",
    "CustomResourceDefinition",
    spec={
        "group": "shop.test",
        "names": {"kind": "Database", "plural": "databases"},
        "subresources": {"status": {}},
    },
)


def database(generation=1, status=None, **conditions):
    listed = [{"type": name, "status": str(value)} for name, value in conditions.items()]
    status = status or ({"conditions": listed} if listed else {})
    return thing("shop.test/v1", "Database", metadata={"generation": generation}, status=status)


def pod(phase="Running", volume=None, **status):
    mounts = [{"name": "v", "mountPath": "/v"}] if volume else []
    spec = {"containers": [{"name": "db", "image": "shop.test/db:1", "volumeMounts": mounts}]}
    spec["volumes"] = [{"name": "v", **volume}] if volume else []
    usual = {"podIP": ADDRESS, "conditions": [{"type": "Ready", "status": str(phase == "Running")}]}
    return thing("v1", "Pod", spec=spec, status={"phase": phase, **usual, **status})


def request(verb, key, outcome="ok"):
    fields = {"service": "op", "member": "", "protocol": "kubernetes", "group": "shop.test"}
    return Record(time_ms=0, verb=verb, key=key, outcome=outcome, **fields)


WRITE = request("create", "secrets/default/mine")


def health(*objects, before=()):
    now, earlier = (
        [read_stored(json.dumps(it).encode()) for it in its] for its in (objects, before)
    )
    definition = read_stored(json.dumps(DEFINITION).encode())
    return Health(Snapshot(present=[definition, *now], created=now, before=earlier))


def end(*objects, step=1, before=(), records=(WRITE,), **facts):
    found = health(*objects, before=before)
    return StepEnd(step=step, health=found, records=records, changed_ms=CHANGED_MS, **facts)


def kinds(*ends):
    return [(each.kind, each.step) for each in signs_of(ends, [])]


@pytest.mark.parametrize(
    ("conditions", "found"),
    [
        ({"Ready": False}, [("condition", 1)]),
        ({"Available": "Unknown"}, [("condition", 1)]),
        ({"Ready": True, "Degraded": False, "UpgradeAvailable": False}, []),
    ],
)
def test_ready_and_available_must_be_true(conditions, found):
    assert kinds(end(database(**conditions))) == found


@pytest.mark.parametrize("status", ["broken", {"conditions": "none"}, {"conditions": [1, None]}])
def test_status_of_any_shape_is_read(status):
    assert (kinds(end(database(status=status))), summary_of(end(database(status=status)))) == (
        [],
        "1 write to secrets",
    )


@pytest.mark.parametrize(
    ("later", "found"),
    [
        ([database(Ready=True)], []),
        ([database(2, Ready=True)], [("condition", 1)]),
        ([], [("condition", 1)]),
        ([database(Ready=False)], [("condition", 1)]),
    ],
    ids=["supplied", "undone", "deleted", "still"],
)
def test_sign_is_dropped_only_if_the_same_desired_state_is_reached_later(later, found):
    waiting = database(Ready=False)

    assert kinds(end(waiting), end(*later, step=2, before=[waiting])) == found


@pytest.mark.parametrize(
    ("message", "times", "is_unresolved", "conditions", "is_sign"),
    [
        ("no licence", 3, True, {}, True),
        ("no licence", 1, True, {}, True),
        ("secrets x already exists", 2, True, {}, False),
        ("secrets x already exists", 3, True, {}, True),
        ("no licence", 9, False, {}, False),
        ("TLS is recommended", 9, True, {"Ready": True}, False),
        ("Reconciler error: no licence", 3, True, {"Ready": True}, True),
        ("Reconciler error: the object has been modified", 9, True, {}, False),
        ("Reconciler error: x not found", 1, False, {"Ready": False}, False),
        ("dial tcp: i/o timeout", 1, False, {"Ready": False}, True),
    ],
)
def test_error_counts_if_it_repeats_to_the_end(message, times, is_unresolved, conditions, is_sign):
    errors = [LoggedError("op", message, times, is_unresolved)]

    assert (("error", 1) in kinds(end(database(**conditions), errors=errors))) == is_sign


@pytest.mark.parametrize(
    ("host", "cause", "after_ms", "conditions", "text"),
    [
        (ADDRESS, "no-program", -1, {"Ready": True}, "Pod default/mine on port 80: fake pods run"),
        (ADDRESS, "refused", 1, {}, "its program does not listen there"),
        (ADDRESS, "refused", -1, {}, None),
        ("198.18.0.99", "no-program", 1, {}, None),
        ("203.0.113.7", "outside", 1, {}, "cannot connect to 203.0.113.7:80"),
        ("updates.test", "unknown-name", 1, {}, "cannot resolve the name updates.test"),
        ("updates.test", "unknown-name", 1, {"Ready": True}, None),
    ],
)
def test_connection_counts_unless_it_has_become_needless(host, cause, after_ms, conditions, text):
    failures = [("op", Failure(host, 80, cause, CHANGED_MS + after_ms))]

    signs = signs_of([end(database(**conditions), pod(), failures=failures)], [])

    assert [text in each.text for each in signs] == ([True] if text else [])


def test_failed_exec_is_a_connection():
    records = [WRITE, request("create", "pods/default/mine/exec", "error")]

    assert kinds(end(pod(), records=records)) == [("connection", 1)]


CLAIM = thing("v1", "PersistentVolumeClaim", spec={"storageClassName": "fast"})
UNPLACED = {"type": "PodScheduled", "status": "False", "message": "didn't match pod anti-affinity"}


@pytest.mark.parametrize(
    ("pending", "reason", "fix"),
    [
        (
            pod("Pending", {"persistentVolumeClaim": {"claimName": "mine"}}),
            "storage class 'fast' does not exist",
            Fix("storage-class", "fast"),
        ),
        (pod("Pending", {"secret": {"secretName": "tls"}}), 'secret "tls" not found', None),
        (
            pod(
                "Pending",
                {"persistentVolumeClaim": {"claimName": "other"}},
                conditions=[UNPLACED | {"message": "0/1 nodes are available"}],
            ),
            'persistentvolumeclaim "other" not found',
            None,
        ),
        (pod("Pending", conditions=[UNPLACED]), UNPLACED["message"], Fix("nodes", "3")),
    ],
)
def test_pending_pod_has_its_reason(pending, reason, fix):
    (sign,) = signs_of([end(pending, CLAIM)], [])

    assert (sign.text, sign.fix) == (f"Pod default/mine stays Pending: {reason}", fix)


@pytest.mark.parametrize(
    ("now", "facts", "found"),
    [
        ([database(2)], {}, [("no-reaction", 2)]),
        ([database(2)], {"is_checked": True}, []),
        ([database(2)], {"has_passed": False}, []),
        ([database(1)], {}, []),
        ([], {}, []),
    ],
    ids=["changed", "expected", "failed", "annotated", "deleted"],
)
def test_change_of_a_spec_needs_a_write(now, facts, found):
    second = end(*now, step=2, before=[database()], records=[], **facts)

    assert kinds(end(database()), second) == found


def test_change_of_a_finished_job_gets_the_annotation_that_keeps_it_running():
    second = end(database(2), pod("Succeeded"), step=2, before=[database()], records=[])

    (sign,) = signs_of([end(database()), second], [])

    assert sign.text.endswith("after Pod default/mine has finished")
    assert "conclave/exit-after" in sign.hint


@pytest.mark.parametrize(("watched", "fix"), [("/shop", Fix("namespace", "shop")), ("", None)])
def test_sample_without_any_reaction_gets_the_watched_namespace(watched, fix):
    watches = [request("watch", f"databases{watched}")]

    (sign,) = signs_of([end(database(), records=[], earlier_records=watches)], [])

    assert (sign.kind, sign.fix) == ("no-reaction", fix)


@pytest.mark.parametrize(("records", "found"), [([WRITE], []), ([], [("error", 1)])])
def test_error_is_dropped_only_if_the_operator_goes_on(records, found):
    first = end(database(), errors=[LoggedError("op", "no licence", 3, True)])

    assert kinds(first, end(database(), step=2, before=[database()], records=records)) == found


def test_failed_handler_counts_at_once():
    errors = [LoggedError("op", "Handler 'create' failed", 1, False, is_pending=True)]

    assert kinds(end(database(), errors=errors)) == [("error", 1)]


@pytest.mark.parametrize(
    ("resource", "facts", "found"),
    [
        (database(Ready=False, Progressing=True), {}, ["unfinished"]),
        (database(status={"phase": "Pending"}), {}, ["unfinished"]),
        (database(status={"phase": "Pending"}), {"is_checked": True}, []),
        (database(status={"phase": "Failed"}), {}, ["condition"]),
        (database(status={"phase": "Running"}), {}, []),
        (
            database(Ready=False, Progressing=True),
            {"failures": [("op", Failure(ADDRESS, 80, "no-program", 0))]},
            ["connection", "condition"],
        ),
    ],
)
def test_operator_at_work_is_stuck_only_with_another_sign(resource, facts, found):
    assert [kind for kind, _ in kinds(end(resource, pod(), **facts))] == found


@pytest.mark.parametrize(
    ("key", "found"), [("pods/default/mine", [("unfinished", 1)]), (WRITE.key, [])]
)
def test_write_to_another_object_at_a_resync_is_unfinished_work(key, found):
    facts = {"records": [request("patch", key)], "earlier_records": [WRITE], "is_resync": True}

    assert kinds(end(database()), end(database(), before=[database()], **facts)) == found


def test_exit_code_is_that_of_the_program_and_not_of_an_init_container():
    def ended(name, code):
        return [{"name": name, "state": {"terminated": {"exitCode": code}}}]

    statuses = {"initContainerStatuses": ended("init", 0), "containerStatuses": ended("db", 1)}
    crashed = pod(conditions=[], **statuses)
    crashed["spec"]["initContainers"] = [{"name": "init"}]

    (sign,) = signs_of([end(crashed, programs={"Pod/mine": "no licence"})], [])

    assert sign.text == "the program in Pod default/mine exits with code 1: no licence"


def test_panic_is_a_sign_with_its_message():
    (sign,) = signs_of([end(database())], [(Panic("op", "panics", ()), "panic: nil map")])

    assert sign.text == "op panics: panic: nil map"


@pytest.mark.parametrize(
    ("resource", "fields"),
    [
        (database(), ["no status"]),
        (database(2, {"observedGeneration": 1}), ["observedGeneration"]),
        (database(Available=True, Progressing=True), ["Progressing"]),
        (database(Ready=True, Progressing=False), []),
    ],
)
def test_status_says_whether_more_is_to_come(resource, fields):
    assert [field for _, field in health(resource).unfinished(has_programs=False)] == fields


def test_line_of_a_step_has_writes_resources_and_pods():
    records = [request("update", "databases/default/mine/status"), WRITE]

    line = summary_of(end(database(Ready=True), pod(), records=records))

    assert (
        line == "2 writes to secrets, status; Database mine has Ready=True; 1 of 1 fake pod ready"
    )
