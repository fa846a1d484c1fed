"""How the generator reads conclave's reports."""

from tests.sequences.operations.connected import verdicts
from tests.sequences.operations.sequence import ROOT


def incident(began, ended, samples=(1,)):
    return {"began": began, "ended": ended, "samples": samples}


def test_unknown_reason_is_an_accusation_and_absence_is_not():
    reasons = [{"member": "m1", "code": "down"}, {"member": "m2", "code": "anything"}]

    assert verdicts.accused_in({"reasons": reasons}) == {"m2"}


def test_event_accuses_only_the_member_before_the_word():
    event = "health.degraded - reasons=m1 is down; m2 differs from m1 and m3"

    assert verdicts.accused_in_event(event) == {"m2"}


def test_incident_may_be_joined_but_must_keep_its_samples():
    before = [incident("1", "2"), incident("3", None), incident("7", "8")]
    now = [incident("1", "5"), incident("7", "8", samples=())]

    assert verdicts.lost_incidents(before, now) == [before[2]]


def test_alert_rules_watch_the_checked_series():
    rules = (ROOT / "docs/observability/alerts.yml").read_text()

    for series in (*verdicts.BACKUP_ALERTS, verdicts.HEALTHY, verdicts.EXPIRY):
        assert f"expr: {series} " in rules
