"""The hints for a service on which the ready-made drills cannot run."""

from types import SimpleNamespace

import pytest

from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.run.weakness import subject_of
from tests.support.status_document import status_document


def hint_for(name):
    status = status_document(services=[{"name": "web", "available": None}])
    with pytest.raises(ClusterError) as refused:
        subject_of(SimpleNamespace(status=lambda: status), name, 1_000)
    return str(refused.value.advice.on("b"))


def test_service_is_removed_only_when_the_user_can_add_it_again():
    assert hint_for("web") == (
        "find the command that added web, then conclave service rm web -c b, "
        "then run that command with --probe URL"
    )


def test_unknown_service_leads_to_a_complete_command():
    assert hint_for("x") == (
        "conclave service ls -c b, or conclave service add x --run COMMAND --probe URL -c b"
    )
