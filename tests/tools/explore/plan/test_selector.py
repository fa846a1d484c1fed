"""Selectors in `--only`."""

import pytest

from conclave.cluster.model.errors import BadRequest
from tests.tools.explore.recorded import LOST_A, LOST_B, fails, record


@pytest.mark.parametrize(
    ("selector", "runs"),
    [
        ("lost during step 2", [LOST_B]),
        ("lost on a/*", [LOST_A]),
        ("lost on a/", [LOST_A]),
        ("lost on *", [LOST_A, LOST_B]),
        ("lost on * during step 1", [LOST_A]),
        ("down during step 2", ["down at app step 2"]),
        ("crash on b", ["crash at app put b", "crash before app put b"]),
    ],
)
def test_selector_chooses_runs(scripted, selector, runs):
    assert (scripted(selector, faults=()).exit_code, scripted.performed) == (0, runs)


@pytest.mark.parametrize("selector", ["lost during step 3", "lost on c", "lost on b during step 1"])
def test_selector_without_runs_is_inconclusive(scripted, selector):
    report = scripted(LOST_A, selector)

    assert (report.exit_code, report.reason) == (12, f"no run matches '{selector}'")


def test_selector_without_a_tested_run_is_inconclusive(scripted):
    scripted.unreached = {LOST_B}

    assert scripted("lost on a", "lost on b").exit_code == 12


@pytest.mark.parametrize("text", ["lost during step", "lost on", "lsot on a", "lost during 1"])
def test_invalid_selector_is_refused(scripted, text):
    with pytest.raises(BadRequest):
        scripted(text)


def test_finding_names_its_fault_and_step(scripted):
    scripted.symptoms[LOST_B] = fails()

    assert scripted().findings[0].regression_command == "lost during step 2"


def test_large_transaction_may_have_a_selected_key(scripted):
    scripted.records.append(record(16, "txn", "c", request='put "1"; put d "2"; 3 more'))

    assert [row.name for row in scripted("lost on a").runs] == [LOST_A, "lost at app txn c"]
    assert [scripted(f"lost on {key}").exit_code for key in "de"] == [0, 12]
