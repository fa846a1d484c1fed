"""The pause and the limits of automatic repairs."""

from conclave.cluster.repair.ledger import ALL_ATTEMPTS_MAX, PERIOD_S, RETRY_S, Ledger
from conclave.cluster.repair.plan.choice import Step

REPLACE = Step(action="replace", node="n2", finding="")


def test_limit_holds_for_an_hour_and_for_the_next_supervisor(tmp_path):
    ledger = Ledger()
    for at_s in (0, 1, 2):
        assert not ledger.is_at_limit(REPLACE, at_s)
        ledger.note_attempt(REPLACE, at_s)
    ledger.write(tmp_path / "repairs.json")

    read = Ledger.read(tmp_path / "repairs.json")

    assert [read.is_at_limit(REPLACE, at_s) for at_s in (3, PERIOD_S)] == [True, False]


def test_unreadable_file_counts_as_a_pause(tmp_path):
    assert not Ledger.read(tmp_path / "repairs.json").is_paused(0)

    (tmp_path / "repairs.json").write_text("{")

    assert Ledger.read(tmp_path / "repairs.json").is_paused(0)


def at_limit(error):
    ledger = Ledger()
    for at_s in (0, 1, 2):
        ledger.note_attempt(REPLACE, at_s)
    ledger.abandoned.append(REPLACE.id)
    ledger.errors = {REPLACE.id: error} if error else {}
    return ledger


def test_failed_step_is_retried_after_a_pause_or_an_improvement():
    ledger = at_limit("the disk is full")

    assert not ledger.may_retry(REPLACE, 60, has_improved=False)
    assert ledger.may_retry(REPLACE, 60, has_improved=True)
    assert ledger.may_retry(REPLACE, 2 + RETRY_S, has_improved=False)


def test_problem_that_keeps_returning_is_not_retried():
    assert not at_limit(None).may_retry(REPLACE, 2 * PERIOD_S, has_improved=False)


def test_retries_have_a_limit_although_the_circumstances_keep_improving():
    ledger = at_limit("the disk is full")
    for at_s in range(3, int(PERIOD_S)):
        if ledger.may_retry(REPLACE, at_s, has_improved=True):
            ledger.note_attempt(REPLACE, at_s)

    assert ledger.count(REPLACE, PERIOD_S - 1) == ALL_ATTEMPTS_MAX


def test_successful_retry_is_the_first_attempt_of_a_new_limit():
    ledger = at_limit("the disk is full")
    ledger.note_attempt(REPLACE, 400)

    ledger.note_recovery(REPLACE)

    assert (ledger.count(REPLACE, 401), ledger.is_at_limit(REPLACE, 401)) == (1, False)
