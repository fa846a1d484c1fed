"""What the trace and the objects show about a wrong child, and what words may add."""

import pytest
from msgspec.structs import replace

from conclave.cluster.host.log_errors import error_messages
from conclave.tools.explore.guesses.status import reports_success
from conclave.tools.explore.model.observation import Observation, Trouble
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.kept import kept_after_deletion, shared_with_copy
from conclave.tools.explore.properties.masked import without_made_up
from conclave.tools.explore.run.cases.reach import has_reacted, reached_objects
from conclave.tools.explore.run.cases.troubles import Troubles
from conclave.tools.explore.run.stuck.facts import LoggedError
from conclave.tools.explore.run.stuck.signs import signs_of
from conclave.tools.explore.verdict.doubts import doubt_about
from conclave.tools.scenario.secret.hiding import Secrets
from tests.tools.explore.properties.test_cases import queue, stored
from tests.tools.explore.run.test_stuck import database, end, request

MINE = queue("mine")
CREATED = {
    "sample": MINE,
    "first": stored("ConfigMap", "first", MINE),
    "second": stored("Pod", "second", MINE),
    "foreign": stored("ConfigMap", "foreign", queue("other")),
}


@pytest.mark.parametrize(
    ("verb", "key", "reached"),
    [
        ("patch", "pods/default/second", {"first", "second"}),
        ("update", "configmaps/default/first", {"first"}),
        ("update", "configmaps/default/foreign", {"foreign"}),
        ("get", "pods/default/second", set()),
        ("create", "pods/default/second/exec", set()),
        ("patch", "queues/default/mine/status", set()),
        ("patch", "queues/default/mine", {"sample"}),
    ],
)
def test_write_shows_that_the_earlier_children_were_passed(verb, key, reached):
    assert set(reached_objects(CREATED, ["sample"], [request(verb, key)])) == reached


@pytest.mark.parametrize(
    ("verb", "times_s", "reacted"),
    [
        ("get", [0, 11], True),
        ("get", [0], False),
        ("get", [7, 11], False),
        ("list", [7, 11], True),
        ("event", [11], False),
    ],
)
def test_poll_or_event_is_not_a_reaction(verb, times_s, reacted):
    records = [replace(request(verb, "pods/default/a"), time_ms=1e3 * it) for it in times_s]

    assert has_reacted(records, Observation(waited_s=10), 10_000, ["shop.test"]) == reacted


@pytest.mark.parametrize(
    ("name", "trouble", "is_unclear"),
    [
        ("repair", Trouble(complaints=('configmaps "mine" not found',)), False),
        ("repair", Trouble(complaints=('secrets "mine-connection" not found',)), False),
        ("repair", Trouble(condition="Ready=False"), False),
        ("repair", Trouble(complaints=("dial tcp: connection refused",)), True),
        ("cleanup", Trouble(complaints=("cannot delete default/mine-timeout",)), False),
        ("cleanup", Trouble(connection="op cannot connect"), True),
        ("cleanup", Trouble(is_silent=True), True),
        ("quiet", Trouble(usual="op cannot connect"), False),
    ],
)
def test_error_of_the_bug_itself_is_not_a_doubt(name, trouble, is_unclear):
    wrong = [Difference("missing", "Secret default/mine", "", None, "1")]

    doubt = doubt_about(Case(name=name, after=1), Observation(wrong=wrong, trouble=trouble))

    assert bool(doubt) == is_unclear


@pytest.mark.parametrize(
    ("line", "is_error"),
    [
        ("reconciled mine: synced=1 failed=0", False),
        ('{"synced": 1, "failed": false, "error": null}', False),
        ("3 updated, 0 failed", False),
        ("finished without error", False),
        ("synced=0 failed=1", True),
        ("pod db-0 failed", True),
        ("error: 0/3 nodes are available", True),
    ],
)
def test_count_of_none_is_not_an_error(line, is_error):
    assert bool(error_messages([line])) == is_error


def test_error_of_the_clean_runs_is_usual_even_if_this_run_logs_it_only_after_the_action():
    calm = end(database())
    failing = end(database(), errors=[LoggedError("op", "no licence", 3, True)])
    clean = CleanResult(stuck=signs_of([failing], []))

    trouble = Troubles(clean, 1, calm, calm.health).of(failing)

    assert trouble == Trouble(usual="op keeps logging no licence")


def test_warning_event_and_message_of_a_status_are_complaints():
    event = replace(request("create", "events/default/a"), group="")
    records = [
        replace(event, changes=f'reason="Kept", type="{it}"') for it in ("Normal", "Warning")
    ]
    calm, declined = end(database()), database(status={"message": "cannot shrink"})

    trouble = Troubles(CleanResult(), 1, calm, calm.health).of(end(declined, records=records))

    assert trouble.complaints == (
        "Database default/mine has status.message: cannot shrink",
        "op records a warning: Kept",
    )


def test_made_up_text_in_a_secret_stays_readable_unless_it_ends_a_password():
    secrets = Secrets(values=frozenset({("owner", "shop-test-1"), ("password", "hunter-test-2")}))

    assert without_made_up(secrets).hide("shop-test-1 hunter-test-2") == "shop-test-1 (hidden)"


def test_negated_word_is_not_a_success():
    texts = "Updated", "NewReplicaSetAvailable", "NotAvailable", "Unavailable", "SyncedWithError"

    assert list(map(reports_success, texts)) == [True, True, False, False, False]


PASSWORD, CLAIM = stored("Secret", "mine"), stored("PersistentVolumeClaim", "data-mine-0")


@pytest.mark.parametrize(
    ("before", "after", "kept"),
    [
        ([PASSWORD], [PASSWORD], []),
        ([PASSWORD, CLAIM], [PASSWORD, CLAIM], [PASSWORD]),
        ([stored("Secret", "mine", MINE)], [PASSWORD], [PASSWORD]),
    ],
    ids=["leaked", "opens the data", "released"],
)
def test_deletion_may_keep_a_child(before, after, kept):
    assert kept_after_deletion(MINE, Snapshot(present=before), Snapshot(present=after)) == kept


@pytest.mark.parametrize(
    ("of_copy", "shared"),
    [(["Secret b"], ["Secret a-ca"]), (["Secret b", "Secret b-ca"], []), (["Queue b"], [])],
)
def test_leftover_is_shared_if_another_sample_does_not_get_its_own(of_copy, shared):
    assert shared_with_copy(["Secret a", "Secret a-ca"], ["Secret a-ca"], of_copy) == shared
