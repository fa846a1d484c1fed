"""The pause and the limits of automatic repairs."""

from conclave.cluster.diagnosis.steps.choice import Step
from conclave.cluster.management.repair.ledger import PERIOD_S, Ledger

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
