"""Each reason and warning has a next step, which works on its kind of cluster."""

from typing import get_args

import pytest

from conclave.cluster.diagnosis.injected import Injection
from conclave.cluster.members.rules.member import Member
from conclave.cluster.methods.table import refused_in
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED, OWN
from conclave.cluster.model.document import ReasonCode, WarningCode
from conclave.cluster.model.hints import command
from conclave.cluster.repair.plan.situation import Situation, Space
from conclave.cluster.supervisor.health_hints import add_hints
from tests.support.hints import commands_in
from tests.support.status_document import health_document

URL = "http://10.0.1.21:2379"
EXTERNAL = {"runs_members": False, "runs_etcd": True, "endpoints": [URL]}
KINDS = {
    "local": (OWN, {}),
    "maintained": (MAINTAINED, EXTERNAL),
    "observed": (OBSERVED, EXTERNAL | {"allows_maintenance": False}),
    "single look": (OBSERVED, EXTERNAL | {"allows_maintenance": False, "has_name": False}),
}
CONDITIONS = ("healthy", "slow", "away", "starting", "unseen", "down", "lost", "corrupt", "foreign")
SPACES = [None] + [
    Space(finding="", contents=each, has_alarm=True)
    for each in ("unknown", "history", "fragmentation", "keys", "alarm")
]


def hints(reasons, warnings=(), faults=(), n3=None, **facts):
    members = [Member(name="n1"), Member(name="n2"), Member(name="n3", **(n3 or {}))]
    health = health_document(name="prod") | {
        "reasons": [{"text": "", "member": None, **each} for each in reasons],
        "warnings": [{"text": "", "member": None, "code": code} for code in warnings],
    }
    add_hints(health, Situation(members=members, leader="n2", **facts), faults)
    return [each["hint"] for each in (*health["reasons"], *health["warnings"])]


@pytest.mark.parametrize("condition", CONDITIONS)
@pytest.mark.parametrize("kind", KINDS)
def test_each_reason_and_warning_has_a_step_that_the_cluster_permits(kind, condition):
    capabilities, facts = KINDS[kind]
    reasons = [{"code": c, "member": m} for c in get_args(ReasonCode) for m in (None, "n3")]
    reasons += [{"code": "alarm", "alarm": each} for each in ("NOSPACE", "CORRUPT")]
    n3 = {"condition": condition, "is_running": condition in ("healthy", "slow", "corrupt")}

    found = {
        hint
        for space in SPACES
        for hint in hints(reasons, get_args(WarningCode), n3=n3, space=space, **facts)
    }

    for hint in found:
        commands = commands_in(hint)
        assert hint
        assert refused_in(commands, capabilities) == [], hint
        if kind != "local":
            assert "URL" not in hint
            assert "logs" not in [each.method for each in commands.commands]
        if kind == "single look":
            assert all(each.has_option("endpoints") for each in commands.commands), hint
        elif commands:
            assert "prod" in hint


def test_node_that_a_command_has_killed_is_started_also_for_the_quorum():
    n3 = {"condition": "down", "is_running": False, "is_intended": True}

    found = hints([{"code": "down", "member": "n3"}, {"code": "no-leader"}], n3=n3)

    assert found == ["conclave start n3 -c prod"] * 2


def test_paused_node_is_resumed():
    n3 = {"condition": "away", "is_running": False, "advice": command("resume", "n3")}

    assert hints([{"code": "paused", "member": "n3"}], n3=n3) == ["conclave resume n3 -c prod"]


def test_full_database_of_an_observed_cluster_offers_the_permission():
    alarm = {"code": "alarm", "alarm": "NOSPACE"}

    (hint,) = hints([alarm], space=SPACES[1], **KINDS["observed"][1])

    assert f"etcdctl --endpoints {URL} alarm disarm" in hint
    assert hint.endswith("conclave connect prod --allow-maintenance, then conclave repair -c prod")


def test_symptom_of_an_injected_fault_has_the_command_that_ends_it():
    faults = [
        Injection(kind="link", nodes=(peer, "n3"), text="partition", began=1.0)
        for peer in ("n1", "n2")
    ]
    reasons = [{"code": "out-of-touch", "member": "n3"}, {"code": "no-leader"}]
    healing = "conclave heal n3 -c prod  # ends the injected partition of n3"

    assert hints(reasons, faults=faults) == [healing] * 2
    assert hints(reasons) == ["conclave diagnose -c prod"] * 2
